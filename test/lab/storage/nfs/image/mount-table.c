// Shows a host's NFS mount in its mount table as the storage kernel has it. /etc/ld.so.preload loads this library.

// The machine's kernel knows only the FUSE file system of bridge.py. So `open` returns a copy of the table, in which
// that line has the type, the source and the options that mount.sh has read in the storage kernel.

#define _GNU_SOURCE
#include <dlfcn.h>
#include <linux/fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

static int is_mount_table(const char *path) {
  return !strcmp(path, "/proc/mounts") || !strcmp(path, "/proc/self/mounts") || !strcmp(path, "/proc/self/mountinfo");
}

static int translate(int table) {
  char type[16], source[256], options[1024], folder[256], *line = NULL;
  FILE *mount = fopen("/run/lab-nfs-mount", "re");
  if (mount == NULL) return table;
  int fields = fscanf(mount, "%15s %255s %1023s", type, source, options);
  fclose(mount);
  if (fields != 3) return table;

  int copy = memfd_create("mounts", MFD_CLOEXEC);
  FILE *lines = fdopen(table, "r");
  for (size_t size = 0; getline(&line, &size, lines) > 0;) {
    char *tail = strstr(line, " - fuse lab-nfs ");
    if (tail != NULL) dprintf(copy, "%.*s - %s %s %s\n", (int)(tail - line), line, type, source, options);
    else if (sscanf(line, "lab-nfs %255s", folder) == 1) dprintf(copy, "%s %s %s %s 0 0\n", source, folder, type, options);
    else dprintf(copy, "%s", line);
  }
  free(line);
  fclose(lines);
  lseek(copy, 0, SEEK_SET);
  return copy;
}

int openat(int folder, const char *path, int flags, int mode) {
  static typeof(&openat) next;
  if (next == NULL) next = dlsym(RTLD_NEXT, "openat");
  int file = next(folder, path, flags, mode);
  // systemd polls the table for changes, which a copy would never report.
  return file >= 0 && is_mount_table(path) && getpid() != 1 ? translate(file) : file;
}

int open(const char *path, int flags, int mode) { return openat(AT_FDCWD, path, flags, mode); }

int openat64(int folder, const char *path, int flags, int mode) __attribute__((alias("openat")));
int open64(const char *path, int flags, int mode) __attribute__((alias("open")));

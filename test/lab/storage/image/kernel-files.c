// Lets every program of a host read the files that only its storage kernel has. /etc/ld.so.preload loads it.

// Nobody can add a file to /proc. So where one of these files is missing, `open` returns a copy that the storage
// kernel has just made (serve.py). In the storage kernel itself the files exist.

#define _LARGEFILE64_SOURCE
#include <arpa/inet.h>
#include <dirent.h>
#include <dlfcn.h>
#include <errno.h>
#include <linux/fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

// Ganeti reads the start of a meta device. If it cannot, it silently leaves DRBD without a disk.
static const char *const PREFIXES[] = {"/proc/drbd", "/sys/module/drbd/", "/sys/block/drbd", "/dev/xenvg/",
                                       "/sys/bus/rbd/"};

static int is_remote(const char *path) {
  for (size_t i = 0; i < sizeof PREFIXES / sizeof *PREFIXES; i++)
    if (strncmp(path, PREFIXES[i], strlen(PREFIXES[i])) == 0) return 1;
  return 0;
}

// The answer is one byte with the error number, and then the content.
static int fetch(const char *path) {
  struct sockaddr_in kernel = {AF_INET, htons(7001), {inet_addr("169.254.0.2")}};
  int peer = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0), copy = -1;
  unsigned char error = ENOENT;
  if (connect(peer, (struct sockaddr *)&kernel, sizeof kernel) == 0 && dprintf(peer, "%s\n", path) > 0)
    read(peer, &error, 1);
  if (error == 0) {
    char part[4096];
    copy = syscall(SYS_memfd_create, "storage", 1);
    for (ssize_t length; (length = read(peer, part, sizeof part)) > 0;) write(copy, part, length);
    lseek(copy, 0, SEEK_SET);
  }
  close(peer);
  errno = error;
  return copy;
}

int openat(int folder, const char *path, int flags, int mode) {
  int file = syscall(SYS_openat, folder, path, flags, mode);
  // The host has its own value of this parameter, and may change it (host-helper.sh).
  if (file < 0 && errno == ENOENT && strcmp(path, "/sys/module/drbd/parameters/usermode_helper") == 0)
    return syscall(SYS_openat, folder, "/run/drbd-usermode-helper", flags, mode);
  return file < 0 && errno == ENOENT && (flags & O_ACCMODE) == O_RDONLY && is_remote(path) ? fetch(path) : file;
}

int open(const char *path, int flags, int mode) { return openat(AT_FDCWD, path, flags, mode); }

int open64(const char *path, int flags, int mode) __attribute__((alias("open")));
int openat64(int folder, const char *path, int flags, int mode) __attribute__((alias("openat")));

// Node.js lists a folder with this function. The storage kernel sends one name a line, and nothing is filtered.
int scandir64(const char *path, struct dirent64 ***list, int (*filter)(const struct dirent64 *),
              int (*compare)(const struct dirent64 **, const struct dirent64 **)) {
  if (!is_remote(path)) return ((typeof(&scandir64))dlsym(RTLD_NEXT, "scandir64"))(path, list, filter, compare);
  int copy = fetch(path), count = 0;
  if (copy < 0) return -1;
  FILE *names = fdopen(copy, "r");
  *list = NULL;
  for (struct dirent64 entry = {0}; fscanf(names, "%255s", entry.d_name) == 1; count++) {
    *list = realloc(*list, (count + 1) * sizeof **list);
    (*list)[count] = memcpy(malloc(sizeof entry), &entry, sizeof entry);
  }
  fclose(names);
  return count;
}

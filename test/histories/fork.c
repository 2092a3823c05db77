// Gives Node.js the system call fork(2). See fork.ts.

#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <node_api.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

static int is_copy;

// V8 wakes its worker threads at each scavenge, even with --single-threaded. A copy has none, and glibc would wait
// for ever for those that it has signalled earlier. This function replaces glibc's, because the file is preloaded.
int pthread_cond_signal(pthread_cond_t *condition) {
  static int (*signal_thread)(pthread_cond_t *);
  if (signal_thread == NULL) signal_thread = dlsym(RTLD_NEXT, "pthread_cond_signal");
  return is_copy ? 0 : signal_thread(condition);
}

// V8 marks its heap with MADV_DONTFORK, so a child would start without it.
static void inherit_all_memory(void) {
  FILE *maps = fopen("/proc/self/maps", "r");
  unsigned long start, end;

  while (fscanf(maps, "%lx-%lx%*[^\n]", &start, &end) == 2) {
    madvise((void *)start, end - start, MADV_DOFORK);
  }
  fclose(maps);
}

// Returns undefined in the child. The parent waits for the child, and returns its wait status, or -1 on an error.
static napi_value fork_and_wait(napi_env env, napi_callback_info info) {
  inherit_all_memory();

  pid_t child = fork();
  if (child == 0) {
    is_copy = 1;
    prctl(PR_SET_PDEATHSIG, SIGKILL);
    return NULL;
  }

  int status = -1;
  while (child > 0 && waitpid(child, &status, 0) < 0 && errno == EINTR) {
  }

  napi_value result;
  napi_create_int32(env, status, &result);
  return result;
}

NAPI_MODULE_INIT() {
  napi_value function;
  napi_create_function(env, "forkAndWait", NAPI_AUTO_LENGTH, fork_and_wait, NULL, &function);
  return function;
}

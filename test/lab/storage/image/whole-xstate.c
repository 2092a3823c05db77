// Lets User-Mode Linux 6.12 run on processors with AMX. It keeps the floating-point registers of its processes in a
// buffer of a fixed size, but the real kernel accepts only the processor's whole XSAVE area (xstateregs_set in
// arch/x86/kernel/fpu/regset.c). Without this library it panics with "ptrace set fp regs failed, errno = 14".

#define _GNU_SOURCE
#include <dlfcn.h>
#include <elf.h>
#include <linux/ptrace.h>
#include <string.h>
#include <sys/uio.h>

static long (*real_ptrace)(int request, int pid, void *address, void *data);

__attribute__((constructor)) static void find_real_ptrace(void) { real_ptrace = dlsym(RTLD_NEXT, "ptrace"); }

long ptrace(int request, int pid, void *address, void *data) {
  if (request != PTRACE_SETREGSET || (long)address != NT_X86_XSTATE) return real_ptrace(request, pid, address, data);
  // The real kernel shortens a buffer that is too long. The rest stays zero, because no program of the lab uses AMX.
  static char area[32768];
  const struct iovec *given = data;
  struct iovec whole = {memcpy(area, given->iov_base, given->iov_len), sizeof area};
  return real_ptrace(request, pid, address, &whole);
}

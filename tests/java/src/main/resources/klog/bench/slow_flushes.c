// A library for LD_PRELOAD. While the file that FLUSH_TALLY names exists, each flush takes DELAY_MS
// longer, and adds a byte to that file.
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <signal.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <time.h>
#include <ucontext.h>
#include <unistd.h>

#if defined(__x86_64__)
#define ARGUMENT gregs[REG_RDI]
#define RESULT gregs[REG_RAX]
#elif defined(__aarch64__)
#define ARGUMENT regs[0]
#define RESULT regs[0]
#else
#error "only x86-64 and AArch64 are supported"
#endif

// As the unused second argument of syncfs, this marks a call that has already been delayed.
#define DELAYED 0x736c6f77

static const char *tally;

static int flush(long call, long first, long second, long third) {
  int file = open(tally, O_WRONLY | O_APPEND | O_CLOEXEC);
  if (file >= 0) {
    if (write(file, ".", 1) != 1) abort();
    close(file);
    struct timespec left = {.tv_nsec = DELAY_MS * 1000000L};
    while (nanosleep(&left, &left) != 0 && errno == EINTR) {}
  }
  return syscall(call, first, second, third);
}

int fsync(int file) { return flush(SYS_fsync, file, 0, 0); }
int fdatasync(int file) { return flush(SYS_fdatasync, file, 0, 0); }
int syncfs(int file) { return flush(SYS_syncfs, file, DELAYED, 0); }
int msync(void *start, size_t size, int flags) { return flush(SYS_msync, (long)start, size, flags); }

static void on_syncfs(int number, siginfo_t *details, void *context) {
  mcontext_t *registers = &((ucontext_t *)context)->uc_mcontext;
  int saved = errno;
  registers->RESULT = syncfs(registers->ARGUMENT) == 0 ? 0 : -errno;
  errno = saved;
}

// klog calls syncfs without the C library, so a filter turns that system call into a signal.
__attribute__((constructor)) static void install(void) {
  tally = getenv("FLUSH_TALLY");
  struct sock_filter steps[] = {
      BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
      BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_syncfs, 0, 3),
      BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, args[1])),
      BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, DELAYED, 1, 0),
      BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_TRAP),
      BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
  };
  struct sock_fprog filter = {sizeof steps / sizeof *steps, steps};
  struct sigaction action = {.sa_sigaction = on_syncfs, .sa_flags = SA_SIGINFO};
  if (sigaction(SIGSYS, &action, NULL) || prctl(PR_SET_NO_NEW_PRIVS, 1L, 0L, 0L, 0L) ||
      prctl(PR_SET_SECCOMP, (long)SECCOMP_MODE_FILTER, &filter)) {
    perror("syncfs cannot be slowed down");
    exit(1);
  }
}

// Runs a program with delayed syncs: slow_disk_launcher PROGRAM ARGUMENTS...
// A Go program bypasses the C library, and so LD_PRELOAD. A seccomp filter therefore suspends each of its syncs
// until a child of this process has waited for the delay. The program keeps this process's id.
#define _GNU_SOURCE
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <pthread.h>
#include <signal.h>
#include <stddef.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <sys/syscall.h>

#include "disk_delays.h"

enum { concurrent_syncs_max = 8 };

static pid_t program_pid;
static int listener;

static void* resume_syncs(void* unused) {
  for (;;) {
    struct seccomp_notif request = {0};
    // Both calls fail if a signal has interrupted the sync, which the program then repeats.
    if (ioctl(listener, SECCOMP_IOCTL_NOTIF_RECV, &request) != 0) continue;
    delay_sync(program_pid);
    struct seccomp_notif_resp response = {.id = request.id, .flags = SECCOMP_USER_NOTIF_FLAG_CONTINUE};
    ioctl(listener, SECCOMP_IOCTL_NOTIF_SEND, &response);
  }
  return unused;
}

static int fail(const char* what) {
  perror(what);
  return 1;
}

int main(int argc, char** argv) {
  if (argc < 2) return fputs("usage: slow_disk_launcher PROGRAM ARGUMENTS...\n", stderr), 2;
  map_delays();
  program_pid = getpid();
  struct sock_filter rules[] = {
      BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
      BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_fsync, 2, 0),
      BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_fdatasync, 1, 0),
      BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
      BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_USER_NOTIF),
  };
  struct sock_fprog filter = {.len = sizeof rules / sizeof rules[0], .filter = rules};
  if (prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) != 0) return fail("prctl");
  listener = syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER, SECCOMP_FILTER_FLAG_NEW_LISTENER, &filter);
  if (listener < 0) return fail("seccomp");
  pid_t child = fork();
  if (child < 0) return fail("fork");
  if (child > 0) {
    execv(argv[1], argv + 1);
    return fail(argv[1]);
  }
  if (prctl(PR_SET_PDEATHSIG, SIGKILL) != 0 || getppid() != program_pid) return 1;
  for (int i = 1; i < concurrent_syncs_max; i++) {
    pthread_t thread;
    if (pthread_create(&thread, NULL, resume_syncs, NULL) != 0) return fail("pthread_create");
  }
  resume_syncs(NULL);
}

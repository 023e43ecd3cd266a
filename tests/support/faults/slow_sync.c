/* Usage: slow_sync CONTROL_FILE PROGRAM [ARGUMENT...]
 *
 * Becomes PROGRAM, whose fsync and fdatasync calls are then delayed by a background process. A seccomp filter
 * intercepts the system calls themselves, so this also works for Go programs, which bypass the C library.
 * CONTROL_FILE holds two 32-bit integers: the delay in milliseconds, and the count of calls delayed so far.
 * The largest delay makes the calls fail with EIO instead. */
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <poll.h>
#include <pthread.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

/* Linux 5.19: a signal does not restart a call that is being delayed. */
#define WAIT_KILLABLE (1UL << 5)

static volatile struct { uint32_t delay_ms, delayed; } *control;
static int listener;

static int check(int result, const char *what) {
  if (result >= 0) return result;
  perror(what);
  exit(1);
}

static void resume(uint64_t id) {
  struct seccomp_notif_resp response = {.id = id, .flags = SECCOMP_USER_NOTIF_FLAG_CONTINUE};
  /* This fails if the caller has been killed, and then nothing is left to do. */
  ioctl(listener, SECCOMP_IOCTL_NOTIF_SEND, &response);
}

static void *resume_later(void *id) {
  usleep(control->delay_ms * 1000);
  resume((uintptr_t)id);
  return NULL;
}

/* Serves intercepted calls until the program has exited. Concurrent calls are delayed concurrently. */
static void supervise(void) {
  struct pollfd ready = {.fd = listener, .events = POLLIN};
  while (poll(&ready, 1, -1) > 0 && !(ready.revents & POLLHUP)) {
    struct seccomp_notif call = {0};
    pthread_t thread;
    if (ioctl(listener, SECCOMP_IOCTL_NOTIF_RECV, &call) < 0) continue;
    if (control->delay_ms == UINT32_MAX) {
      control->delayed++;
      ioctl(listener, SECCOMP_IOCTL_NOTIF_SEND, &(struct seccomp_notif_resp){.id = call.id, .error = -EIO});
    } else if (control->delay_ms > 0 && !pthread_create(&thread, NULL, resume_later, (void *)call.id)) {
      control->delayed++;
      pthread_detach(thread);
    } else resume(call.id);
  }
}

static int install_filter(void) {
  struct sock_filter rules[] = {
    BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
    BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_fsync, 2, 0),
    BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_fdatasync, 1, 0),
    BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
    BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_USER_NOTIF),
  };
  struct sock_fprog filter = {sizeof rules / sizeof *rules, rules};
  unsigned long flags = SECCOMP_FILTER_FLAG_NEW_LISTENER;
  check(prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0), "prctl");
  int fd = syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER, flags | WAIT_KILLABLE, &filter);
  if (fd < 0) fd = syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER, flags, &filter);
  return check(fd, "seccomp");
}

int main(int argc, char **argv) {
  if (argc < 3) return fputs("Usage: slow_sync CONTROL_FILE PROGRAM [ARGUMENT...]\n", stderr), 2;
  int file = check(open(argv[1], O_RDWR | O_CLOEXEC), argv[1]);
  control = mmap(NULL, sizeof *control, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
  check(control == MAP_FAILED ? -1 : 0, "mmap");

  /* The supervisor must not have the filter itself, so it starts first and receives the listener over a socket. */
  int pair[2];
  check(socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, pair), "socketpair");
  union { struct cmsghdr header; char bytes[CMSG_SPACE(sizeof(int))]; } rights = {
    .header = {CMSG_LEN(sizeof(int)), SOL_SOCKET, SCM_RIGHTS},
  };
  struct iovec byte = {&(char){0}, 1};
  struct msghdr message = {
    .msg_iov = &byte, .msg_iovlen = 1, .msg_control = &rights, .msg_controllen = sizeof rights,
  };
  if (check(fork(), "fork") == 0) {
    /* A second fork leaves the program without a child that it does not know. */
    if (check(fork(), "fork") > 0) return 0;
    close(pair[0]);
    if (recvmsg(pair[1], &message, 0) <= 0) return 1;
    memcpy(&listener, CMSG_DATA(&rights.header), sizeof listener);
    supervise();
    return 0;
  }
  wait(NULL);
  listener = install_filter();
  memcpy(CMSG_DATA(&rights.header), &listener, sizeof listener);
  check(sendmsg(pair[0], &message, 0), "sendmsg");
  check(execvp(argv[2], argv + 2), argv[2]);
}

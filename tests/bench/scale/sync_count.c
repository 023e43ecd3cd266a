// Counts the calls of fsync and fdatasync of all processes that load it with LD_PRELOAD, in the file SYNC_COUNT.

#define _GNU_SOURCE
#include <fcntl.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <unistd.h>

static uint32_t *count;

__attribute__((constructor)) static void map_count(void) {
  int fd = open(getenv("SYNC_COUNT"), O_RDWR);
  count = mmap(NULL, sizeof *count, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
  if (count == MAP_FAILED) abort();
  close(fd);
}

int fsync(int fd) {
  __atomic_add_fetch(count, 1, __ATOMIC_RELAXED);
  return syscall(SYS_fsync, fd);
}

int fdatasync(int fd) {
  __atomic_add_fetch(count, 1, __ATOMIC_RELAXED);
  return syscall(SYS_fdatasync, fd);
}

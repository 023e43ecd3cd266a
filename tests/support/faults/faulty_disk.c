/* A preloaded library that makes reads and syncs of chosen files slow, hang or fail. faulty_disk.ts writes its control file. */
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

enum { NONE, SLOW_MISSES, SLOW, HUNG, HUNG_READS, HUNG_SYNCS, BAD_SECTOR, RANDOM_ERRORS, LAST_SYNC, ERRORS, READ_ERRORS };
static volatile struct { uint32_t fault, argument, hits, calls; char pattern[1008]; } *control;

__attribute__((constructor)) static void start(void) {
  const char *path = getenv("FAULTY_DISK");
  int fd = path ? open(path, O_RDWR) : -1;
  if (fd >= 0) control = mmap(0, sizeof *control, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0), close(fd);
}

static int fault_of(int fd) {
  const int fault = control ? control->fault : NONE;
  if (fault <= SLOW_MISSES) return fault;
  char link[40], path[1000] = "";
  sprintf(link, "/proc/self/fd/%d", fd);
  return readlink(link, path, sizeof path - 1) > 0 && !fnmatch((char *)control->pattern, path, 0) ? fault : NONE;
}

static void hit(void) { __sync_fetch_and_add(&control->hits, 1); }
static int fail(int code) { return hit(), errno = code, -1; }

static void hang(int fault) {
  for (hit(); control->fault == fault;) usleep(5000);
}

/* The sequence depends only on the initial count of calls. */
static int is_unlucky(int fault, uint32_t rarity) {
  if (fault != RANDOM_ERRORS) return 0;
  uint64_t mixed = __sync_add_and_fetch(&control->calls, 1) * 0x9e3779b97f4a7c15;
  return ((mixed ^ mixed >> 31) * 0xbf58476d1ce4e5b9 >> 32) % (rarity * control->argument) == 0;
}

/* Returns how many bytes may be read. As in the kernel, a read that runs into a bad sector is short. */
static ssize_t readable(int fault, size_t size, off_t at) {
  if (fault == HUNG || fault == HUNG_READS) hang(fault);
  if (fault == SLOW) hit(), usleep(control->argument);
  if (fault == ERRORS || fault == READ_ERRORS || is_unlucky(fault, 50)) return fail(EIO);
  if (fault != BAD_SECTOR) return size;
  const off_t sector = control->argument;
  if (at + size <= sector || at >= sector + 4096) return size;
  return at < sector ? sector - at : fail(EIO);
}

ssize_t pread(int fd, void *buffer, size_t size, off_t at) {
  const int fault = fault_of(fd);
  if (fault == SLOW_MISSES) {
    if (preadv2(fd, &(struct iovec){buffer, size}, 1, at, RWF_NOWAIT) == size) return size;
    hit(), usleep(control->argument);
  }
  const ssize_t count = readable(fault, size, at);
  return count < 0 ? -1 : syscall(SYS_pread64, fd, buffer, count, at);
}
ssize_t pread64(int, void *, size_t, off_t) __attribute__((alias("pread")));

ssize_t read(int fd, void *buffer, size_t size) {
  const int fault = fault_of(fd);
  const ssize_t count = fault <= SLOW_MISSES ? size : readable(fault, size, lseek(fd, 0, SEEK_CUR));
  return count < 0 ? -1 : syscall(SYS_read, fd, buffer, count);
}

ssize_t write(int fd, const void *buffer, size_t size) {
  if (control && control->fault == ERRORS && fault_of(fd)) return fail(EIO);
  const int may_fail = control && control->fault == RANDOM_ERRORS;
  return may_fail && is_unlucky(fault_of(fd), 4) ? fail(ENOSPC) : syscall(SYS_write, fd, buffer, size);
}

static int sync_with(long call, int fd) {
  const int fault = fault_of(fd);
  if (fault == HUNG || fault == HUNG_SYNCS) hang(fault);
  if (fault == SLOW) hit(), usleep(control->argument);
  if (fault == ERRORS || is_unlucky(fault, 1)) return fail(EIO);
  const int result = syscall(call, fd);
  if (fault == LAST_SYNC && __sync_add_and_fetch(&control->calls, 1) == control->argument) {
    for (hit();;) pause();
  }
  return result;
}
int fsync(int fd) { return sync_with(SYS_fsync, fd); }
int fdatasync(int fd) { return sync_with(SYS_fdatasync, fd); }

// While a directory has a file named "hold", the sync of a new SST file in it creates "held" and waits.
#define _GNU_SOURCE
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

int fdatasync(int fd) {
  char link[40], path[1000] = "";
  sprintf(link, "/proc/self/fd/%d", fd);
  if (readlink(link, path, sizeof path - 1) > 0 && strstr(path, ".ldb") != NULL) {
    char *name = strrchr(path, '/') + 1;
    while (strcpy(name, "hold"), access(path, F_OK) == 0) {
      strcpy(name, "held");
      close(creat(path, 0600));
      usleep(5000);
    }
  }
  return syscall(SYS_fdatasync, fd);
}

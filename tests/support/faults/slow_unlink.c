// For LD_PRELOAD. Delays the first deletion of an SST file by 20 s, during which the file that SLOW_UNLINK names exists.

#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

int unlink(const char *path) {
  static int deletions;
  const char *marker = getenv("SLOW_UNLINK");
  size_t length = strlen(path);
  if (marker != NULL && length > 4 && strcmp(path + length - 4, ".ldb") == 0 &&
      access(path, F_OK) == 0 && deletions++ == 0) {
    close(open(marker, O_CREAT | O_WRONLY, 0600));
    sleep(20);
    unlinkat(AT_FDCWD, marker, 0);
  }
  return unlinkat(AT_FDCWD, path, 0);
}

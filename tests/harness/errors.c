/* Input and output of a process fail with EIO below the directory that the file of TORTURE_ERRORS names, also while the process runs.
 * The file's first byte: 0 all is well, 'w' whatever changes the disk fails, 'a' reads as well; then the path. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/types.h>
#include <sys/uio.h>
#include <unistd.h>

static volatile const char *control;

__attribute__((constructor)) static void open_control(void) {
  const char *path = getenv("TORTURE_ERRORS");
  int (*real)(const char *, int, ...) = dlsym(RTLD_NEXT, "open");
  int file = path ? real(path, O_RDONLY | O_CLOEXEC) : -1;
  if (file < 0)
    return;
  void *mapped = mmap(NULL, PATH_MAX, PROT_READ, MAP_SHARED, file, 0);
  close(file);
  if (mapped != MAP_FAILED)
    control = mapped;
}

static int fails(int changes) {
  char state = control ? *control : 0;
  return state == 'a' || (state == 'w' && changes);
}

static int is_below(const char *path) {
  const char *broken = (const char *)control + 1;
  size_t length = strlen(broken);
  return strncmp(path, broken, length) == 0 && (path[length] == '/' || path[length] == 0);
}

static int file_fails(int file, int changes) {
  if (!fails(changes))
    return 0;
  char link[64], path[PATH_MAX];
  snprintf(link, sizeof link, "/proc/self/fd/%d", file);
  ssize_t length = readlink(link, path, sizeof path - 1);
  if (length < 0)
    return 0;
  path[length] = 0;
  return is_below(path);
}

/* Daemons name their files by whole paths. */
static int path_fails(const char *path, int changes) { return path && fails(changes) && is_below(path); }

#define REAL(name) \
  static __typeof__(&name) real; \
  if (!real) \
    real = (__typeof__(&name))dlsym(RTLD_NEXT, #name)

#define FAIL \
  do { \
    errno = EIO; \
    return -1; \
  } while (0)

#define ON_FILE(type, name, changes, parameters, arguments) \
  type name parameters { \
    REAL(name); \
    if (file_fails(file, changes)) \
      FAIL; \
    return real arguments; \
  }

ON_FILE(ssize_t, read, 0, (int file, void *to, size_t size), (file, to, size))
ON_FILE(ssize_t, pread, 0, (int file, void *to, size_t size, off_t at), (file, to, size, at))
ON_FILE(ssize_t, pread64, 0, (int file, void *to, size_t size, off64_t at), (file, to, size, at))
ON_FILE(ssize_t, preadv, 0, (int file, const struct iovec *to, int count, off_t at), (file, to, count, at))
ON_FILE(ssize_t, preadv64, 0, (int file, const struct iovec *to, int count, off64_t at), (file, to, count, at))
ON_FILE(ssize_t, write, 1, (int file, const void *from, size_t size), (file, from, size))
ON_FILE(ssize_t, writev, 1, (int file, const struct iovec *from, int count), (file, from, count))
ON_FILE(ssize_t, pwrite, 1, (int file, const void *from, size_t size, off_t at), (file, from, size, at))
ON_FILE(ssize_t, pwrite64, 1, (int file, const void *from, size_t size, off64_t at), (file, from, size, at))
ON_FILE(ssize_t, pwritev, 1, (int file, const struct iovec *from, int count, off_t at), (file, from, count, at))
ON_FILE(ssize_t, pwritev64, 1, (int file, const struct iovec *from, int count, off64_t at), (file, from, count, at))
ON_FILE(int, fsync, 1, (int file), (file))
ON_FILE(int, fdatasync, 1, (int file), (file))
ON_FILE(int, sync_file_range, 1, (int file, off64_t at, off64_t size, unsigned how), (file, at, size, how))
ON_FILE(int, ftruncate, 1, (int file, off_t size), (file, size))
ON_FILE(int, ftruncate64, 1, (int file, off64_t size), (file, size))
ON_FILE(int, fallocate, 1, (int file, int mode, off_t at, off_t size), (file, mode, at, size))
ON_FILE(int, fallocate64, 1, (int file, int mode, off64_t at, off64_t size), (file, mode, at, size))

#define ON_PATH(name, parameters, arguments) \
  int name parameters { \
    REAL(name); \
    if (path_fails(path, 1)) \
      FAIL; \
    return real arguments; \
  }

ON_PATH(rename, (const char *path, const char *to), (path, to))
ON_PATH(unlink, (const char *path), (path))
ON_PATH(mkdir, (const char *path, mode_t mode), (path, mode))

#define OPEN(name) \
  int name(const char *path, int flags, ...) { \
    REAL(name); \
    mode_t mode = 0; \
    if (flags & (O_CREAT | O_TMPFILE)) { \
      va_list rest; \
      va_start(rest, flags); \
      mode = va_arg(rest, mode_t); \
      va_end(rest); \
    } \
    if (path_fails(path, flags & (O_CREAT | O_TRUNC))) \
      FAIL; \
    return real(path, flags, mode); \
  }

OPEN(open)
OPEN(open64)

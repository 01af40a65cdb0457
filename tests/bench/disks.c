/* Disks as slow as real ones, for a process that tests/bench/run multi-raft starts: each directory that DISKS names, separated by colons, is a
 * disk with one head. Whatever is written moves the head to its file (SEEK_US) and takes it at KB_PER_SECOND; nobody waits for that but who
 * syncs, and who writes while more than a second of work is queued. Reads cost nothing: they come from memory.
 * A write of exactly STAND_IN bytes takes as long as a chunk of 4 MB: so a small machine can write large files to many disks. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <limits.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>

#define DISKS_MAX 64
#define FILES_MAX 65536
#define QUEUE_MAX 1000000000L
/* Less is gathered until somebody syncs. */
#define SMALL 4096
#define CHUNK (4 << 20)

static struct {
  const char *path;
  size_t length;
  pthread_mutex_t lock;
  long free_at;
  int head;
} disks[DISKS_MAX];
static int count;
static long seek_nanos, nanos_per_kilobyte, stand_in;
/* 0: not known yet, 1: on none, else its disk + 2. */
static unsigned char places[FILES_MAX];

static long number(const char *name, long otherwise) {
  const char *text = getenv(name);
  return text ? atol(text) : otherwise;
}

__attribute__((constructor)) static void begin(void) {
  seek_nanos = 1000 * number("SEEK_US", 8000);
  nanos_per_kilobyte = 1000000000 / number("KB_PER_SECOND", 150000);
  stand_in = number("STAND_IN", 0);
  char *all = getenv("DISKS") ? strdup(getenv("DISKS")) : NULL;
  for (char *path = all ? strtok(all, ":") : NULL; path && count < DISKS_MAX; path = strtok(NULL, ":")) {
    disks[count].path = path;
    disks[count].length = strlen(path);
    pthread_mutex_init(&disks[count].lock, NULL);
    count++;
  }
}

static int disk_of(int file) {
  if (file < 0 || file >= FILES_MAX)
    return -1;
  if (places[file])
    return places[file] - 2;
  char link[64], path[PATH_MAX];
  snprintf(link, sizeof link, "/proc/self/fd/%d", file);
  ssize_t length = readlink(link, path, sizeof path - 1);
  int found = -1;
  for (int i = 0; i < count && length > 0; i++)
    if ((size_t)length > disks[i].length && memcmp(path, disks[i].path, disks[i].length) == 0 && path[disks[i].length] == '/')
      found = i;
  places[file] = found + 2;
  return found;
}

static long now(void) {
  struct timespec time;
  clock_gettime(CLOCK_MONOTONIC, &time);
  return time.tv_sec * 1000000000L + time.tv_nsec;
}

static void work(int file, size_t bytes, int waits) {
  int disk = count ? disk_of(file) : -1;
  if (disk < 0)
    return;
  pthread_mutex_lock(&disks[disk].lock);
  long begun = now(), free_at = disks[disk].free_at > begun ? disks[disk].free_at : begun;
  if (waits || (bytes >= SMALL && disks[disk].head != file))
    free_at += seek_nanos;
  if (bytes >= SMALL || waits)
    disks[disk].head = file;
  free_at += (long)(bytes >> 10) * nanos_per_kilobyte;
  disks[disk].free_at = free_at;
  pthread_mutex_unlock(&disks[disk].lock);
  long wait = free_at - begun - (waits ? 0 : QUEUE_MAX);
  if (wait > 0) {
    struct timespec time = {wait / 1000000000L, wait % 1000000000L};
    nanosleep(&time, NULL);
  }
}

#define REAL(name) \
  static __typeof__(&name) real; \
  if (!real) \
    real = (__typeof__(&name))dlsym(RTLD_NEXT, #name)

#define WRITES(name, parameters, arguments) \
  ssize_t name parameters { \
    REAL(name); \
    ssize_t written = real arguments; \
    if (written > 0) \
      work(file, written == stand_in ? CHUNK : (size_t)written, 0); \
    return written; \
  }

WRITES(write, (int file, const void *from, size_t size), (file, from, size))
WRITES(pwrite, (int file, const void *from, size_t size, off_t at), (file, from, size, at))
WRITES(pwrite64, (int file, const void *from, size_t size, off64_t at), (file, from, size, at))
WRITES(writev, (int file, const struct iovec *from, int parts), (file, from, parts))
WRITES(pwritev, (int file, const struct iovec *from, int parts, off_t at), (file, from, parts, at))
WRITES(pwritev64, (int file, const struct iovec *from, int parts, off64_t at), (file, from, parts, at))

#define SYNCS(name) \
  int name(int file) { \
    REAL(name); \
    work(file, 0, 1); \
    return real(file); \
  }

SYNCS(fsync)
SYNCS(fdatasync)

int close(int file) {
  REAL(close);
  if (file >= 0 && file < FILES_MAX)
    places[file] = 0;
  return real(file);
}

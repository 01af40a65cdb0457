/* The CPU time that the kernel needs to move 32 MB, in each way that a datanode could use: the lower bound of a large PUT or GET.
 *
 *     cc -O2 -pthread -o /tmp/transfer tests/bench/transfer.c && /tmp/transfer FILE
 *
 * FILE is created on the disk to be measured, and removed. Sender and receiver are threads of this process, on loopback. */
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/sendfile.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

#define CHUNK (4L << 20)
#define FRAME (256L << 10)
#define OBJECTS 16
#define CHUNKS (OBJECTS * 8)

static char *chunk;
static int sender, direct, cached, pipe_ends[2];

static long check(long result, const char *what) {
  if (result < 0) {
    perror(what);
    exit(1);
  }
  return result;
}

static double cpu_ms(void) {
  struct timespec time;
  clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &time);
  return time.tv_sec * 1e3 + time.tv_nsec / 1e6;
}

static void *receive(void *socket) {
  static char frame[FRAME];
  while (check(read(*(int *)socket, frame, FRAME), "read") > 0)
    ;
  return NULL;
}

static char *fresh(int advice) {
  char *memory = mmap(NULL, CHUNK, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
  check(memory == MAP_FAILED ? -1 : 0, "mmap");
  madvise(memory, CHUNK, advice);
  for (long at = 0; at < CHUNK; at += 4096)
    memory[at] = 1;
  return memory;
}

static void send_chunk(int flags) {
  for (long sent = 0; sent < CHUNK;)
    sent += check(send(sender, chunk + sent, CHUNK - sent < FRAME ? CHUNK - sent : FRAME, flags), "send");
}

static void send_file(int file, off_t at) {
  for (off_t end = at + CHUNK; at < end;)
    check(sendfile(sender, file, &at, end - at), "sendfile");
}

static void splice_chunk(void) {
  for (long sent = 0; sent < CHUNK;) {
    struct iovec frame = {chunk + sent, CHUNK - sent < FRAME ? CHUNK - sent : FRAME};
    long piped = check(vmsplice(pipe_ends[1], &frame, 1, 0), "vmsplice");
    for (sent += piped; piped > 0;)
      piped -= check(splice(pipe_ends[0], NULL, sender, NULL, piped, 0), "splice");
  }
}

static void small_pages(off_t at) { munmap(fresh(MADV_NOHUGEPAGE), CHUNK); }
static void huge_pages(off_t at) { munmap(fresh(MADV_HUGEPAGE), CHUNK); }
static void copying_send(off_t at) { send_chunk(0); }
static void direct_read(off_t at) { check(pread(direct, chunk, CHUNK, at), "pread"); }
static void direct_sendfile(off_t at) { send_file(direct, at); }
static void buffered_sendfile(off_t at) { send_file(cached, at); }

static void zero_copy_send(off_t at) {
  char control[128];
  struct msghdr done = {.msg_control = control, .msg_controllen = sizeof control};
  send_chunk(MSG_ZEROCOPY);
  while (recvmsg(sender, &done, MSG_ERRQUEUE | MSG_DONTWAIT) >= 0)
    done.msg_controllen = sizeof control;
}

static void direct_write(off_t at) {
  check(pwrite(direct, chunk, CHUNK, at), "pwrite");
  check(fdatasync(direct), "fdatasync");
}

static void read_and_send(off_t at) {
  direct_read(at);
  send_chunk(0);
}

/* The kernel does not say when it has let go of spliced pages, so this overwrites data that are still on their way. */
static void read_and_splice(off_t at) {
  direct_read(at);
  splice_chunk();
}

static void read_and_give_away(off_t at) {
  read_and_splice(at);
  check(madvise(chunk, CHUNK, MADV_DONTNEED), "madvise");
}

static void measure(const char *name, void (*move)(off_t)) {
  struct sockaddr_in address = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
  socklen_t length = sizeof address;
  int listener = socket(AF_INET, SOCK_STREAM, 0), on = 1;
  check(bind(listener, (void *)&address, length), "bind");
  check(listen(listener, 1), "listen");
  check(getsockname(listener, (void *)&address, &length), "getsockname");
  sender = socket(AF_INET, SOCK_STREAM, 0);
  check(setsockopt(sender, SOL_SOCKET, SO_ZEROCOPY, &on, sizeof on), "SO_ZEROCOPY");
  check(connect(sender, (void *)&address, length), "connect");
  int receiver = check(accept(listener, NULL, NULL), "accept");
  pthread_t thread;
  pthread_create(&thread, NULL, receive, &receiver);
  double begun = cpu_ms();
  for (long number = 0; number < CHUNKS; number++)
    move(number * CHUNK);
  shutdown(sender, SHUT_WR);
  pthread_join(thread, NULL);
  printf("%6.1f ms  %s\n", (cpu_ms() - begun) / OBJECTS, name);
  close(sender), close(receiver), close(listener);
}

int main(int count, char **words) {
  if (count != 2)
    return fputs("usage: transfer FILE\n", stderr), 2;
  direct = check(open(words[1], O_RDWR | O_CREAT | O_EXCL | O_DIRECT, 0600), words[1]);
  cached = check(open(words[1], O_RDONLY), words[1]);
  unlink(words[1]);
  check(pipe(pipe_ends), "pipe");
  check(fcntl(pipe_ends[0], F_SETPIPE_SZ, FRAME), "F_SETPIPE_SZ");
  chunk = fresh(MADV_HUGEPAGE);
  measure("fresh memory, small pages", small_pages);
  measure("fresh memory, huge pages", huge_pages);
  measure("send and receive", copying_send);
  measure("the same with MSG_ZEROCOPY", zero_copy_send);
  measure("direct write and sync", direct_write);
  measure("direct read", direct_read);
  measure("direct read, send and receive", read_and_send);
  measure("direct read, vmsplice and receive", read_and_splice);
  measure("the same with fresh pages for each chunk", read_and_give_away);
  measure("sendfile with direct I/O, and receive", direct_sendfile);
  measure("sendfile through the page cache, and receive", buffered_sendfile);
  measure("the same once it is cached", buffered_sendfile);
  chunk = fresh(MADV_NOHUGEPAGE);
  measure("direct write and sync, small pages", direct_write);
  measure("direct read, send and receive, small pages", read_and_send);
}

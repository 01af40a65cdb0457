/* A link with a delay: `delay MICROSECONDS DESCRIPTOR:ADDRESS...` passes the IPv4 packets of TUN devices to the device that has their
 * destination, in order. The devices have virtio headers, so that a packet can be a segment of 64 KB. See long_link.py. */
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <linux/virtio_net.h>
#include <netinet/ip.h>
#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

enum { DEVICES_MAX = 16, PACKET_BYTES_MAX = 66000, BURST = 32 };

struct packet {
  struct packet *next;
  long due;
  size_t length;
  char bytes[];
};

static struct pollfd devices[DEVICES_MAX];
static in_addr_t addresses[DEVICES_MAX];
static int count;
/* All packets have the same delay, so one queue is in the order of their arrival. */
static struct packet *first, **end = &first;

static long microseconds(void) {
  struct timespec now;
  clock_gettime(CLOCK_MONOTONIC, &now);
  return now.tv_sec * 1000000 + now.tv_nsec / 1000;
}

static int take(int device, long delay) {
  static char bytes[PACKET_BYTES_MAX];
  ssize_t length = read(device, bytes, sizeof bytes);
  if (length < (ssize_t)(sizeof(struct virtio_net_hdr) + sizeof(struct iphdr))) return 0;
  struct packet *packet = malloc(sizeof *packet + length);
  if (!packet) exit(1);
  *packet = (struct packet){.due = microseconds() + delay, .length = length};
  memcpy(packet->bytes, bytes, length);
  *end = packet;
  end = &packet->next;
  return 1;
}

static void deliver_first(void) {
  struct packet *packet = first;
  struct iphdr header;
  memcpy(&header, packet->bytes + sizeof(struct virtio_net_hdr), sizeof header);
  for (int device = 0; device < count && header.version == 4; device++) {
    /* A failure is a lost packet. */
    if (addresses[device] == header.daddr && write(devices[device].fd, packet->bytes, packet->length) < 0) break;
  }
  if (!(first = packet->next)) end = &first;
  free(packet);
}

int main(int argc, char **argv) {
  if (argc < 3 || argc - 2 > DEVICES_MAX) return 2;
  long delay = atol(argv[1]);
  for (; count < argc - 2; count++) {
    char *colon;
    devices[count] = (struct pollfd){.fd = strtol(argv[count + 2], &colon, 10), .events = POLLIN};
    addresses[count] = inet_addr(colon + 1);
  }
  for (;;) {
    while (first && first->due <= microseconds()) deliver_first();
    long wait = first ? first->due - microseconds() : 0;
    struct timespec timeout = {wait / 1000000, wait % 1000000 * 1000};
    if (wait < 0) continue;
    ppoll(devices, count, first ? &timeout : NULL, NULL);
    for (int device = 0; device < count; device++) {
      for (int taken = 0; devices[device].revents && taken < BURST && take(devices[device].fd, delay);) taken++;
    }
  }
}

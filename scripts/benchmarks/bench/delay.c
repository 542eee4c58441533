// A delay line between two TUN devices, for kernels without netem. It ends with its standard input.
//
//   delay MILLISECONDS FD FD
#define _GNU_SOURCE
#include <poll.h>
#include <stdint.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

// Room for more than any TCP window, so that nothing is lost and the window limits the rate.
enum { MTU = 9000, PACKETS = 8192 };

static struct queue {
  struct packet {
    int64_t due;
    ssize_t size;
    char bytes[MTU];
  } packets[PACKETS];
  uint64_t head, tail;
} queues[2];

static int64_t now(void) {
  struct timespec time;
  clock_gettime(CLOCK_MONOTONIC, &time);
  return time.tv_sec * 1000000000LL + time.tv_nsec;
}

int main(int argc, char **argv) {
  if (argc != 4) return 2;
  int64_t delay = atoi(argv[1]) * 1000000LL;
  struct pollfd fds[] = {{atoi(argv[2]), POLLIN, 0}, {atoi(argv[3]), POLLIN, 0}, {0, POLLIN, 0}};
  while (!fds[2].revents) {
    int64_t wake = now() + 500000000;
    for (int side = 0; side < 2; side++) {
      struct queue *queue = &queues[side];
      for (; queue->tail - queue->head < PACKETS; queue->tail++) {
        struct packet *packet = &queue->packets[queue->tail % PACKETS];
        if ((packet->size = read(fds[side].fd, packet->bytes, MTU)) <= 0) break;
        packet->due = now() + delay;
      }
      for (; queue->head < queue->tail; queue->head++) {
        struct packet *packet = &queue->packets[queue->head % PACKETS];
        if (packet->due > now()) {
          if (packet->due < wake) wake = packet->due;
          break;
        }
        if (write(fds[!side].fd, packet->bytes, packet->size) < 0) return 1;
      }
    }
    int64_t wait = wake - now();
    ppoll(fds, 3, &(struct timespec){0, wait > 0 ? wait : 0}, NULL);
  }
}

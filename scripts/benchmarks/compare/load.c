// The clients of load.py: each connects with TLS, writes one secret and follows redirects.
//
//   load ORIGIN CA-FILE TOKEN RATE TIMEOUT
//
// Starts RATE calls a second, at least one, each in a thread, until standard input ends; then prints
// how many it started. TIMEOUT is the seconds that a connect, write or read may take. Each call ends
// with a line: its number, last status, responses, errno, and the seconds to its first response and
// to its end.
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <errno.h>
#include <netinet/tcp.h>
#include <openssl/ssl.h>
#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <stdint.h>
#include <string.h>
#include <unistd.h>

enum { MAX_REQUESTS = 5, URL_SIZE = 512, STACK_SIZE = 256 << 10 };
static const char BODY[] = "{\"data\":{\"key\":\"value\"}}";

static const char *origin, *token;
static struct timeval timeout;
static SSL_CTX *context;
static double start, rate;

static double now(void) {
  struct timespec time;
  clock_gettime(CLOCK_MONOTONIC, &time);
  return time.tv_sec + time.tv_nsec / 1e9;
}

// Returns the status, and replaces `url` with the Location. Returns 0 on failure.
static int exchange(SSL *tls, const char *host, int port, const char *path, char *url) {
  char text[4096];
  int size = snprintf(
      text, sizeof text,
      "PUT %s HTTP/1.1\r\nHost: %s:%d\r\nX-Vault-Token: %s\r\nContent-Length: %zu\r\n\r\n%s", path,
      host, port, token, strlen(BODY), BODY);
  if (size >= (int)sizeof text || SSL_connect(tls) != 1 || SSL_write(tls, text, size) != size)
    return 0;
  size = 0;
  do {
    int count = SSL_read(tls, text + size, sizeof text - 1 - size);
    if (count <= 0) return 0;
    size += count;
    text[size] = 0;
  } while (!strstr(text, "\r\n\r\n"));
  const char *location = strcasestr(text, "\r\nLocation:");
  url[0] = 0;
  if (location) sscanf(location, "%*[^:]: %511s", url);
  int status = 0;
  sscanf(text, "HTTP/1.%*d %d", &status);
  return status;
}

// One request on a new connection. Returns the status, or a negated errno.
static int put(char *url) {
  char host[16], path[URL_SIZE];
  int port, status = 0;
  struct sockaddr_in address = {.sin_family = AF_INET};
  if (sscanf(url, "https://%15[0-9.]:%d%511s", host, &port, path) != 3 ||
      inet_pton(AF_INET, host, &address.sin_addr) != 1)
    return -EINVAL;
  address.sin_port = htons(port);
  int descriptor = socket(AF_INET, SOCK_STREAM, 0);
  if (descriptor < 0) return -errno;
  setsockopt(descriptor, IPPROTO_TCP, TCP_NODELAY, &(int){1}, sizeof(int));
  setsockopt(descriptor, SOL_SOCKET, SO_SNDTIMEO, &timeout, sizeof timeout);
  setsockopt(descriptor, SOL_SOCKET, SO_RCVTIMEO, &timeout, sizeof timeout);
  SSL *tls = SSL_new(context);
  SSL_set_fd(tls, descriptor);
  X509_VERIFY_PARAM_set1_ip_asc(SSL_get0_param(tls), host);
  errno = 0;
  if (!connect(descriptor, (struct sockaddr *)&address, sizeof address))
    status = exchange(tls, host, port, path, url);
  int error = errno == EAGAIN || errno == EINPROGRESS ? ETIMEDOUT : errno;
  SSL_free(tls);
  close(descriptor);
  return status > 0 ? status : error ? -error : -ECONNABORTED;
}

// Times count from when the call was due, so a late start shows as a slow call.
static void *call(void *argument) {
  int number = (intptr_t)argument, status, responses = 0;
  double due = start + number / rate, first = 0;
  char url[URL_SIZE];
  snprintf(url, sizeof url, "%s/v1/secret/data/%d-%d", origin, getpid(), number);
  do {
    status = put(url);
    if (status > 0 && ++responses == 1) first = now() - due;
  } while (status == 307 && responses < MAX_REQUESTS);
  printf("%d %d %d %d %f %f\n", number, status > 0 ? status : 0, responses,
         status < 0 ? -status : 0, first, now() - due);
  return NULL;
}

int main(int argc, char **argv) {
  if (argc != 6) return 2;
  origin = argv[1];
  token = argv[3];
  rate = atof(argv[4]);
  timeout.tv_sec = atoi(argv[5]);
  signal(SIGPIPE, SIG_IGN);
  setlinebuf(stdout);
  context = SSL_CTX_new(TLS_client_method());
  if (!SSL_CTX_load_verify_file(context, argv[2])) return 1;
  SSL_CTX_set_verify(context, SSL_VERIFY_PEER, NULL);
  pthread_attr_t attributes;
  pthread_attr_init(&attributes);
  pthread_attr_setstacksize(&attributes, STACK_SIZE);
  pthread_attr_setdetachstate(&attributes, PTHREAD_CREATE_DETACHED);
  start = now();
  intptr_t started = 0;
  struct timespec pause = {0};
  do {
    pthread_t thread;
    if (pthread_create(&thread, &attributes, call, (void *)started++)) return 1;
    double seconds = start + started / rate - now();
    pause.tv_nsec = seconds > 0 ? seconds * 1e9 : 0;
  } while (ppoll(&(struct pollfd){STDIN_FILENO, POLLIN, 0}, 1, &pause, NULL) == 0);
  printf("%d\n", (int)started);
  pthread_exit(NULL);  // The process ends with its last call.
}

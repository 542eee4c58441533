// A storm of new TLS 1.3 connections, whatever the server does, from clients that lose patience.
//
//   storm PORT REQUEST-FILE MODE RATE PATIENCE WARM-UP SECONDS HOSTS [HEALTH-PORT]
//
// MODE whole: RATE connections a second, each with one request. Who is not answered within PATIENCE
// seconds closes the connection. hello: the same, but they never go on after their ClientHello.
// closed: RATE connections at a time, to see how many the server can serve. checks: no storm, but
// RATE health checks a second, as a load balancer has made them before one. burst: as whole,
// but they come only during WARM-UP, and all are counted.
//
// The connections come from HOSTS addresses in turn. Beside a storm there are, 20 times a second
// each and from other addresses: "honest" clients with the same request, who wait 5 s; "health",
// a load balancer's checks on the same port, which wait 2 s; "plain", the same checks in plain HTTP
// on HEALTH-PORT. Fewer than 16 HOSTS are a load balancer that hides its clients: then all come
// from those.
//
// The first WARM-UP seconds are not counted, the SECONDS after them are. Prints one line of JSON,
// with latencies in ms from connect() to the whole answer. If `kept` is false, this program was too
// slow for RATE, and the figures say little about the server.
#include "handshake.h"
#include <errno.h>
#include <math.h>
#include <sched.h>
#include <sys/epoll.h>
#include <sys/mman.h>
#include <sys/queue.h>
#include <sys/resource.h>
#include <sys/wait.h>

#define LATENCIES_MAX (1 << 22)
#define LATE 0.01  // seconds

typedef enum { ANSWERED, REFUSED, GAVE_UP, WAITING } State;

typedef struct {
  long begun, late, ended[WAITING];
  float latencies[LATENCIES_MAX];
} Results;

typedef struct {
  const char *name, *text;
  double rate, patience;
  unsigned network, hosts;  // from network + 1 on
  char *plain_port;         // NULL for TLS
  int only_hello;
  long at_a_time;  // in place of a rate
  double end;      // of the arrivals, in seconds from the start; 0: none
  int is_beside;   // each comes at a random time in its interval, or it might always be the newest
  double delay;    // of the next one, in intervals
  long number, open;
  TAILQ_HEAD(, Connection) connections;  // the oldest first
  Results *results;                      // of all our processes
} Kind;

typedef struct {
  Handshake handshake;
  int received, length;
  unsigned char input[8192];
  char answer[2048];
} Session;

typedef struct Connection {
  TAILQ_ENTRY(Connection) others;
  Kind *kind;
  Session *session;  // NULL until the server says something, which it may never do
  double begun;
  int descriptor, asked;
} Connection;

static const char check[] =
    "GET /vault-redirector-health HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n";
static double started, counted_from;
static int poller, part, parts = 1;  // each process makes every `parts`th connection

static long count(long *counter) {
  return __atomic_fetch_add(counter, 1, __ATOMIC_RELAXED);
}

static void end(Connection *connection, State state) {
  Kind *kind = connection->kind;
  double time = now();
  if (time >= counted_from) {
    long index = count(&kind->results->ended[state]);
    if (index == LATENCIES_MAX) fail("too many results");
    if (state == ANSWERED) {
      kind->results->latencies[index] = (float)((time - connection->begun) * 1e3);
    }
  }
  TAILQ_REMOVE(&kind->connections, connection, others);
  kind->open--;
  close(connection->descriptor);
  free(connection->session);
  free(connection);
}

static State transmit(Connection *connection, const void *text, int length) {
  if (send(connection->descriptor, text, (size_t)length, 0) == length) return WAITING;
  return REFUSED;
}

// Sends the first bytes, unless there is no connection yet.
static State speak_first(Connection *connection) {
  const char *text = connection->kind->text;
  State state = connection->kind->plain_port
      ? transmit(connection, text, (int)strlen(text))
      : transmit(connection, client_hello, sizeof client_hello);
  if (state == REFUSED && errno == EAGAIN) return WAITING;
  connection->asked = 1;
  return state;
}

static State take_answer(Connection *connection, const unsigned char *text, int length) {
  Session *session = connection->session;
  if (length >= (int)sizeof session->answer - session->length) return REFUSED;
  memcpy(session->answer + session->length, text, (size_t)length);
  session->length += length;
  session->answer[session->length] = 0;
  if (!is_whole(session->answer, session->length)) return WAITING;
  if (is_redirect(session->answer)) return ANSWERED;  // of nginx and HAProxy also to a check
  int is_healthy = strncmp(session->answer, "HTTP/1.1 200", 12) == 0;
  return is_healthy && connection->kind->text == check ? ANSWERED : REFUSED;
}

static State take(Connection *connection, unsigned char *record, int length) {
  Handshake *handshake = &connection->session->handshake;
  unsigned char output[sizeof request + 256];
  const char *text = connection->kind->text;
  switch (take_record(handshake, record[0], record + 5, &length)) {
    case DATA: return take_answer(connection, record + 5, length);
    case FINISHED:
      return transmit(connection, output, finish(handshake, text, (int)strlen(text), output));
    case HANDSHAKE: return WAITING;
    default: return REFUSED;
  }
}

static State hear(Connection *connection) {
  if (!connection->session) {
    connection->session = malloc(sizeof(Session));
    connection->session->received = connection->session->length = 0;
    begin_handshake(&connection->session->handshake);
  }
  Session *session = connection->session;
  unsigned char *at = session->input, *free_space = at + session->received;
  size_t room = sizeof session->input - (size_t)session->received;
  ssize_t got = recv(connection->descriptor, free_space, room, 0);
  if (got <= 0) return got < 0 && errno == EAGAIN ? WAITING : REFUSED;
  if (connection->kind->plain_port) return take_answer(connection, at, (int)got);
  State state = WAITING;
  long left = session->received + got;
  while (state == WAITING && left >= 5) {
    int length = at[3] << 8 | at[4];
    if (left < 5 + length) break;
    state = take(connection, at, length);
    at += 5 + length;
    left -= 5 + length;
  }
  memmove(session->input, at, (size_t)left);
  session->received = (int)left;
  return state;
}

// Waits for the connection, then for bytes, or only for its end if the client says nothing more.
static void poll_for(Connection *connection, int operation) {
  uint32_t next = connection->kind->only_hello ? EPOLLRDHUP : EPOLLIN;
  struct epoll_event event = {connection->asked ? next : EPOLLOUT, {.ptr = connection}};
  epoll_ctl(poller, operation, connection->descriptor, &event);
}

static void advance(Connection *connection) {
  State state = REFUSED;
  if (!connection->asked) {
    state = speak_first(connection);
    poll_for(connection, EPOLL_CTL_MOD);
  } else if (!connection->kind->only_hello) {
    state = hear(connection);
  }
  if (state != WAITING) end(connection, state);
}

static void begin(Kind *kind, double due) {
  Connection *connection = malloc(sizeof *connection);
  int descriptor = socket(AF_INET, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
  if (descriptor < 0) fail("socket");
  struct sockaddr_in from = {.sin_family = AF_INET}, to = server;
  unsigned host = (unsigned)(kind->number++ * parts + part) % kind->hosts;
  from.sin_addr.s_addr = htonl(kind->network + 1 + host);
  if (kind->plain_port) to.sin_port = htons((uint16_t)atoi(kind->plain_port));
  setsockopt(descriptor, IPPROTO_IP, IP_BIND_ADDRESS_NO_PORT, &(int){1}, sizeof(int));
  if (bind(descriptor, (struct sockaddr *)&from, sizeof from)) fail("bind");
  *connection = (Connection){.kind = kind, .begun = now(), .descriptor = descriptor};
  TAILQ_INSERT_TAIL(&kind->connections, connection, others);
  kind->open++;
  if (connection->begun >= counted_from) {
    count(&kind->results->begun);
    if (connection->begun > due + LATE) count(&kind->results->late);
  }
  int failed = connect(descriptor, (struct sockaddr *)&to, sizeof to);
  if (failed && errno != EINPROGRESS && errno != ECONNREFUSED) fail("connect");
  State state = failed && errno == ECONNREFUSED ? REFUSED : speak_first(connection);
  if (state == WAITING) poll_for(connection, EPOLL_CTL_ADD); else end(connection, state);
}

static void begin_what_is_due(Kind *kind, double time) {
  for (int turn = 0; turn < 64; turn++) {  // then it is the turn of those who have an answer
    double due = started + ((double)(kind->number * parts + part + 1) + kind->delay) / kind->rate;
    if (kind->end && due > started + kind->end) return;
    if (kind->at_a_time ? kind->open >= kind->at_a_time : due > time) return;
    begin(kind, kind->at_a_time ? time : due);
    // A storm's clients know nothing of each other (a Poisson process).
    kind->delay = kind->is_beside ? drand48() : kind->delay - parts * (1 + log(1 - drand48()));
  }
}

static void give_up(Kind *kind, double time) {
  Connection *oldest;
  while ((oldest = TAILQ_FIRST(&kind->connections)) && oldest->begun + kind->patience <= time) {
    end(oldest, GAVE_UP);
  }
}

// A storm never sleeps. The host of a virtual machine takes milliseconds to give a sleeping core
// back, and the server would pay for waking it, which no client on another machine makes it do.
static void run(Kind *kinds, int many, double until) {
  struct epoll_event ready[256];
  poller = epoll_create1(EPOLL_CLOEXEC);
  for (double time = now(); time < until; time = now()) {
    for (int index = 0; index < many; index++) {
      give_up(&kinds[index], time);
      begin_what_is_due(&kinds[index], time);
    }
    int woken = epoll_wait(poller, ready, 256, kinds->is_beside ? 1 : 0);
    if (woken == 0) sched_yield();
    for (int index = 0; index < woken; index++) advance(ready[index].data.ptr);
  }
}

// A process may have fewer descriptors than a storm has connections: then several make it together.
static void divide(double connections) {
  struct rlimit limit;
  getrlimit(RLIMIT_NOFILE, &limit);
  limit.rlim_cur = limit.rlim_max;
  setrlimit(RLIMIT_NOFILE, &limit);
  parts = 1 + (int)(connections / (0.9 * (double)limit.rlim_max));
  pid_t parent = getpid();
  for (int child = 1; child < parts && getpid() == parent; child++) {
    if (fork()) continue;
    srand48(child);
    prctl(PR_SET_PDEATHSIG, SIGTERM);
    part = child;
  }
}

// The clients beside a storm are on other machines. So they have a process of their own, which does
// not wait for the storm's, if it has the privilege.
static void run_beside(Kind *kinds, int many, double until) {
  if (fork()) return;
  prctl(PR_SET_PDEATHSIG, SIGTERM);
  sched_setscheduler(0, SCHED_FIFO, &(struct sched_param){1});
  run(kinds, many, until);
  exit(0);
}

static void report(const Kind *kind) {
  Results *results = kind->results;
  long *ended = results->ended, answered = ended[ANSWERED];
  qsort(results->latencies, (size_t)answered, sizeof(float), compare);
  printf(
      ", \"%s\": {\"offered\": %ld, \"answered\": %ld, \"refused\": %ld, \"gave_up\": %ld, "
      "\"p50\": %.3f, \"p99\": %.3f, \"max\": %.3f}",
      kind->name, results->begun, answered, ended[REFUSED], ended[GAVE_UP],
      percentile(results->latencies, answered, 0.5), percentile(results->latencies, answered, 0.99),
      percentile(results->latencies, answered, 1));
}

int main(int count, char **arguments) {
  if (count != 9 && count != 10) return fputs("usage: see the top of storm.c\n", stderr), 64;
  prepare(arguments[1], arguments[2], TLS1_3_VERSION);
  prepare_handshakes();
  double rate = atof(arguments[4]), patience = atof(arguments[5]);
  int is_closed = !strcmp(arguments[3], "closed");
  Kind kinds[] = {
    {"storm", request, rate, patience, 0x7f010000, (unsigned)atoi(arguments[8])},
    {"honest", request, 20, 5, 0x7f020000, 100},
    {"health", check, 20, 2, 0x7f030000, 100},
    {"plain", check, 20, 2, 0x7f040000, 1, arguments[9]},
  };
  kinds[0].only_hello = !strcmp(arguments[3], "hello");
  kinds[0].at_a_time = is_closed ? (long)rate : 0;
  for (int index = 1; index < 3 && kinds[0].hosts < 16; index++) {
    kinds[index].network = kinds[0].network;
    kinds[index].hosts = kinds[0].hosts;
  }
  int only_checks = !strcmp(arguments[3], "checks");
  if (only_checks) {
    kinds[0].text = check;
    kinds[0].network = kinds[2].network;
    kinds[0].hosts = kinds[2].hosts;
  }
  int many = is_closed || only_checks ? 1 : count == 10 ? 4 : 3;
  for (int index = 0; index < many; index++) {
    kinds[index].is_beside = index > 0;
    TAILQ_INIT(&kinds[index].connections);
    kinds[index].results = mmap(
        NULL, sizeof(Results), PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    if (kinds[index].results == MAP_FAILED) fail("mmap");
  }
  started = now();
  double warm_up = atof(arguments[6]), until = started + warm_up + atof(arguments[7]);
  if (!strcmp(arguments[3], "burst")) kinds[0].end = warm_up;
  counted_from = started + warm_up - kinds[0].end;
  if (many > 1) run_beside(kinds + 1, many - 1, until);
  divide(is_closed ? rate : rate * (kinds[0].end ? kinds[0].end : patience));
  run(kinds, 1, until);
  if (part) return 0;
  for (int status; wait(&status) > 0;) if (status) return 1;
  Results *storm = kinds[0].results;
  printf("{\"kept\": %s", storm->late * 100 > storm->begun ? "false" : "true");
  for (int index = 0; index < many; index++) report(&kinds[index]);
  puts("}");
}

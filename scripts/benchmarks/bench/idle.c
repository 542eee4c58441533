// Keeps TLS connections open and idle.
//
//   idle PORT REQUEST-FILE COUNT
//
// Opens COUNT connections, sends one request on each, and prints how many got no response. It ends
// when its input ends.
#include "client.h"

int main(int count, char **arguments) {
  if (count != 4) return fputs("usage: see the top of idle.c\n", stderr), 64;
  prepare(arguments[1], arguments[2], TLS1_3_VERSION);
  long failed = 0;
  char response[2048];
  for (int left = atoi(arguments[3]); left > 0; left--) {
    int descriptor = connect_socket();
    if (descriptor < 0) fail("connect");
    failed += !ask(make_session(descriptor), response, sizeof response);
  }
  printf("%ld\n", failed);
  fflush(stdout);
  while (getchar() != EOF) {}
}

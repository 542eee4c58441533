// How fast the core is on which this program runs. That of a shared one changes by a third within
// seconds, which is more than most differences between servers.
//
// A hundred times a second, it times a signature with a P-256 key: much like a handshake, and about
// a percent of the core. For each line of input it prints a line: how many signatures a second the
// core could have made, on average since the line before; 0 if that was too recent.
#include <openssl/ec.h>
#include <openssl/evp.h>
#include <poll.h>
#include <stdio.h>
#include <time.h>
#include <unistd.h>

// Seconds of this thread's own time: a server on the same core does not lengthen them.
static double sign(EVP_PKEY *key) {
  struct timespec start, end;
  unsigned char digest[32] = {1}, signature[80];
  size_t length = sizeof signature;
  clock_gettime(CLOCK_THREAD_CPUTIME_ID, &start);
  EVP_PKEY_CTX *context = EVP_PKEY_CTX_new(key, NULL);
  if (EVP_PKEY_sign_init(context) != 1 ||
      EVP_PKEY_sign(context, signature, &length, digest, sizeof digest) != 1) {
    fputs("gauge: cannot sign\n", stderr);
    _exit(1);
  }
  EVP_PKEY_CTX_free(context);
  clock_gettime(CLOCK_THREAD_CPUTIME_ID, &end);
  return (double)(end.tv_sec - start.tv_sec) + (double)(end.tv_nsec - start.tv_nsec) / 1e9;
}

int main(void) {
  EVP_PKEY *key = EVP_EC_gen("P-256");
  double sum = 0, count = 0;
  for (char line[16];;) {
    if (poll(&(struct pollfd){STDIN_FILENO, POLLIN}, 1, 10) == 0) {
      sign(key);  // fills the caches, whatever the server has left in them
      sum += 1 / sign(key);
      count++;
    } else if (read(STDIN_FILENO, line, sizeof line) > 0) {
      printf("%f\n", count ? sum / count : 0);
      fflush(stdout);
      sum = count = 0;
    } else {
      return 0;
    }
  }
}

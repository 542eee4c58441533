// How fast the core is on which this program runs. That of a shared one changes by a third within
// seconds, which is more than most differences between servers.
//
// A hundred times a second, it times a signature with a P-256 key: much like a handshake, and about
// a percent of the core. For each line of input it prints a line: how many signatures a second the
// core could have made, on average since the line before; 0 if that was too recent.
//
// With the argument "rsa", it times a small part of an RSA-4096 signature. Neighbours slow that
// down less.
#include <openssl/bn.h>
#include <openssl/ec.h>
#include <openssl/evp.h>
#include <poll.h>
#include <stdio.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

static void fail(void) {
  fputs("gauge: cannot sign\n", stderr);
  _exit(1);
}

static void sign_p256(void) {
  static EVP_PKEY *key;
  if (!key) key = EVP_EC_gen("P-256");
  unsigned char digest[32] = {1}, signature[80];
  size_t length = sizeof signature;
  EVP_PKEY_CTX *context = EVP_PKEY_CTX_new(key, NULL);
  if (EVP_PKEY_sign_init(context) != 1) fail();
  if (EVP_PKEY_sign(context, signature, &length, digest, sizeof digest) != 1) fail();
  EVP_PKEY_CTX_free(context);
}

// The signature is two such powers, with exponents of 2,048 bits.
static void sign_rsa(void) {
  static BIGNUM *prime, *base, *exponent, *power;
  static BN_CTX *context;
  static BN_MONT_CTX *form;
  if (!prime) {
    prime = BN_get_rfc3526_prime_2048(NULL);
    base = BN_new(), exponent = BN_new(), power = BN_new();
    context = BN_CTX_new(), form = BN_MONT_CTX_new();
    BN_rand_range(base, prime);
    BN_set_word(exponent, -1ul);
    BN_MONT_CTX_set(form, prime, context);
  }
  if (!BN_mod_exp_mont_consttime(power, base, exponent, prime, context, form)) fail();
}

// Seconds of this thread's own time: a server on the same core does not lengthen them.
static double time_of(void (*sign)(void)) {
  struct timespec start, end;
  clock_gettime(CLOCK_THREAD_CPUTIME_ID, &start);
  sign();
  clock_gettime(CLOCK_THREAD_CPUTIME_ID, &end);
  return (double)(end.tv_sec - start.tv_sec) + (double)(end.tv_nsec - start.tv_nsec) / 1e9;
}

int main(int argument_count, char **arguments) {
  void (*sign)(void) = argument_count > 1 && !strcmp(arguments[1], "rsa") ? sign_rsa : sign_p256;
  double sum = 0, count = 0;
  for (char line[16];;) {
    if (poll(&(struct pollfd){STDIN_FILENO, POLLIN}, 1, 10) == 0) {
      sign();  // fills the caches, whatever the server has left in them
      sum += 1 / time_of(sign);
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

#include <stdlib.h>
#include <sys/stat.h>

// OpenSSL parses all of the system's CAs for each store that trusts them, and no test has a
// certificate from one. A constructor runs before any thread starts, which setenv(3) requires, and
// also under a plain `swift test`. The programs that tests start inherit the variable.
__attribute__((constructor)) static void hide_system_authorities(void) {
  if (setenv("SSL_CERT_FILE", "/dev/null", 1) != 0) abort();
}

// The modes of the files that tests create must not depend on the caller's shell.
__attribute__((constructor)) static void set_usual_umask(void) { umask(022); }

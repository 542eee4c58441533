"""If one of its threads cannot start, the program says so in one line and ends.

A thread that looks a name up is the exception: the lookup is tried again.
"""

import subprocess

import pytest

from harness.log import event
from harness.preload import preload

pytestmark = pytest.mark.no_sanitizer("replaces pthread_create")

CONSUL = "127.0.0.1:8500"

# What pthread_create(3) returns at a limit of threads (RLIMIT_NPROC, pids.max).
REFUSE = r"""
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
int pthread_create(
    pthread_t *thread, const pthread_attr_t *how, void *(*body)(void *), void *argument) {
  static int calls, callers;
  char name[16] = "";
  const char *caller = getenv("REFUSED_TO");
  prctl(PR_GET_NAME, name);
  int (*next)(pthread_t *, const pthread_attr_t *, void *(*)(void *), void *) =
      dlsym(RTLD_NEXT, "pthread_create");
  /* The first that this thread asks for. */
  if (caller && strcmp(name, caller) == 0 && callers++ == 0) return EAGAIN;
  return calls++ == atoi(getenv("REFUSED")) ? EAGAIN : next(thread, how, body, argument);
}
"""


@pytest.fixture(scope="module")
def refusing(tmp_path_factory) -> dict[str, str]:
    return preload(tmp_path_factory.mktemp("refusing"), REFUSE)


# The first thread is the log's; then come the one that asks Consul, and the worker.
@pytest.mark.parametrize(("refused", "what"), [(0, "log"), (1, "threads"), (2, "threads")])
def test_a_thread_that_cannot_start(binary, refusing, refused, what):
    done = subprocess.run(
        [binary, "-P", "0", "--bind", "127.0.0.1", "--workers", "1", CONSUL],
        stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=60,
        env={**refusing, "REFUSED": str(refused)})
    assert done.returncode == 71
    lines = [line for line in done.stderr.splitlines() if line.startswith("vault-redirector: ")]
    assert lines == [
        f"vault-redirector: {what}: pthread_create: Resource temporarily unavailable"]


def test_a_lookup_is_tried_again(redirector, refusing, certificates, vault):
    run = redirector(
        "--vault-addr", f"https://localhost:{vault.port}", "--vault-cacert", certificates.ca,
        environment={**refusing, "REFUSED": "-1", "REFUSED_TO": "discovery"})
    line = run.wait_for_event("dns_failed")
    assert "localhost: pthread_create: Resource temporarily unavailable" in line
    run.wait_for_line(event("active_node_changed", f"to=https://localhost:{vault.port}"))

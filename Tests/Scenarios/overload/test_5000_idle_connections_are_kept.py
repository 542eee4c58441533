"""5,000 idle connections, or 1,000 with TLS, take little memory, and all are still served.

An idle TLS connection keeps no record buffers.
"""

import contextlib

import pytest

from harness.metrics import scrape, wait_for_count
from harness.openssl import VERSION
from harness.polling import wait_until
from harness.preload import preload

# A bare session of OpenSSL 3.5 has 7.2 KiB more than one of 3.0. Record buffers would add 21.
TLS_BYTES = (18 if VERSION == (3, 0) else 26) << 10

# In place of giving memory back, the main thread makes the file $TRIMMED. Another one does it after
# each load of the TLS files.
TRIMS = r"""
#define _GNU_SOURCE
#include <fcntl.h>
#include <stdlib.h>
#include <unistd.h>

int malloc_trim(size_t pad) {
    return gettid() == getpid() && close(creat(getenv("TRIMMED"), 0600)) == 0;
}
"""


@pytest.mark.parametrize(("tls", "count", "bytes_each"), [
    (False, 5000, 2 << 10), (True, 1000, TLS_BYTES)])
def test_idle(serving, dial, many_descriptors, memory_growth, tls, count, bytes_each):
    # Each worker keeps the buffers of its last sessions, and the kernel chooses who accepts.
    run = serving("--workers", "1", "--keep-alive-timeout", "600", tls=tls)
    with dial(run) as warm:
        warm.request("GET", "/", Connection="close")
    growth = memory_growth(run)
    idle = []
    for _ in range(count):
        idle.append(dial(run, seconds=60))
        assert idle[-1].request("GET", "/").status == 307
    metrics = wait_for_count(run, "connections_active", count + 1)
    assert metrics("connections_rejected_total") == 0
    growth.assert_below_if_measured(count * bytes_each + (2 << 20))
    for number, connection in enumerate(idle):
        response = connection.request("GET", f"/{number}")
        assert response["Location"].endswith(f"/{number}")
        connection.socket.close()
    wait_for_count(run, "connections_active", 1)


@pytest.mark.no_sanitizer("replaces a function of malloc")
def test_free_memory_is_given_back_while_they_grow(serving, dial, many_descriptors, tmp_path):
    """No connection closes. But one worker's free memory is of no use to another that grows."""
    trimmed = tmp_path / "trimmed"
    run = serving(
        "--keep-alive-timeout", "600",
        environment=preload(tmp_path, TRIMS) | {"TRIMMED": str(trimmed)})
    with contextlib.ExitStack() as stack:
        idle = []
        assert not trimmed.exists()

        def grow() -> bool:
            for _ in range(25 if len(idle) < 5000 else 0):
                idle.append(stack.enter_context(dial(run, seconds=60)))
                assert idle[-1].request("GET", "/").status == 307
            return trimmed.exists()

        wait_until("memory to be given back", grow, interval=0.05)
        assert scrape(run)("connections_active") > len(idle)

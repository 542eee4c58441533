"""Standard error is a file that may not grow any more (RLIMIT_FSIZE): clients are still answered.

Lines that are lost are counted, and later ones are whole.
"""

import resource

import pytest

from harness.metrics import scrape
from harness.polling import wait_until

LIMIT = 16384  # bytes, enough for the lines of the start


@pytest.mark.no_sanitizer("limits the size of the sanitizer's own files")
def test_it_goes_on(serving, dial):
    run = serving("--access-log", "on", tls=False, prefix=("prlimit", f"--fsize={LIMIT}:"))

    def is_full():
        with dial(run) as client:
            for _ in range(100):
                assert client.request("GET", "/v1/x").status == 307
        return scrape(run)("log_messages_dropped_total") > 0

    wait_until("lines to be dropped", is_full)
    assert run.log.stat().st_size == LIMIT
    unlimited = (resource.RLIM_INFINITY, resource.RLIM_INFINITY)
    resource.prlimit(run.pid, resource.RLIMIT_FSIZE, unlimited)
    assert run.stop() == 0
    assert run.lines[-1].endswith("event=stopped msg=stopped")
    assert all(line.count("ts=") <= 1 for line in run.lines)

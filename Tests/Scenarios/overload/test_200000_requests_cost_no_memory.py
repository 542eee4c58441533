"""200,000 requests by wrk over TLS keep-alive: every answer is a 307, and no memory is lost."""

import re
import subprocess

import pytest

from harness.metrics import scrape

pytestmark = pytest.mark.slow

REQUESTS = 200_000


def load(run, seconds):
    done = subprocess.run(
        ["wrk", "-t", "1", "-c", "16", "-d", f"{seconds}s", "--timeout", "60s",
         f"https://127.0.0.1:{run.port}/v1/x"],
        check=True, capture_output=True, text=True)
    assert "Socket errors" not in done.stdout, done.stdout
    # wrk reports every status here that is neither 2xx nor 3xx.
    assert "Non-2xx or 3xx responses" not in done.stdout, done.stdout
    return int(re.search(r"(\d+) requests in", done.stdout)[1])


def test_200000_requests(serving):
    # A second worker may get its first connections only after the start of the measurement.
    run = serving("--workers", "1")
    load(run, 1)  # The first connections allocate what is allocated only once.
    before = run.memory()["Anonymous"]
    counted = scrape(run)("http_requests_total", code="307")
    done = 0
    while done < REQUESTS:
        done += load(run, 2)
    assert run.memory()["Anonymous"] - before <= 2 << 20

    metrics = scrape(run)
    # wrk stops without reading its last answers.
    assert done <= metrics("http_requests_total", code="307") - counted <= done + 16 * 100
    assert set(metrics.nonzero("http_requests_total", "code")) <= {"307", "200"}

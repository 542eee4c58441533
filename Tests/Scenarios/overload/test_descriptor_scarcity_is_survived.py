"""With few descriptors, open connections are still served, and idle ones make room.

Nothing spins, and the redirector recovers by itself.
"""

import datetime
import errno
import resource
import subprocess
import time

import pytest

from harness import rights
from harness.http import Connection
from harness.metrics import scrape, wait_for_count
from harness.polling import wait_until
from harness.preload import preload

HALF = b"GET / HTTP/1.1\r\nHost: x\r\n"


def processor_seconds(run):
    """The CPU time of the process; /proc/PID/stat has it in hundredths of a second."""
    text = open(f"/proc/{run.pid}/stat").read()
    fields = text[text.rindex(")") + 2:].split()
    return (int(fields[11]) + int(fields[12])) / 100


def test_ulimit_64(serving, dial, transport):
    run = serving(
        "--head-timeout", "60", prefix=("prlimit", "--nofile=64:64"), tls=transport == "tls")
    first = dial(run, seconds=60)
    assert first.request("GET", "/").status == 307

    # More connections than there is room for, all of them in the middle of a head: only the first
    # one is idle.
    busy = [Connection(run.port, seconds=60) for _ in range(100)]
    if transport == "plain":
        for connection in busy:
            connection.send(HALF)
    wait_until("accepting to pause", lambda: scarce(run), seconds=60)
    if rights.COUNT_DESCRIPTORS.is_available:
        assert run.descriptors() <= 64
    before, began = processor_seconds(run), time.monotonic()
    time.sleep(1)  # Waits for no event: the process must do nothing meanwhile.
    share = (processor_seconds(run) - before) / (time.monotonic() - began)
    assert share < 0.3, "it spins"

    for connection in busy:
        connection.socket.close()
    with dial(run, seconds=60) as new:
        assert new.request("GET", "/").status == 307
    # Its worker may not have needed to evict it. The one that is left is the scrape's own.
    first.socket.close()
    wait_for_count(run, "connections_active", 1)
    if rights.COUNT_DESCRIPTORS.is_available:
        assert run.descriptors() < 40
    with dial(run, seconds=60) as new:
        assert new.request("GET", "/").status == 307
    assert run.stop(60) == 0


def scarce(run):
    """Whether no place is left; the admin listener has some of its own to report this."""
    return scrape(run)("accept_pauses_total") > 0


def test_a_limit_that_falls_while_it_runs(serving, dial, vault):
    # Each worker evicts its own connections, so only one worker closes them in order.
    run = serving("--head-timeout", "60", "--workers", "1", tls=False)
    run.wait_for_start()
    idle = [dial(run, seconds=60) for _ in range(4)]
    for connection in idle:
        assert connection.request("GET", "/").status == 307
    soft, hard = resource.prlimit(run.pid, resource.RLIMIT_NOFILE)
    resource.prlimit(run.pid, resource.RLIMIT_NOFILE, (run.descriptors(), hard))

    # Each new connection takes the place of an idle one.
    new = [dial(run, seconds=60) for _ in range(3)]
    for connection in new:
        assert connection.request("GET", "/").status == 307
    run.wait_for_event("accept_failed", seconds=60)
    assert [connection.read_to_end() for connection in idle[:3]] == 3 * [b""]

    resource.prlimit(run.pid, resource.RLIMIT_NOFILE, (soft, hard))
    late = dial(run, seconds=60)
    assert late.request("GET", "/").status == 307
    assert scrape(run)("accept_errors_total") > 0
    for connection in (*idle, *new, late):
        connection.socket.close()
    wait_for_count(run, "connections_active", 1)


FAILING_ACCEPT = r"""
#define _GNU_SOURCE
#include <errno.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

int accept4(int listener, void *address, void *length, int flags) {
    if (access(getenv("FAILS"), F_OK) != 0) return syscall(SYS_accept4, listener, address, length, flags);
    errno = atoi(getenv("ERRNO"));
    return -1;
}
"""


@pytest.mark.parametrize("code", [errno.ENFILE, errno.ENOMEM])
def test_a_shortage_of_the_whole_host_evicts_nobody(serving, dial, tmp_path, clock, code):
    environment = {**clock.environment, "FAILS": str(tmp_path / "fails"), "ERRNO": str(code)}
    (tmp_path / "accept").mkdir()
    environment["LD_PRELOAD"] += ":" + preload(tmp_path / "accept", FAILING_ACCEPT)["LD_PRELOAD"]
    run = serving("--workers", "1", tls=False, environment=environment)
    with dial(run) as idle:
        assert idle.request("GET", "/").status == 307
        clock.move(datetime.timedelta(seconds=2), datetime.timedelta(seconds=2))
        (tmp_path / "fails").touch()
        with dial(run) as new:
            run.wait_for_event("accept_failed")
            (tmp_path / "fails").unlink()
            assert new.request("GET", "/").status == 307
        assert idle.request("GET", "/").status == 307


WORDS = ("--bind", "127.0.0.1", "--workers", "4", "--vault-addr", "https://127.0.0.1:1")


@pytest.mark.parametrize("limit", [8, 20, 31])
def test_too_few_to_start_is_one_line_and_an_exit_code(binary, limit):
    done = subprocess.run(
        ["prlimit", f"--nofile={limit}:{limit}", binary, *WORDS, "-P", "0"],
        stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=60)
    assert done.returncode == 71
    [line] = done.stderr.splitlines()
    assert "RLIMIT_NOFILE" in line and "raise it to 32" in line


def test_just_enough_to_start_serves(redirector, dial):
    run = redirector(*WORDS, prefix=("prlimit", "--nofile=32:32"))
    for _ in range(20):
        with dial(run, seconds=60) as connection:
            assert connection.request("GET", "/").status == 503

"""A client that pipelines without a pause: other clients get their turns, and a stop ends it."""

import contextlib
import os
import pathlib
import signal

import pytest

from harness.floods import Asking, Flood, connect
from harness.metrics import scrape, wait_for_count
from harness.openssl import Session
from harness.polling import wait_until

READ = 16 << 10  # bytes, the most that one read takes
READS_IN_A_TURN = 32
ROUNDS, POURED = 6, 20_000
CLIENTS, REQUESTS = 50, 20


def requests(count: int, padding: int = 0) -> bytes:
    field = b"X-Padding: " + padding * b"x" + b"\r\n" if padding else b""
    return count * (b"GET /v1/flood HTTP/1.1\r\nHost: x\r\n" + field + b"\r\n")


class Pipelining:
    """A connection, with TLS or without, and `sealed`, which makes its bytes from requests."""

    def __init__(self, run, transport: str):
        self.connection = connect(run.port)
        self.sealed = lambda data: data
        if transport == "tls":
            session = Session("1.3")
            self.connection.sendall(session.handshake(self.connection))
            self.sealed = session.sealed


def states(run) -> set[str]:
    """The states of its threads: {"S"} if all of them wait, {"T"} if all are stopped."""
    tasks = pathlib.Path(f"/proc/{run.pid}/task").iterdir()
    return {(task / "stat").read_text().rpartition(")")[2].split()[0] for task in tasks}


def stop(run):
    wait_until("it to wait", lambda: states(run) == {"S"})
    run.signal(signal.SIGSTOP)
    wait_until("it to be stopped", lambda: states(run) == {"T"})


def pour(connection, data: bytes) -> memoryview:
    """Sends all that the kernel takes while the server reads nothing; returns the rest."""
    left = memoryview(data)
    with contextlib.suppress(BlockingIOError):
        while left:
            left = left[os.write(connection.fileno(), left):]
    assert left
    return left


def answered_before(run, path: str, start: int) -> int:
    """How many requests of the flood the log has from byte `start` on, before the one for
    `path`."""

    def lines_before() -> bytes:
        with run.log.open("rb") as log:
            log.seek(start)
            before, found, _ = log.read().partition(path.encode())
        return before if found else b""

    return wait_until("the line", lines_before).count(b"/v1/flood")


@pytest.mark.slow
@pytest.mark.ci
def test_a_turn_is_bounded(serving, dial, transport):
    """Another client waits for one turn at most, though megabytes came before its request."""
    run = serving("--workers", "1", "--access-log", "on", tls=transport == "tls")
    client = Pipelining(run, transport)
    request = requests(1, padding=900)
    largest = 0
    with dial(run) as other, Flood(client.connection, client.sealed(request)):
        wait_for_count(run, "http_requests_total", 1, code="307")
        # Several rounds, because the kernel's window grows each time that more is read at once.
        for number in range(ROUNDS):
            before = scrape(run)("http_requests_total", code="307")
            data = client.sealed(POURED * request)
            # No line waits to be written now, so there is room for all lines of some turns.
            stop(run)
            start = run.log.stat().st_size
            left = pour(client.connection, data)
            path = f"/v1/other/{number}"
            other.send(f"GET {path} HTTP/1.1\r\nHost: x\r\n\r\n".encode())
            run.signal(signal.SIGCONT)
            assert other.response().status == 307
            largest = max(largest, answered_before(run, path, start))
            client.connection.sendall(left)
            wait_for_count(run, "http_requests_total", before + POURED + 1, code="307")
    assert largest * len(request) <= READS_IN_A_TURN * READ


def test_others_are_answered_and_it_can_be_stopped(serving, certificates, transport):
    run = serving("--workers", "1", "--shutdown-timeout", "5", tls=transport == "tls")
    tls = certificates.client_context() if transport == "tls" else None
    client = Pipelining(run, transport)
    more = lambda: client.sealed(requests(1000))
    with Flood(client.connection, more(), more) as flood:
        wait_until("the flood", lambda: flood.received)
        clients = [Asking(run, tls, f"client-{number}", REQUESTS) for number in range(CLIENTS)]
        for each in clients:
            each.start()
        for each in clients:
            each.join(120)
            assert each.failure is None and each.answers == REQUESTS
        # The flood went on meanwhile.
        assert scrape(run)("http_requests_total", code="307") > 2 * CLIENTS * REQUESTS
        assert not flood.is_over
        run.signal(signal.SIGTERM)
        # The flood has not ended, and is cut.
        assert run.wait(60) in (0, 1)

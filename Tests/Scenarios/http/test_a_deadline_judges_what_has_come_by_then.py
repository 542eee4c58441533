"""A process that was stopped for longer than its deadlines answers all requests it received."""

import contextlib
import time

import pytest

from harness.late import Narrow, server_end, standing_still, wait_for_delivery
from harness.metrics import wait_for_count
from harness.polling import wait_until

# More than the events that a worker takes at once.
CLIENTS = 300
FIRST = b"GET /v1/first HTTP/1.1\r\nHost: x\r\n\r\n"


def prepare(connections, phase: str):
    """Brings all connections into that phase, as far as the client can."""
    for connection in connections:
        if phase == "begun":
            connection.send(b"GET /v1/")
        if phase == "idle":
            connection.send(FIRST)
    if phase == "idle":
        for connection in connections:
            assert connection.response().status == 307


def rest(phase: str, number: int) -> bytes:
    return b"%s%d HTTP/1.1\r\nHost: x\r\n\r\n" % (b"" if phase == "begun" else b"GET /v1/", number)


@contextlib.contextmanager
def arrived(serving, dial, transport: str, phase: str):
    """A run, all clients in that phase, and the seconds of the run's deadlines.

    The deadlines are longer on a machine on which the clients take longer to connect.
    """
    for seconds in (10, 20, 40):
        run = serving(
            "--head-timeout", seconds, "--keep-alive-timeout", seconds, "--workers", "1",
            tls=transport == "tls")
        with contextlib.ExitStack() as stack:
            began = time.monotonic()
            connections = [stack.enter_context(dial(run, seconds=60)) for _ in range(CLIENTS)]
            prepare(connections, phase)
            if time.monotonic() - began < seconds / 2:
                yield run, connections, seconds
                return
        run.kill()
    raise AssertionError("its clients take too long to come")


@pytest.mark.parametrize("phase", ["due", "begun", "idle"])
def test_requests_that_arrived_meanwhile(serving, dial, transport, phase, many_descriptors):
    with arrived(serving, dial, transport, phase) as (run, connections, seconds):
        wait_for_count(run, "connections_active", CLIENTS + 1)
        with standing_still(run):
            for number, connection in enumerate(connections):
                connection.send(rest(phase, number))
            wait_for_delivery(run, connections[-1].socket)
            # The test is about deadlines, and a stopped process reports no event when they pass:
            # the test must sleep.
            time.sleep(seconds + 0.5)
        for number, connection in enumerate(connections):
            response = connection.response()
            assert (response.status, response["Location"].rpartition("/")[2]) == (307, str(number))
    metrics = wait_for_count(run, "connections_active", 1)
    assert metrics("http_requests_total", code="408") == 0
    # An answered connection may be closed for being idle since: reading 300 answers can take long.
    assert metrics.closed("head_timeout") == 0


def test_more_records_than_a_turn_reads(serving, dial):
    run = serving("--workers", "1", "--head-timeout", "5", "--body-timeout", "5")
    count, size = 40, 500
    with dial(run) as head, dial(run) as body:
        head.send(b"GET /v1/head HTTP/1.1\r\n")
        body.send(b"PUT /v1/x HTTP/1.1\r\nHost: x\r\nContent-Length: %d\r\n\r\n" % (count * size))
        assert body.response().status == 307
        with standing_still(run):
            for number in range(count):
                head.send(b"X-%d: y\r\n" % number)
                body.send(size * b"x")
            head.send(b"Host: x\r\n\r\n")
            body.send(b"GET /v1/next HTTP/1.1\r\nHost: x\r\n\r\n")
            wait_for_delivery(run, head.socket)
            wait_for_delivery(run, body.socket)
            # As above.
            time.sleep(5.5)
        assert head.response().status == 307
        assert body.response()["Location"].endswith("/v1/next")


def test_answers_that_clients_have_made_room_for(serving, many_descriptors):
    run = serving("--workers", "1", "--write-timeout", "3", tls=False)
    count = 1500
    clients = [Narrow(run, receive_buffer=8192) for _ in range(10)]
    for client in clients:
        client.send(count * FIRST)
    wait_until("answers to wait", lambda: all(server_end(run, c.socket).unsent for c in clients))
    with standing_still(run):
        end = time.monotonic() + 3.5
        # As above. The clients read all the time.
        while time.monotonic() < end:
            for client in clients:
                client.socket.setblocking(False)
                with contextlib.suppress(BlockingIOError):
                    client.leftover += client.socket.recv(1 << 20)
            time.sleep(0.01)
    for client in clients:
        client.socket.setblocking(True)
        assert [client.response().status for _ in range(count)] == count * [307]

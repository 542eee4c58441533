"""Restarts under load while the service manager holds the socket: no client notices one.

Clients that connect while no process runs wait in the socket, and the next process serves them.
"""

import signal
import socket
import struct
import threading
import time

import pytest

from harness.handing import Handed, listening
from harness.http import Connection, ProtocolError
from harness.polling import wait_until

CLIENTS = 6
RESTARTS = 6
REQUEST = b"GET /v1/x HTTP/1.1\r\nHost: x\r\n\r\n"


class Client(threading.Thread):
    """Fetches one redirect after the other, each over a new connection, until `over` is set."""

    # A drain gives a connection one second to begin. On a busy machine, this thread may not run for
    # so long.
    LATE = 0.5

    def __init__(self, port: int, tls, over: threading.Event):
        super().__init__(daemon=True)
        self.port, self.tls, self.over = port, tls, over
        self.answers = 0
        self.failures: list[str] = []

    def run(self):
        while not self.over.is_set():
            connected = sent = 0.0
            try:
                with Connection(self.port, tls=self.tls) as connection:
                    connected = time.monotonic()
                    connection.send(REQUEST)
                    sent = time.monotonic()
                    status = connection.response().status
            except (OSError, ProtocolError) as error:
                if sent - connected < self.LATE:
                    self.failures.append(repr(error))
                continue
            if status != 307:
                self.failures.append(f"status {status}")
            self.answers += 1


@pytest.fixture
def start(redirector, certificates, vault, transport):
    """Starts a run with the sockets; it holds requests until it knows that `vault` is active."""

    def start(handed: Handed, *arguments: object):
        # A drain would cut what a busy machine has not done in time.
        words = ["--head-timeout", "600", "--shutdown-timeout", "600"]
        words += ["--hold", "60", "--vault-addr", vault.origin, "--vault-cacert", certificates.ca]
        if transport == "tls":
            words += ["-c", certificates.chain, "-k", certificates.key]
        return redirector(*words, *arguments, **handed.options)

    return start


def test_under_load(start, certificates, transport):
    tls = certificates.client_context() if transport == "tls" else None
    over = threading.Event()
    with Handed(("https" if tls else "http", listening())) as handed:
        port = handed.sockets[0].getsockname()[1]
        clients = [Client(port, tls, over) for _ in range(CLIENTS)]
        for client in clients:
            client.start()
        answers = lambda: sum(client.answers for client in clients)
        for round_ in range(RESTARTS):
            run = start(handed, "--workers", 1 + round_ % 3)
            enough = answers() + 50
            wait_until("some answers", lambda: answers() > enough)
            assert run.stop() == 0
        # The last ones wait for a process, too.
        run = start(handed)
        over.set()
        for client in clients:
            client.join(60)
            assert not client.is_alive() and client.failures == []


def connections_waiting(listener: socket.socket) -> int:
    """How many connections no process has accepted yet: `tcpi_unacked` of tcp(7)'s TCP_INFO."""
    return struct.unpack_from(
        "=I", listener.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, 28), 24)[0]


@pytest.mark.parametrize("end", [signal.SIGTERM, signal.SIGKILL])
def test_who_connects_in_between_waits_for_the_next_one(start, certificates, transport, end):
    tls = certificates.client_context() if transport == "tls" else None
    over = threading.Event()
    with Handed(("https" if tls else "http", listening())) as handed:
        port = handed.sockets[0].getsockname()[1]
        clients = [Client(port, tls, over) for _ in range(20)]
        # After SIGTERM, the process accepts clients for a moment, which is longer here.
        run = start(handed, "--drain-delay", "1")
        with Connection(port, tls=tls) as slow:
            # With an answer, this connection waits no more.
            slow.send(REQUEST)
            assert slow.response().status == 307
            slow.send(REQUEST[:-2])
            run.signal(end)
            if end == signal.SIGTERM:
                run.wait_for_event("stopping")
                for client in clients[:10]:
                    client.start()
                # The process goes on until it has answered this request.
                wait_until("some to wait", lambda: connections_waiting(handed.sockets[0]) == 10)
                slow.send(REQUEST[-2:])
                assert slow.response().status == 307
        assert run.wait() == (0 if end == signal.SIGTERM else -end)
        for client in clients:
            if not client.is_alive():
                client.start()
        wait_until("all to wait", lambda: connections_waiting(handed.sockets[0]) == len(clients))
        start(handed)
        over.set()
        for client in clients:
            client.join(60)
            assert not client.is_alive() and client.failures == [] and client.answers > 0

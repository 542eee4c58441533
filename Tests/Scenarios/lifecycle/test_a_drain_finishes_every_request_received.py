"""SIGTERM under load: each request received by then gets its whole answer.

A request counts as received when its head has arrived. The exit code is 0.
"""

import signal
import threading

import pytest

from harness.http import Connection, ConnectionEnded, ProtocolError
from harness.polling import wait_until

CLIENTS = 8
REQUEST = b"GET /v1/received HTTP/1.1\r\nHost: x\r\n\r\n"


class Client(threading.Thread):
    """Sends one request after the other, until the server closes the connection."""

    def __init__(self, run, tls, keeps_alive):
        super().__init__(daemon=True)
        self.run_, self.tls, self.keeps_alive = run, tls, keeps_alive
        self.answers = 0
        self.failure = None
        self.stopping = threading.Event()

    def run(self):
        connection = None
        while True:
            try:
                connection = connection or Connection(self.run_.port, tls=self.tls)
            except OSError:
                # The server no longer listens, or the kernel reset a connection that was never
                # accepted.
                if not self.stopping.is_set():
                    self.failure = "refused before the signal"
                return
            fields = {} if self.keeps_alive else {"Connection": "close"}
            try:
                response = connection.request("GET", "/v1/x", **fields)
            except ConnectionEnded as error:
                # The client gets a whole answer or none. Before the signal, none is a failure.
                if error.received or not self.stopping.is_set():
                    self.failure = f"cut off: {error}"
                return
            except (OSError, ProtocolError) as error:
                if not self.stopping.is_set():
                    self.failure = f"{error!r}"
                return
            if response.status != 307:
                self.failure = f"status {response.status}"
                return
            self.answers += 1
            if "Connection" in response and response["Connection"] == "close":
                connection.socket.close()
                connection = None


@pytest.mark.parametrize("workers", [1, 3])
def test_under_load(serving, certificates, transport, workers):
    tls = certificates.client_context() if transport == "tls" else None
    run = serving("--workers", workers, tls=bool(tls))
    clients = [Client(run, tls, keeps_alive=index % 2 == 0) for index in range(CLIENTS)]
    for client in clients:
        client.start()
    # These clients send whole requests and read the answers later: the server has received the
    # requests for sure.
    waiting = [Connection(run.port, tls=tls, seconds=60) for _ in range(4)]
    for connection in waiting:
        connection.request("GET", "/first")
    wait_until("some answers", lambda: sum(client.answers for client in clients) > 100)
    for connection in waiting:
        connection.send(3 * REQUEST)
    # The kernel has accepted these connections, but the server perhaps has not.
    fresh = [Connection(run.port, seconds=60) for _ in range(0 if tls else 4)]
    for connection in fresh:
        connection.send(3 * REQUEST)
    waiting += fresh
    for client in clients:
        client.stopping.set()
    run.signal(signal.SIGTERM)
    for connection in waiting:
        for _ in range(3):
            assert connection.response().status == 307
        assert connection.read_to_end() == b""
        connection.socket.close()
    assert run.wait(60) == 0
    for client in clients:
        client.join(60)
        assert client.failure is None


@pytest.mark.parametrize("workers", [1, 2])
def test_received_while_nobody_could_look(serving, certificates, transport, workers):
    tls = certificates.client_context() if transport == "tls" else None
    run = serving("--workers", workers, tls=bool(tls))
    known = [Connection(run.port, tls=tls, seconds=60) for _ in range(10)]
    for connection in known:
        connection.request("GET", "/first")

    # The stopped process receives everything before the signal, and sees all of it at once when it
    # continues.
    run.signal(signal.SIGSTOP)
    fresh = [Connection(run.port, seconds=60) for _ in range(0 if tls else 10)]
    body = b"PUT /v1/received HTTP/1.1\r\nHost: x\r\nContent-Length: 3\r\n\r\nabc"
    for connection in known + fresh:
        connection.send(REQUEST + body + 3 * REQUEST)
    run.signal(signal.SIGTERM)
    run.signal(signal.SIGCONT)

    for connection in known + fresh:
        answers = [connection.response() for _ in range(5)]
        assert [answer.status for answer in answers] == [307] * 5
        assert connection.read_to_end() == b""
        connection.socket.close()
    assert run.wait(60) == 0

"""SIGTERM under load: each request received by then gets its whole answer.

A request counts as received when its head has arrived. The exit code is 0.
"""

import signal

import pytest

from harness.http import Connection
from harness.load import Client
from harness.polling import wait_until

CLIENTS = 8
REQUEST = b"GET /v1/received HTTP/1.1\r\nHost: x\r\n\r\n"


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

"""When clients are gone, none of the tokens that they sent is left in the process's memory."""

import re

import pytest

from harness.floods import reset
from harness.http import Connection
from harness.memory import writable_memory
from harness.metrics import wait_for_count
from harness.polling import wait_until
from harness.records import RecordClient
from harness.tls import versioned

pytestmark = pytest.mark.no_sanitizer("scans the address space")

CLIENTS = 10
TOKEN = re.compile(rb"hvs\.TOKEN\d{6}secret")


def token(number: int) -> bytes:
    return b"hvs.TOKEN%06dsecret" % number


def request(number: int, method: bytes = b"GET", more: bytes = b"", body: bytes = b"") -> bytes:
    head = b"%s /v1/x HTTP/1.1\r\nHost: x\r\nX-Vault-Token: %s\r\n" % (method, token(number))
    return head + more + b"\r\n" + body


def put(number: int, bytes: int) -> bytes:
    body = (token(number) * (bytes // len(token(0)) + 1))[:bytes]
    return request(number, b"PUT", b"Content-Length: %d\r\n" % bytes, body)


# What a client sends, and how many answers it gets.
SENT = {
    "a request": (request, 1),
    "a request and the wish to close": (lambda n: request(n, more=b"Connection: close\r\n"), 1),
    "150 requests": (lambda n: 150 * request(n), 150),
    "a large head": (lambda n: request(n, more=b"X-A: " + 1000 * token(n) + b"\r\n"), 1),
    "a small body": (lambda n: put(n, 100), 1),
    "a large body": (lambda n: put(n, 40_000), 1),
    "a body too large": (lambda n: put(n, 200_000), 1),
    "a refused request": (lambda n: request(n, more=b"Bad Name: y\r\n"), 1),
    "half a head": (lambda n: request(n)[:-2], 0),
    "a request and half a head": (lambda n: request(n) + request(n)[:-2], 1),
    "half a body": (lambda n: put(n, 10_000)[:-5000], 1),
}


def tokens_in_memory(run) -> set[bytes]:
    return set(TOKEN.findall(writable_memory(run)))


@pytest.fixture(params=["1.2", "1.3", "plain"])
def client_tls(request, certificates):
    if request.param == "plain":
        return None
    return versioned(certificates.client_context(), request.param)


def test_the_scan_finds_the_token_of_an_unfinished_request(serving, client_tls):
    run = serving(tls=bool(client_tls))
    with Connection(run.port, tls=client_tls) as connection:
        connection.send(request(0)[:-2])
        wait_until("the token to be found", lambda: tokens_in_memory(run))


@pytest.mark.parametrize("end", ["close", "reset"])
def test_tokens(serving, client_tls, end):
    run = serving("--max-body", "100000", tls=bool(client_tls))
    for count, (what, (make, answers)) in enumerate(SENT.items(), 1):
        connections = [Connection(run.port, tls=client_tls) for _ in range(CLIENTS)]
        for number, connection in enumerate(connections):
            connection.send(make(number))
        for connection in connections:
            for _ in range(answers):
                connection.response()
        for connection in connections:
            if end == "reset":
                reset(connection.socket)
            connection.socket.close()
        # A client that gets no answer may still wait to be accepted.
        wait_for_count(run, "connections_accepted_total", count * CLIENTS, listener="public")
        wait_for_count(run, "connections_active", 1)
        # The last connection is counted as closed a moment before its memory is wiped.
        wait_until(f"no token of {what} to be left", lambda: not tokens_in_memory(run))


def test_tokens_in_a_record_that_was_changed_on_its_way(serving, certificates):
    """OpenSSL decrypts a record before it finds that out."""
    run = serving()
    clients = [RecordClient(run.port, certificates.client_context()) for _ in range(CLIENTS)]
    for number, client in enumerate(clients):
        record = client.seal(put(number, 5000))
        client.send_sealed(record[:-1] + bytes([record[-1] ^ 1]))
    wait_for_count(run, "connections_closed_total", CLIENTS, reason="tls_error")
    for client in clients:
        client.socket.close()
    wait_until("no token to be left", lambda: not tokens_in_memory(run))

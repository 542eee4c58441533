"""SIGTERM while clients keep connecting: the process takes only some of them, and ends."""

import socket

import pytest

from harness.background import repeating
from harness.floods import reset
from harness.metrics import scrape
from harness.polling import wait_until
from harness.preload import preload

# Far longer than a test waits, so that the timeout cannot be what ends the process.
NO_TIMEOUT = ("--shutdown-timeout", "3600")
REQUEST = b"GET /v1/x HTTP/1.1\r\nHost: x\r\n\r\n"
LAST_WORDS = (b"", REQUEST, REQUEST[:-2], b"\x16\x03\x01")

# Before each accept on the first listener that gets a client, another client connects to it. No
# flood from outside is sure to be faster than the program.
REFILL = r"""
#define _GNU_SOURCE
#include <dlfcn.h>
#include <netinet/in.h>
#include <unistd.h>

int accept4(int listener, struct sockaddr *peer, socklen_t *length, int flags) {
    static _Atomic int port;
    struct sockaddr_in address;
    socklen_t size = sizeof address;
    if (getsockname(listener, &address, &size) == 0 && (!port || port == address.sin_port)) {
        port = address.sin_port;
        int client = socket(AF_INET, SOCK_STREAM | SOCK_NONBLOCK, 0);
        connect(client, &address, size);
        close(client);
    }
    int (*next)(int, struct sockaddr *, socklen_t *, int) = dlsym(RTLD_NEXT, "accept4");
    return next(listener, peer, length, flags);
}
"""


def wait_for_flood(run):
    wait_until(
        "the flood", lambda: scrape(run)("connections_accepted_total", listener="public") > 500)


@pytest.mark.parametrize("workers", [1, 2])
def test_it_ends_though_the_backlog_is_never_empty(serving, dial, tmp_path, workers):
    run = serving(
        "--workers", workers, *NO_TIMEOUT, tls=False, environment=preload(tmp_path, REFILL))
    with dial(run) as first:
        assert first.request("GET", "/v1/x").status == 307
    wait_for_flood(run)
    assert run.stop() == 0


@pytest.mark.parametrize("workers", [1, 2])
def test_it_ends_though_clients_send_and_reset(serving, workers, transport):
    run = serving("--workers", workers, *NO_TIMEOUT, tls=transport == "tls")
    port = run.port

    def visit():
        for words in LAST_WORDS:
            connection = socket.socket()
            connection.settimeout(60)
            try:
                connection.connect(("127.0.0.1", port))
                connection.sendall(words)
            except ConnectionError:
                pass  # The port has closed.
            finally:
                reset(connection)

    with repeating(*4 * [visit]):
        wait_for_flood(run)
        assert run.stop() == 0

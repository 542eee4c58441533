"""Answers that a client does not take do not stay in the kernel when their connection is closed.

The kernel would keep them for minutes, up to 64 KiB for each closed connection.
"""

import pathlib
import socket

import pytest

from harness.floods import connect
from harness.metrics import scrape
from harness.polling import wait_until

REQUEST = b"GET /v1/x HTTP/1.1\r\nHost: x\r\n\r\n"
FIN_WAIT_1, LAST_ACK = "04", "09"


def waiting(run) -> int:
    """The number of closed connections for which the kernel still has something to send."""
    rows = pathlib.Path(f"/proc/{run.pid}/net/tcp").read_text().splitlines()[1:]
    fields = [row.split() for row in rows]
    return sum(
        field[1].endswith(f":{run.port:04X}") and field[3] in (FIN_WAIT_1, LAST_ACK)
        for field in fields)


# The kernel takes the answers to 100 requests from the server, but not those to 1000.
@pytest.mark.parametrize(("reason", "requests", "options"), [
    ("reclaimed", 100, ["--max-connections", "4"]),
    ("write_timeout", 1000, ["--write-timeout", "0.5"]),
    ("eof", 100, ["--linger-timeout", "1"]),
])
def test_they_are_discarded(serving, reason, requests, options):
    run = serving("--workers", "1", *options, tls=False)
    clients = []
    for _ in range(10):
        clients.append(connect(run.port, receive_buffer=2304))
        clients[-1].sendall(REQUEST * requests)
        if reason == "eof":
            clients[-1].shutdown(socket.SHUT_WR)
    wait_until("some of them to be closed", lambda: scrape(run).closed(reason) >= 4)
    wait_until("the kernel to discard their answers", lambda: waiting(run) == 0)


def test_no_more_are_kept_than_there_are_places(serving):
    run = serving("--workers", "1", "--max-connections", "4", tls=False)
    clients = []
    for _ in range(30):
        clients.append(connect(run.port, receive_buffer=2304))
        clients[-1].sendall(REQUEST * 100)
        clients[-1].shutdown(socket.SHUT_WR)
    wait_until("all to be accepted", lambda: (
        scrape(run)("connections_accepted_total", listener="public") == len(clients)))
    wait_until("all to be closed", lambda: scrape(run)("connections_active") == 1)
    assert scrape(run).closed("eof") >= 20
    assert waiting(run) <= 4

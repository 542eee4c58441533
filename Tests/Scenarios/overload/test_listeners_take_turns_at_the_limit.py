"""At --max-connections, clients of one address do not keep those of another one out."""

import contextlib
import select
import socket

from harness.metrics import scrape
from harness.polling import wait_until

REQUEST = b"GET /v1/x HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n"


def test_the_next_place_goes_to_the_other_listener(serving):
    run = serving(
        "--bind", "127.0.0.2", "--workers", "1", "--max-connections", "1", tls=False,
        listeners=3)
    first, second = [(each.address, each.port) for each in run.listeners if each.name == "public"]
    with contextlib.ExitStack() as stack:
        def connect(address, text):
            client = stack.enter_context(socket.create_connection(address, timeout=60))
            client.sendall(text)
            return client

        holder = connect(first, REQUEST[:1])
        wait_until("the place to be taken", lambda: scrape(run)(
            "connections_accepted_total", listener="public") == 1)
        # Each of these would keep the place for a second.
        slow = [connect(first, REQUEST[:1]) for _ in range(30)]
        other = connect(second, REQUEST)
        holder.close()
        assert other.recv(12) == b"HTTP/1.1 307"
        assert not select.select(slow[-1:], [], [], 0)[0]

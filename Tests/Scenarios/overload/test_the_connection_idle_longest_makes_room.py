"""At --max-connections, the connection that is idle longest makes room for a new one.

Its place in the worker's memory does not matter.
"""

import random
import ssl

import pytest

from harness.metrics import wait_for_count

COUNT = 24


@pytest.fixture
def open_one(dial):
    """Opens a connection, which is idle after its first answer."""

    def open_one(run):
        connection = dial(run, seconds=60)
        ask(connection)
        return connection

    return open_one


def ask(connection):
    assert connection.request("GET", "/v1/x").status == 307


def has_ended(connection) -> bool:
    """Whether the connection has ended cleanly; if not, nothing may have come on it."""
    connection.socket.setblocking(False)
    try:
        assert connection.socket.recv(1) == b""
        return True
    except (BlockingIOError, ssl.SSLWantReadError):
        connection.socket.settimeout(60)
        return False


def take_ended(order: list) -> int:
    """Removes the ended connections from `order`, and returns their number.

    All of them must be at the front.
    """
    ended = [has_ended(connection) for connection in order]
    count = sum(ended)
    assert all(ended[:count]), f"of the oldest first: {''.join('-+'[one] for one in ended)}"
    for connection in order[:count]:
        connection.socket.close()
    del order[:count]
    return count


def test_in_the_order_of_their_last_answers(serving, open_one, transport):
    run = serving("--max-connections", COUNT, "--workers", "1", tls=transport == "tls")
    order = [open_one(run) for _ in range(COUNT - 1)]  # One place is left for a scrape.
    chance = random.Random(0)
    # Some connections end, and new ones take their places.
    for _ in range(COUNT // 3):
        order.pop(chance.randrange(len(order))).socket.close()
    wait_for_count(run, "connections_active", len(order) + 1)
    while len(order) < COUNT - 1:
        order.append(open_one(run))
    # A connection that sends a request goes to the end of the order.
    for _ in range(5 * COUNT):
        order.append(order.pop(chance.randrange(len(order))))
        ask(order[-1])

    ended = 0
    for _ in range(2 * COUNT):
        new = open_one(run)
        ended += take_ended(order)
        order.append(new)
    assert ended >= COUNT


def test_one_goes_for_one_that_comes(serving, open_one, transport):
    run = serving("--max-connections", COUNT, "--workers", "1", tls=transport == "tls")
    order = [open_one(run) for _ in range(COUNT)]
    assert take_ended(order) == 0
    for _ in range(COUNT):
        new = open_one(run)
        assert take_ended(order) == 1
        order.append(new)

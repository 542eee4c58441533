"""A ClientHello with a share for X25519MLKEM768 is longer than a packet, and comes in parts."""

import pytest

from harness.http import Connection
from harness.metrics import wait_for_count
from harness.openssl import HAS_POST_QUANTUM, Session

pytestmark = pytest.mark.skipif(not HAS_POST_QUANTUM, reason="platform lacks OpenSSL 3.5")

# The other shares make the hello as long as a browser's.
GROUPS = "*X25519MLKEM768:*X25519:*P-384:*ffdhe2048"


@pytest.fixture
def run(serving):
    return serving("--workers", "1", "--handshake-timeout", "60")


@pytest.fixture
def other(run, dial):
    with dial(run) as connection:
        yield connection


def ask(run, other: Connection, session: Session, parts: list[bytes]):
    """Sends the parts of the session's hello, finishes the handshake, and expects a redirect."""
    with Connection(run.port) as connection:
        for part in parts:
            connection.send(part)
            # Each answer takes the only worker a turn, in which it also accepts, or sees the part.
            for _ in range(2):
                other.request("GET", "/v1/x")
        finished = session.handshake(connection.socket)
        connection.send(finished + session.sealed(b"GET /v1/x HTTP/1.1\r\nHost: x\r\n\r\n"))
        assert session.read(connection.socket).startswith(b"HTTP/1.1 307 "), len(parts[0])


def pieces(data: bytes, size: int) -> list[bytes]:
    return [data[at:at + size] for at in range(0, len(data), size)]


def test_in_two_parts(run, other):
    length = len(Session(groups=GROUPS).hello())
    assert length >= 1700
    for split in range(1, length):
        session = Session(groups=GROUPS)
        hello = session.hello()
        ask(run, other, session, [hello[:split], hello[split:]])
    wait_for_count(run, "tls_key_exchanges_total", length - 1, group="X25519MLKEM768")


@pytest.mark.parametrize("size", [1, 100, 536])
def test_in_many_parts(run, other, size):
    session = Session(groups=GROUPS)
    ask(run, other, session, pieces(session.hello(), size))
    wait_for_count(run, "tls_key_exchanges_total", 1, group="X25519MLKEM768")


def test_in_several_records(run, other):
    session = Session(groups=GROUPS)
    hello = session.hello()
    records = [hello[:3] + len(part).to_bytes(2, "big") + part for part in pieces(hello[5:], 512)]
    ask(run, other, session, records)
    wait_for_count(run, "tls_key_exchanges_total", 1, group="X25519MLKEM768")

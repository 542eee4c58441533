"""Handshakes that are begun and left open end at their deadline, while others succeed."""

import pytest

from harness.http import Connection
from harness.metrics import wait_for_count
from harness.tls import client_hello

COUNT = 200


@pytest.mark.parametrize("part", [0, 1, 5, 60, None], ids=lambda part: f"{part}-bytes")
def test_left_open(serving, dial, certificates, part):
    hello = client_hello(certificates.client_context())[:part]
    run = serving("--handshake-timeout", "4")
    half = [Connection(run.port, seconds=60) for _ in range(COUNT)]
    for connection in half:
        if hello:
            connection.send(hello)
    with dial(run) as other:
        assert other.request("GET", "/").status == 307
        wait_for_count(run, "connections_closed_total", COUNT, reason="handshake_timeout")
        assert other.request("GET", "/").status == 307
    for connection in half:
        connection.read_to_end()
        connection.socket.close()

"""A client that was asked for another ClientHello cannot send a longer one than at first."""

import contextlib
import socket

from harness.metrics import wait_for_count
from harness.tls import client_hello, fetch, versioned


def test_it_is_refused_before_its_end(serving, certificates):
    run = serving("--tls-groups", "P-521")  # No client sends a share for it at once.
    part = b"\x01" + (120_000).to_bytes(3, "big") + bytes(16_380)
    with socket.create_connection(("127.0.0.1", run.port), timeout=60) as connection:
        connection.sendall(client_hello(certificates.client_context()))
        assert connection.recv(4096)[11:15] == bytes.fromhex("cf21ad74")  # RFC 8446 §4.1.3
        with contextlib.suppress(ConnectionError):
            connection.sendall(4 * (b"\x16\x03\x03\x40\x00" + part))
        wait_for_count(run, "tls_handshake_failures_total", 1, reason="client_hello_too_large")


def test_a_short_resumption_is_no_request_for_another(serving, certificates):
    """Otherwise the client's request would count against the bound."""
    run, context = serving(), versioned(certificates.client_context(), "1.2")
    usual = client_hello(context, fetch(run, context)[1])
    body = usual[9:43] + b"\0" + usual[44 + usual[43]:]  # without a session ID: RFC 5077 §3.4
    message = b"\x01" + len(body).to_bytes(3, "big") + body
    with socket.create_connection(("127.0.0.1", run.port), timeout=60) as connection:
        connection.sendall(usual[:3] + len(message).to_bytes(2, "big") + message)
        assert 0 < len(connection.recv(4096)) <= 110
        wait_for_count(run, "tls_handshake_wait_seconds_count", 2)

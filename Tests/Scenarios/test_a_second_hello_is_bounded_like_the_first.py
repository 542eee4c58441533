"""A client that was asked for another ClientHello cannot send a longer one than at first."""

import contextlib
import socket
import ssl

from harness.metrics import wait_for_count


def test_it_is_refused_before_its_end(serving, certificates):
    run = serving("--tls-groups", "P-521")  # No client sends a share for it at once.
    first = ssl.MemoryBIO()
    client = certificates.client_context().wrap_bio(ssl.MemoryBIO(), first, False, "localhost")
    with contextlib.suppress(ssl.SSLWantReadError):
        client.do_handshake()
    part = b"\x01" + (120_000).to_bytes(3, "big") + bytes(16_380)
    with socket.create_connection(("127.0.0.1", run.port), timeout=60) as connection:
        connection.sendall(first.read())
        assert connection.recv(4096)[11:15] == bytes.fromhex("cf21ad74")  # RFC 8446 §4.1.3
        with contextlib.suppress(ConnectionError):
            connection.sendall(4 * (b"\x16\x03\x03\x40\x00" + part))
        wait_for_count(run, "tls_handshake_failures_total", 1, reason="client_hello_too_large")

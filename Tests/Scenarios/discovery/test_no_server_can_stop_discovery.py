"""Whatever the servers send that discovery asks, it ends, and the others are asked again.

OpenSSL and libcurl have loops that go on as long as bytes arrive, or as long as there is something
to decode. No timeout is checked in them.
"""

import contextlib
import json
import socket
import threading
import zlib

from harness.consul import entry
from harness.openssl import Session, TLSFailed
from harness.vault import StandInVault

HELLO_REQUESTS = 8000 * b"\x16\x03\x03\x00\x04\x00\x00\x00\x00"


@contextlib.contextmanager
def server(serve):
    """Calls `serve` with each connection, in a thread of its own; yields the port."""

    def handle(connection):
        with connection, contextlib.suppress(OSError, TLSFailed):
            serve(connection)

    def accept():
        with contextlib.suppress(OSError):
            while True:
                threading.Thread(target=handle, args=listener.accept()[:1], daemon=True).start()

    with socket.create_server(("127.0.0.1", 0)) as listener:
        threading.Thread(target=accept, daemon=True).start()
        yield listener.getsockname()[1]
        listener.shutdown(socket.SHUT_RDWR)


def test_a_handshake_without_end(redirector, certificates):
    is_read_or_refused = threading.Event()

    def flood(connection):
        try:
            while True:
                # More than the kernel's buffers hold, so the other side reads.
                for _ in range((32 << 20) // len(HELLO_REQUESTS)):
                    connection.sendall(HELLO_REQUESTS)
                is_read_or_refused.set()
        finally:
            is_read_or_refused.set()

    with server(flood) as port, StandInVault(certificates, status=429) as vault:
        run = redirector(
            "--bind", "127.0.0.1", "--vault-cacert", certificates.ca, "--vault-addr", vault.origin,
            "--vault-addr", f"https://127.0.0.1:{port}")
        assert is_read_or_refused.wait(60)
        vault.status = 200
        run.wait_for_event("active_node_changed")
        assert run.stop() == 0


def test_a_message_in_countless_records(redirector, certificates):
    """Each record has one byte of it. The records between them reset OpenSSL's own limits."""
    hello = b"\x03\x03" + bytes(32) + b"\x00\xc0\x2f\x00\x00\x05\xff\x01\x00\x01\x00"
    hello = b"\x02" + len(hello).to_bytes(3, "big") + hello
    size = 100 << 10
    certificate = b"\x16\x03\x03\x00\x04\x0b" + size.to_bytes(3, "big")
    part = (
        20 * b"\x16\x03\x03\x00\x00" + b"\x15\x03\x03\x00\x02\x01\x70"
        + b"\x16\x03\x03\x00\x01\x00")
    is_refused = threading.Event()

    def flood(connection):
        connection.recv(65536)
        try:
            connection.sendall(
                b"\x16\x03\x03" + len(hello).to_bytes(2, "big") + hello + certificate)
            for _ in range(size // 1024):
                connection.sendall(1024 * part)
        except OSError:
            is_refused.set()

    with server(flood) as port:
        redirector(
            "--bind", "127.0.0.1", "--vault-cacert", certificates.ca,
            "--vault-addr", f"https://127.0.0.1:{port}")
        assert is_refused.wait(60)


def test_key_updates_before_an_answer(redirector, certificates):
    """A node that sends hundreds of them is not listened to any longer."""

    def serve(connection):
        session = Session("1.3", certificates=certificates)
        connection.sendall(session.handshake(connection))
        session.read(connection)
        body = b'{"initialized":true,"sealed":false,"standby":false}'
        head = f"HTTP/1.1 200 OK\r\nContent-Length: {len(body)}\r\n\r\n".encode()
        connection.sendall(session.key_updates(200, requested=False) + session.sealed(head + body))
        session.read(connection)

    with server(serve) as port:
        run = redirector(
            "--bind", "127.0.0.1", "--vault-cacert", certificates.ca,
            "--vault-addr", f"https://127.0.0.1:{port}")
        answer = run.wait_for_line(
            lambda line: "event=discovery_failed" in line or "event=active_node_changed" in line)
        assert "event=discovery_failed" in answer


def layers() -> bytes:
    """A few KB in three layers of gzip: the first two hold 50 GB, and the third one nothing."""
    start = b"\x1f\x8b\x08\x00\x00\x00\x00\x00\x00\x03"

    def deflated(data: bytes) -> bytes:
        layer = zlib.compressobj(9, zlib.DEFLATED, -15)
        return layer.compress(data) + layer.flush(zlib.Z_FULL_FLUSH)

    empty_blocks = 200_000 * b"\x00\x00\x00\xff\xff"
    return start + deflated(start + deflated(start)) + 100 * deflated(
        32 * deflated(16 * empty_blocks))


def test_an_answer_that_takes_hours_to_decode(redirector):
    body = layers()
    bad = b"Transfer-Encoding: gzip, gzip, gzip, chunked\r\n\r\n%x\r\n%s\r\n0\r\n\r\n" % (
        len(body), body)
    catalogue = json.dumps([entry("vault-a")]).encode()
    good = b"X-Consul-Index: 2\r\nContent-Length: %d\r\n\r\n%s" % (len(catalogue), catalogue)
    answers = iter([bad])

    def serve(connection):
        requests = connection.makefile("rb")
        while requests.readline():
            while requests.readline().strip():
                pass
            connection.sendall(b"HTTP/1.1 200 OK\r\n" + next(answers, good))

    with server(serve) as port:
        run = redirector("--bind", "127.0.0.1", f"127.0.0.1:{port}")
        run.wait_for_event("active_node_changed")
        assert run.stop() == 0

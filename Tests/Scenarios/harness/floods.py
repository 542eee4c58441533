"""Clients that ask too much, and ordinary clients beside them."""

import contextlib
import socket
import ssl
import struct
import subprocess
import threading
from collections.abc import Callable

from .http import Connection, ProtocolError
from .metrics import scrape, wait_for_count
from .openssl import RECORD_OVERHEAD, Session
from .redirector import Redirector

_TIMESTAMPS = 12  # bytes of TCP's options in a segment on loopback


def connect(
    port: int, receive_buffer: int = 0, segment: int = 0, seconds: float = 60
) -> socket.socket:
    """A connected socket, with a small receive buffer or segment size where one is given, in bytes.

    Its congestion control is Reno, which never paces what it sends.
    """
    connection = socket.socket()
    connection.settimeout(seconds)
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_CONGESTION, b"reno")
    if receive_buffer:
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, receive_buffer)
    if segment:
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG, segment)
    connection.connect(("127.0.0.1", port))
    return connection


def reset(connection: socket.socket):
    """Closes with a RST."""
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    connection.close()


def assert_silent(connection: Connection):
    """Asserts that no data has arrived. Session tickets do not count."""
    seconds = connection.socket.gettimeout()
    connection.socket.setblocking(False)
    try:
        received = connection.socket.recv(65536)
    except (BlockingIOError, ssl.SSLWantReadError):
        received = None
    connection.socket.settimeout(seconds)
    assert received is None and connection.leftover == b"", f"received {received!r}"


@contextlib.contextmanager
def outlived_by(run: Redirector):
    """If a connection fails in this block because the process has ended, reports its exit code."""
    try:
        yield
    except (OSError, ProtocolError) as error:
        with contextlib.suppress(subprocess.TimeoutExpired):
            raise AssertionError(f"the process exited {run.wait(10)}") from error
        raise


class Flood:
    """Sends `data` without a pause, then what `more` returns until it is empty; drops answers."""

    def __init__(
        self, connection: socket.socket, data: bytes, more: Callable[[], bytes] = bytes,
        piece: int = 1 << 16,
    ):
        self.connection = connection
        self.received = self.sent = 0
        self._data, self._more, self._piece = data, more, piece
        self._threads = [
            threading.Thread(target=run, daemon=True) for run in (self._send, self._drain)]

    def __enter__(self) -> "Flood":
        for thread in self._threads:
            thread.start()
        return self

    def __exit__(self, *_):
        try:
            self.connection.shutdown(socket.SHUT_RDWR)
        except OSError:
            pass  # It is closed already.
        for thread in self._threads:
            thread.join(60)
        self.connection.close()

    @property
    def is_over(self) -> bool:
        """Whether all data is sent, or the other side has closed."""
        return not self._threads[0].is_alive()

    def wait(self, seconds: float = 120):
        """Waits until the flood is over."""
        self._threads[0].join(seconds)
        assert self.is_over

    def _send(self):
        data = memoryview(self._data)
        try:
            while data:
                for start in range(0, len(data), self._piece):
                    piece = data[start:start + self._piece]
                    self.connection.sendall(piece)
                    self.sent += len(piece)
                data = memoryview(self._more())
        except OSError:
            pass

    def _drain(self):
        try:
            while data := self.connection.recv(1 << 20):
                self.received += len(data)
        except OSError:
            pass


class TLSFlood:
    """TLS messages without data, made in advance: records of 65 bytes, 20 of them in a segment.

    With read-ahead, a call of OpenSSL ends when its buffer of 16,709 bytes holds no part of a
    record. The buffer has room for 257 of these records and 4 bytes of a header. The segments also
    begin 4 bytes into a record, so that few calls end early.
    """

    RECORD = 65
    _SEGMENT = 20 * RECORD
    _EDGE = 4

    def __init__(self, port: int):
        self.connection = connect(port, segment=self._SEGMENT + _TIMESTAMPS)
        self.data = b""

    def flood(self) -> Flood:
        self.connection.sendall(self.data[:self._EDGE])
        return Flood(self.connection, self.data[self._EDGE:], piece=5 * self._SEGMENT)


class Updates(TLSFlood):
    """KeyUpdates. They are made before the client sends the last flight of its handshake."""

    def __init__(self, run: Redirector, count: int, requested: bool = True):
        super().__init__(run.port)
        session = Session("1.3", padding=self.RECORD - RECORD_OVERHEAD)
        last = session.handshake(self.connection)
        self.data = session.key_updates(count, requested)
        handshakes = scrape(run)("tls_handshakes_total")
        self.connection.sendall(last)
        wait_for_count(run, "tls_handshakes_total", handshakes + 1)


class Renegotiations(TLSFlood):
    """Requests of a TLS 1.2 client to renegotiate."""

    def __init__(self, run: Redirector, count: int):
        super().__init__(run.port)
        session = Session("1.2")
        self.connection.sendall(session.handshake(self.connection))
        self.data = session.renegotiations(count, self.RECORD)


class Asking(threading.Thread):
    """An ordinary client: sends request after request on one connection, checks each answer."""

    def __init__(self, run: Redirector, tls: ssl.SSLContext | None, name: str, times: int = 0):
        super().__init__(daemon=True, name=name)
        self.answers = 0
        self.failure: str | None = None
        self._times = times
        self._stopping = threading.Event()
        self._run, self._tls = run, tls

    def __enter__(self) -> "Asking":
        self.start()
        return self

    def __exit__(self, *_):
        self.stop()

    def stop(self):
        self._stopping.set()
        self.join(120)

    def run(self):
        try:
            with Connection(self._run.port, tls=self._tls, seconds=60) as connection:
                while not self._stopping.is_set() and not 0 < self._times <= self.answers:
                    target = f"/v1/{self.name}/{self.answers}"
                    response = connection.request("GET", target)
                    assert response.status == 307 and response["Location"].endswith(target)
                    self.answers += 1
        except Exception as error:  # Any exception means that the client was not served.
            self.failure = f"{type(error).__name__}: {error}"

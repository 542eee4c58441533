"""A client that sends its TLS records in parts of its own choice."""

import socket
import ssl

from .http import Connection


class RecordClient(Connection):
    """A `Connection` whose `seal` returns the bytes that go over the wire, instead of sending
    them."""

    def __init__(self, port: int, tls: ssl.SSLContext | None, seconds: float = 60):
        super().__init__(port, seconds=seconds)
        self.bare = self.socket
        if tls:
            self.socket = _MemorySocket(self.bare, tls)

    def seal(self, data: bytes) -> bytes:
        return self.socket.seal(data) if isinstance(self.socket, _MemorySocket) else data

    def send_sealed(self, part: bytes):
        self.bare.sendall(part)


class _MemorySocket:
    """What `Connection` needs of a socket, with TLS in memory."""

    def __init__(self, bare: socket.socket, tls: ssl.SSLContext):
        self._bare = bare
        self._incoming, self._outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        self._session = tls.wrap_bio(self._incoming, self._outgoing, server_hostname="localhost")
        self._repeat(self._session.do_handshake)

    def _repeat(self, operation, *arguments):
        while True:
            try:
                return operation(*arguments)
            except ssl.SSLWantReadError:
                self._flush()
                data = self._bare.recv(65536)
                if not data:
                    return b""
                self._incoming.write(data)
            finally:
                self._flush()

    def _flush(self):
        if self._outgoing.pending:
            self._bare.sendall(self._outgoing.read())

    def seal(self, data: bytes) -> bytes:
        self._session.write(data)
        return self._outgoing.read()

    def sendall(self, data: bytes):
        self._bare.sendall(self.seal(data))

    def recv(self, count: int) -> bytes:
        try:
            return self._repeat(self._session.read, count)
        except ssl.SSLZeroReturnError:
            return b""

    def close(self):
        self._bare.close()

"""Both ends of a connection through the passthrough port, as plain sockets."""

import contextlib
import select
import socket
import struct

from .consul import entry
from .ports import Port

TIMEOUT = 30
REQUEST, RESPONSE = b"request".ljust(100), b"response".ljust(200)
# The first byte of a TLS handshake record makes the relay treat a connection as TLS.
HELLO = b"\x16".ljust(500)


class TCPNode:
    """A fake Vault node that speaks no protocol: the test accepts its connections and uses them.

    Until `listen`, its port refuses connections.
    """

    def __init__(self, host: str = "127.0.0.1"):
        self.host = host
        self._stack = contextlib.ExitStack()
        self.port = self._stack.enter_context(contextlib.closing(Port(host))).number
        self.address = f"[{host}]:{self.port}" if ":" in host else f"{host}:{self.port}"

    def listen(self, backlog: int = 128):
        family = socket.AF_INET6 if ":" in self.host else socket.AF_INET
        self._listener = self._stack.enter_context(
            socket.create_server((self.host, self.port), family=family, backlog=backlog))
        self._listener.settimeout(TIMEOUT)

    def accept(self) -> socket.socket:
        connection = self._stack.enter_context(self._listener.accept()[0])
        connection.settimeout(TIMEOUT)
        return connection

    def accept_request(self) -> socket.socket:
        """Accepts a connection that begins with REQUEST, and reads that."""
        server = self.accept()
        assert receive(server, len(REQUEST)) == REQUEST
        return server

    def serve(self, client: socket.socket) -> socket.socket:
        """Responds to the request with which `client` began, and returns the node's end."""
        server = self.accept_request()
        transfer(server, client, RESPONSE)
        return server

    def accept_tls_request(self, client: socket.socket) -> socket.socket:
        """For a client that began with HELLO. As in TLS 1.3, a ticket follows its first request."""
        server = self.accept()
        assert receive(server, len(HELLO)) == HELLO
        transfer(server, client, b"certificate".ljust(1500))
        transfer(client, server, REQUEST)
        transfer(server, client, b"ticket".ljust(150))
        return server

    def is_untouched(self) -> bool:
        """Whether no connection waits to be accepted."""
        return is_silent(self._listener)

    def entry(self, tag: str = "active", name: str = "") -> dict:
        """Its registration in Consul."""
        return entry(name or f"vault-{self.port}", self.host, self.port, (tag, "initialized"))

    def close(self):
        self._stack.close()


def receive(connection: socket.socket, count: int) -> bytes:
    """`count` bytes, or fewer if the stream ends."""
    data = bytearray()
    while len(data) < count and (part := connection.recv(min(count - len(data), 1 << 20))):
        data += part
    return bytes(data)


def read_to_end(connection: socket.socket) -> bytes:
    return receive(connection, 1 << 40)


def transfer(sender: socket.socket, receiver: socket.socket, data: bytes):
    sender.sendall(data)
    assert receive(receiver, len(data)) == data


def exchange(client: socket.socket, server: socket.socket):
    """A request and its response, after which the node has spoken last."""
    transfer(client, server, REQUEST)
    transfer(server, client, RESPONSE)


def is_silent(connection: socket.socket) -> bool:
    """Whether neither data, an end nor a reset has arrived."""
    poller = select.poll()
    poller.register(connection, select.POLLIN)
    return not poller.poll(0)


def stays_open(connection: socket.socket) -> bool:
    """Whether nothing arrives for well over a second."""
    return not select.select([connection], [], [], 1.3)[0]


def is_dropped(connection: socket.socket) -> bool:
    """Waits for a close or a reset; false if data arrives instead."""
    try:
        return connection.recv(1) == b""
    except ConnectionResetError:
        return True


def reset(connection: socket.socket):
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    connection.close()

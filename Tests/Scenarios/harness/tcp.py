"""Both ends of a connection through the passthrough port, as plain sockets."""

import contextlib
import select
import socket
import struct

from .consul import entry
from .ports import Port

TIMEOUT = 30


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
    transfer(client, server, b"request")
    transfer(server, client, b"response")


def is_silent(connection: socket.socket) -> bool:
    """Whether neither data, an end nor a reset has arrived."""
    poller = select.poll()
    poller.register(connection, select.POLLIN)
    return not poller.poll(0)


def is_dropped(connection: socket.socket) -> bool:
    """Waits for a close or a reset; false if data arrives instead."""
    try:
        return connection.recv(1) == b""
    except ConnectionResetError:
        return True


def reset(connection: socket.socket):
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    connection.close()

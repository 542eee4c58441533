"""A client's connection pool that behaves as Apache HttpClient's does."""

import contextlib
import ssl
import time
from collections.abc import Callable

from .http import Connection, Response

# Apache's `validateAfterInactivity`.
UNCHECKED_SECONDS = 2


class KeptConnection:
    """Reuses one connection, without a check if it was used a moment ago. Repeats no request."""

    def __init__(self, connect: Callable[[], Connection]):
        self._connect = connect
        self._connection: Connection | None = None
        self._last_use = 0.0

    def __enter__(self) -> "KeptConnection":
        return self

    def __exit__(self, *_):
        self.close()

    def close(self):
        if self._connection:
            self._connection.socket.close()
        self._connection = None

    def request(self, *arguments, **fields) -> Response:
        """As `Connection.request`."""
        needs_check = time.monotonic() - self._last_use > UNCHECKED_SECONDS
        if self._connection and needs_check and is_stale(self._connection):
            self.close()
        self._connection = self._connection or self._connect()
        try:
            response = self._connection.request(*arguments, **fields)
        except BaseException:
            self.close()
            raise
        self._last_use = time.monotonic()
        if "Connection" in response and response["Connection"] == "close":
            self.close()
        return response


def is_stale(connection: Connection) -> bool:
    """Whether the server has closed or reset this idle connection."""
    timeout = connection.socket.gettimeout()
    connection.socket.setblocking(False)
    with contextlib.suppress(OSError):
        try:
            connection.socket.recv(1)
        except (BlockingIOError, ssl.SSLWantReadError):
            connection.socket.settimeout(timeout)
            return False
    return True

"""Clients that send one request after the other while a redirector restarts or stops."""

import ssl
import threading

from .http import Connection, ConnectionEnded, ProtocolError
from .polling import wait_until
from .redirector import Redirector
from .systemd import Systemd


class Client(threading.Thread):
    """Sends one request after the other, until the server closes the connection."""

    def __init__(
        self, run: Redirector | Systemd, tls: ssl.SSLContext | None, keeps_alive: bool
    ) -> None:
        super().__init__(daemon=True)
        self.run_, self.tls, self.keeps_alive = run, tls, keeps_alive
        self.answers = 0
        self.failure: str | None = None
        self.stopping = threading.Event()

    def run(self) -> None:
        connection = None
        while True:
            try:
                connection = connection or Connection(self.run_.port, tls=self.tls)
            except OSError:
                # The server no longer listens, or the kernel reset a connection that was never
                # accepted.
                if not self.stopping.is_set():
                    self.failure = "refused before the signal"
                return
            fields = {} if self.keeps_alive else {"Connection": "close"}
            try:
                response = connection.request("GET", "/v1/x", **fields)
            except ConnectionEnded as error:
                # The client gets a whole answer or none. Before the signal, none is a failure.
                if error.received or not self.stopping.is_set():
                    self.failure = f"cut off: {error}"
                return
            except (OSError, ProtocolError) as error:
                if not self.stopping.is_set():
                    self.failure = f"{error!r}"
                return
            if response.status != 307:
                self.failure = f"status {response.status}"
                return
            self.answers += 1
            if "Connection" in response and response["Connection"] == "close":
                connection.socket.close()
                connection = None


class UnitClients:
    """Clients that send one request after the other, until the unit has stopped."""

    def __init__(
        self, systemd: Systemd, tls: ssl.SSLContext, keep_alive: int = 4, count: int = 8
    ) -> None:
        self.clients = [
            Client(systemd, tls, keeps_alive=index < keep_alive) for index in range(count)]
        for client in self.clients:
            client.start()
        self.wait()

    def wait(self) -> None:
        """Waits until each client has three more answers."""
        before = [client.answers for client in self.clients]
        wait_until("more answers", lambda: all(
            client.answers >= count + 3
            for client, count in zip(self.clients, before, strict=True)))

    def stop(self, systemd: Systemd, *units: str) -> None:
        """Stops the unit, and others. Each request was answered until it listened no more."""
        for client in self.clients:
            client.stopping.set()
        systemd.systemctl("stop", *units)
        for client in self.clients:
            client.join(60)
            assert client.failure is None
        assert systemd.show("ActiveState", "Result", "ExecMainStatus") == [
            "inactive", "success", "0"]

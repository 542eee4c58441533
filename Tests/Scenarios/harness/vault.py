"""A stand-in for one Vault node on loopback: /v1/sys/health over TLS, with any status."""

import contextlib
import http.server
import itertools
import json
import pathlib
import socket
import socketserver
import ssl
import threading
import time

from .certs import Certificates
from .proxy import SIGNATURE


def health(status: int, cluster_id: str | None = None) -> dict:
    """What Vault answers to `/v1/sys/health` with this status."""
    is_standby = status in (429, 472, 473, 474, 501, 503)
    return {
        "initialized": status != 501, "sealed": status in (501, 503), "standby": is_standby,
        "performance_standby": status == 473, "version": "1.19.0",
        **({"cluster_id": cluster_id} if cluster_id and status not in (501, 503) else {}),
    }


def _leader(vault: "StandInVault") -> tuple[int, dict]:
    """The status and body of `/v1/sys/leader`."""
    if vault.status in (501, 503):
        return 503, {"errors": ["Vault is sealed"]}
    if not vault.has_ha:
        return 200, {"ha_enabled": False, "is_self": False, "leader_address": ""}
    is_self = vault.status == 200
    # Go's zero time, which Vault sends unless the node is active.
    since = is_self and vault.active_time or "0001-01-01T00:00:00Z"
    return 200, {
        "ha_enabled": True, "is_self": is_self, "active_time": since,
        "leader_address": vault.leader}


class StandInVault:
    """Answers as long as its `with` block runs.

    `status`, `body` and `active_time` may change at any time; `body` replaces what Vault says with
    the status. With `client_ca`, clients need a certificate of that CA. Without `keeps_alive`, a
    connection takes one request. While it `is_silent`, requests get no answer.

    Without `certificates` it speaks plain HTTP. `cluster_id` is reported unless it is sealed.
    `leader` is the address that /v1/sys/leader names; "" is what a redacting listener sends. Each
    response has the extra `headers`, and takes `delay` seconds. While `probe_gate` is cleared,
    requests for /v1/sys/ wait for it; `blocked_probes` counts them. Without `has_ha`, it is like a
    dev server. With a `routed_host`, it is behind an ingress that has no route for any other Host.

    With `accepts_proxy`, a connection may begin with a PROXY v2 header for IPv4. `proxy_sources` are
    the clients' addresses in those headers.

    With a `pool`, it is a round-robin load balancer: each connection is served by the next node,
    and ends when that node has left the pool.

    `hosts` and `names` are the Host fields and the SNI names received, `fields` the names of all
    fields in lower case. `connections`, `resumed` sessions, `requests` and `seal_status_requests`
    are counts. `answers` are the times (time.monotonic()) and statuses of the answers to
    /v1/sys/health, recorded just before each is sent.
    """

    def __init__(
        self, certificates: Certificates | None, status: int = 200,
        client_ca: pathlib.Path | None = None, keeps_alive: bool = True, host: str = "127.0.0.1",
        port: int = 0,
    ):
        self.status = status
        self.body: bytes | None = None
        self.keeps_alive = keeps_alive
        self.active_time: str | None = None
        self.requests = self.connections = self.resumed = 0
        self.is_silent = False
        self.cluster_id: str | None = None
        self.leader: str | None = None
        self.has_ha = True
        self.storage_type = "raft"
        self.seal_status_requests = 0
        self.accepts_proxy = False
        self.proxy_sources: list[str] = []
        self.routed_host: str | None = None
        self.pool: list[StandInVault] = []
        self._turns = itertools.count()
        self.headers: dict[str, str] = {}
        self.delay = 0.0
        self.probe_gate = threading.Event()
        self.probe_gate.set()
        self.blocked_probes = 0
        self.last_path: str | None = None  # Of the requests that have passed `probe_gate`.
        self.hosts: list[str] = []
        self.fields: set[str] = set()
        self.answers: list[tuple[float, int]] = []
        self.names: list[str | None] = []
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        if certificates:
            context.load_cert_chain(certificates.chain, certificates.key)
        context.sni_callback = lambda _, name, __: self.names.append(name)
        if client_ca:
            context.load_verify_locations(client_ca)
            context.verify_mode = ssl.CERT_REQUIRED
        self._server = _Server((host, port), _Handler)
        self._server.vault, self._server.context = self, certificates and context
        self.port = self._server.server_address[1]
        self.origin = f"{'https' if certificates else 'http'}://{host}:{self.port}"

    def use_tls(self, context: ssl.SSLContext) -> None:
        """New connections get this context from now on."""
        self._server.context = context

    def __enter__(self) -> "StandInVault":
        self._server.start()
        return self

    def __exit__(self, *_):
        self._server.stop()


class _Server(socketserver.ThreadingTCPServer):
    """Blocks in accept(2): `serve_forever` would notice a stop only at its next poll."""

    allow_reuse_address = daemon_threads = True
    request_queue_size = 64

    def start(self):
        self._is_stopping = False
        self._thread = threading.Thread(target=self._accept, daemon=True)
        self._thread.start()

    def stop(self):
        """Closes the listener, and leaves open connections alone. May be called again."""
        if not self._is_stopping:
            self._is_stopping = True
            self.socket.shutdown(socket.SHUT_RDWR)  # Interrupts the accept.
            self._thread.join()
            self.server_close()

    def _accept(self):
        while not self._is_stopping:
            with contextlib.suppress(OSError):
                self.process_request(*self.get_request())

    def finish_request(self, request, client_address):
        if self.vault.accepts_proxy and request.recv(1, socket.MSG_PEEK) == SIGNATURE[:1]:
            length = int.from_bytes(request.recv(16, socket.MSG_WAITALL)[14:])
            addresses = request.recv(length, socket.MSG_WAITALL)
            self.vault.proxy_sources.append(socket.inet_ntoa(addresses[:4]))
            # Go's response to plain HTTP tells the diagnosis that the header was accepted.
            if self.context and request.recv(1, socket.MSG_PEEK) == b"G":
                request.recv(4096)
                return request.sendall(b"HTTP/1.0 400 Bad Request\r\n\r\n")
        if not self.context:
            self.vault.connections += 1
            return super().finish_request(request, client_address)
        # In the connection's own thread, so that a failed handshake stops no other connection.
        with self.context.wrap_socket(request, server_side=True) as connection:
            self.vault.resumed += connection.session_reused
            self.vault.connections += 1
            super().finish_request(connection, client_address)

    def handle_error(self, request, client_address):
        pass  # Probers may disconnect at any time.


class _Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    wbufsize = -1  # One write for the whole answer.
    disable_nagle_algorithm = True

    def setup(self):
        super().setup()
        front = self.server.vault
        pool = front.pool or [front]
        self.vault = pool[next(front._turns) % len(pool)]

    def do_GET(self):
        front, vault = self.server.vault, self.vault
        if vault not in (front.pool or [front]):
            self.close_connection = True
            return
        for each in {front, vault}:
            each.requests += 1
        if vault.is_silent:
            return
        if self.path.startswith("/v1/sys/") and not vault.probe_gate.is_set():
            vault.blocked_probes += 1
            vault.probe_gate.wait()
        vault.last_path = self.path
        vault.hosts.append(self.headers["Host"])
        vault.fields |= {name.lower() for name in self.headers}
        status, body = 404, {}
        if vault.delay:
            time.sleep(vault.delay)
        if vault.routed_host and vault.routed_host != self.headers["Host"].split(":")[0]:
            body = b"default backend - 404"
        elif self.path.startswith("/v1/sys/health"):
            status = vault.status
            body = vault.body or health(status, vault.cluster_id)
            vault.answers.append((time.monotonic(), status))
        elif self.path == "/v1/sys/seal-status":
            vault.seal_status_requests += 1
            status, body = 200, {"type": "shamir", "storage_type": vault.storage_type}
        elif self.path == "/v1/sys/leader" and vault.leader is not None:
            status, body = _leader(vault)
        elif self.path == "/v1/sys/leader" and vault.active_time:
            status = 200
            body = {"ha_enabled": True, "is_self": True, "active_time": vault.active_time}
        text = body if isinstance(body, bytes) else json.dumps(body).encode()
        self.send_response(status)
        self.send_header("Content-Length", str(len(text)))
        for name, value in vault.headers.items():
            self.send_header(name, value)
        if not vault.keeps_alive:
            self.send_header("Connection", "close")  # The base class then closes it.
        self.end_headers()
        self.wfile.write(text)

    def log_message(self, *_):
        pass

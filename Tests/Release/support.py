"""Commands, files, and a name server that answers as Kubernetes does for a headless service."""

import contextlib
import os
import pathlib
import socket
import socketserver
import struct
import subprocess
import threading

SERVICE = "vault-internal.vault.svc.cluster.local"
NODES = {"127.0.1.31": f"vault-0.{SERVICE}", "127.0.1.32": f"vault-1.{SERVICE}"}
A = 1


def said(*command: object) -> str:
    return subprocess.check_output(list(map(str, command)), text=True).strip()


def one(directory: pathlib.Path, pattern: str) -> pathlib.Path:
    (path,) = directory.glob(pattern)
    return path


def encoded(name: str) -> bytes:
    return b"".join(bytes([len(label)]) + label.encode() for label in [*name.split("."), ""])


class Headless(socketserver.BaseRequestHandler):
    records = {
        (encoded(SERVICE), A): [socket.inet_aton(address) for address in NODES],
        **{(encoded(name), A): [socket.inet_aton(address)] for address, name in NODES.items()}}

    def handle(self):
        query, server = self.request
        end = query.index(0, 12) + 1
        (kind,) = struct.unpack_from("!H", query, end)
        found = self.records.get((query[12:end], kind), [])
        answer = query[:2] + struct.pack("!5H", 0x8180, 1, len(found), 0, 0) + query[12:end + 4]
        for data in found:
            answer += struct.pack("!3HIH", 0xC00C, kind, 1, 0, len(data)) + data
        server.sendto(answer, self.client_address)


@contextlib.contextmanager
def name_server():
    """Yields its address. resolv.conf cannot name a port, so the address is this process's own."""
    address = f"127.{os.getpid() >> 8 & 255}.{os.getpid() & 255}.55"
    with socketserver.UDPServer((address, 53), Headless) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield address
        finally:
            server.shutdown()

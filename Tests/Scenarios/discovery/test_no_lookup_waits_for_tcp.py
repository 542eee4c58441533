"""A name server's answer is cut off, and nothing answers over TCP: what has arrived is used."""

import contextlib
import os
import socket
import socketserver
import threading

import pytest

from harness import rights
from harness.certs import Certificates
from harness.consul import entry
from harness.hosts import NAME
from harness.log import event
from harness.vault import StandInVault

A = "127.0.1.21"


class CutOff(socketserver.BaseRequestHandler):
    """Answers each question about IPv4 with the address A, and says that there is more (TC)."""

    def handle(self):
        query, server = self.request
        end = query.index(0, 12) + 5
        found = query[end - 4:end - 2] == b"\0\1"
        record = b"\xc0\x0c\0\1\0\1\0\0\0\0\0\4" + socket.inet_aton(A) if found else b""
        counts = bytes([0, 1, 0, found, 0, 0, 0, 0])
        server.sendto(
            query[:2] + b"\x83\x80" + counts + query[12:end] + record, self.client_address)


@pytest.fixture
def name_server():
    """The address of a name server that accepts connections, but reads nothing from them."""
    address = f"127.{os.getpid() >> 8 & 255}.{os.getpid() & 255}.54"
    with contextlib.ExitStack() as stack:
        stack.enter_context(socket.create_server((address, 53), backlog=1024))
        server = stack.enter_context(socketserver.UDPServer((address, 53), CutOff))
        threading.Thread(target=server.serve_forever, daemon=True).start()
        stack.callback(server.shutdown)
        yield address


@rights.LOW_PORT.mark
@pytest.mark.parametrize("looked_up_by", ["this program", "libcurl"])
def test_the_node_is_found(redirector, consul, hosts, name_server, tmp_path, looked_up_by):
    certificates = Certificates.make(tmp_path / "named", NAME)
    hosts.ask(name_server)
    with StandInVault(certificates, host=A) as vault:
        consul.set([entry(NAME, port=vault.port)])
        source = ["-S", "--verify-target", consul.address]
        if looked_up_by == "this program":
            # Sixteen threads look names up, so the last name is not the first one of its thread.
            addresses = [f"https://n{number}.{NAME}:1" for number in range(39)]
            source = [
                word for address in [*addresses, f"https://{NAME}:{vault.port}"]
                for word in ("--vault-addr", address)]
        run = redirector(
            "--bind", "127.0.0.1", "--vault-cacert", certificates.ca, *source, prefix=hosts.prefix)
        run.wait_for_line(event("active_node_changed", f"to=https://{NAME}:{vault.port}"))

"""Each transport failure towards Consul or Vault is reported with its likely cause."""

import contextlib
import json
import os
import socket
import socketserver
import ssl
import struct
import subprocess
import threading

import pytest

from harness.authority import Authority
from harness.loader import prefix_with
from harness.openbao import Cluster

VERSIONS = [ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3]
CLIENT = "basicConstraints = CA:FALSE\nextendedKeyUsage = clientAuth\n"


@pytest.fixture(params=["own", pytest.param("libcurl-7", marks=pytest.mark.packaging)])
def loader(request, binary):
    return () if request.param == "own" else prefix_with(request.param, binary)


@pytest.fixture
def reason(binary, loader, certificates):
    """Why --print-target finds no target at a port, which it takes for Vault's or Consul's."""

    def run(port: int, peer: str = "VAULT", **variables) -> str:
        words = ["--vault-addr"] if peer == "VAULT" else []
        variables = {f"{peer}_{name}": str(value) for name, value in variables.items()}
        result = subprocess.run(
            [*loader, binary, "--print-target", "--json", *words, f"https://127.0.0.1:{port}"],
            env={**os.environ, f"{peer}_CACERT": str(certificates.ca), **variables},
            capture_output=True, text=True, check=False)
        assert result.returncode == 69, result
        return json.loads(result.stdout)["reason"]

    return run


@contextlib.contextmanager
def server(handle):
    """Calls `handle` with each connection and closes it; yields the port."""

    class Server(socketserver.TCPServer):
        def process_request(self, request, client_address):
            with request, contextlib.suppress(OSError):
                handle(request)

    with Server(("127.0.0.1", 0), socketserver.BaseRequestHandler) as listener:
        threading.Thread(target=listener.serve_forever, args=(0.02,), daemon=True).start()
        try:
            yield listener.server_address[1]
        finally:
            listener.shutdown()


def reset(connection: socket.socket):
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))


def context(certificates, version, mode) -> ssl.SSLContext:
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(certificates.chain, certificates.key)
    tls.load_verify_locations(certificates.ca)
    tls.maximum_version, tls.verify_mode = version, mode
    return tls


@contextlib.contextmanager
def openbao(directory, certificates, listener: str):
    """One uninitialised node, with more settings in its listener."""
    with Cluster(directory, certificates, size=1) as cluster:
        [node] = cluster.nodes
        node.configure("  tls_key_file", f"{listener}\n  tls_key_file")
        cluster.start_unprobed()
        yield node


@pytest.mark.parametrize("peer", ["VAULT", "CONSUL"])
def test_https_to_a_plain_port(reason, certificates, tmp_path, peer):
    with openbao(tmp_path, certificates, "tls_disable = true") as node:
        assert "does not speak TLS: use http://" in reason(node.port, peer)


def test_the_cluster_port(reason, certificates, tmp_path):
    with Cluster(tmp_path, certificates, size=1) as cluster:
        assert "cluster port" in reason(cluster.serve().cluster_port)


def test_a_node_without_a_certificate_for_the_name_is_not_sent_to_port_8200(reason):
    internal_error = b"\x15\x03\x03\x00\x02\x02\x50"  # the alert that Go sends in that case
    with server(lambda peer: (peer.recv(65536), peer.send(internal_error))) as port:
        text = reason(port)
    assert "no certificate for this name" in text and "(8200)" not in text


def test_a_node_that_denies_us_the_proxy_protocol(reason, certificates, tmp_path):
    settings = 'proxy_protocol_behavior = "deny_unauthorized"\n'
    settings += 'proxy_protocol_authorized_addrs = "127.0.0.9"'
    with openbao(tmp_path, certificates, settings) as node:
        text = reason(node.port)
    assert "closed by the peer" in text and "untrusted" not in text


@pytest.mark.parametrize("peer", ["VAULT", "CONSUL"])
@pytest.mark.parametrize("handle", [
    lambda connection: None, reset, lambda connection: connection.recv(65536),
    lambda connection: (connection.recv(65536), connection.send(b"\x16\x03\x03\x00\x50\x02")),
], ids=["close", "reset", "after the hello", "within a record"])
def test_a_peer_that_closes_before_its_certificate(reason, peer, handle):
    with server(handle) as port:
        text = reason(port, peer)
    assert "closed by the peer" in text and "untrusted" not in text


@pytest.mark.parametrize("version", ["tls12", "tls13"])
def test_a_node_that_requires_a_client_certificate(reason, certificates, tmp_path, version):
    settings = f'tls_require_and_verify_client_cert = true\ntls_max_version = "{version}"\n'
    settings += f'tls_client_ca_file = "{certificates.ca}"'
    pair = Authority(tmp_path / "other").issue("client", extensions=CLIENT)
    with openbao(tmp_path, certificates, settings) as node:
        for peer in ["VAULT", "CONSUL"] * 3:
            assert f"requires a client certificate: set {peer}_CLIENT" in reason(node.port, peer)
            text = reason(node.port, peer, CLIENT_CERT=pair.certificate, CLIENT_KEY=pair.key)
            assert f"rejected our client certificate: check {peer}_CLIENT_CERT" in text
        # A wrong name takes precedence. libcurl checks it after the handshake, which with TLS 1.2
        # has failed by then.
        if version == "tls13":
            assert "CLIENT_CERT" not in reason(node.port, TLS_SERVER_NAME="other.test")


@pytest.mark.parametrize("version", VERSIONS)
def test_a_rejection_whose_alert_is_lost(reason, certificates, version):
    tls = context(certificates, version, ssl.CERT_REQUIRED)

    def handle(connection):
        reset(connection)
        incoming, outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        session = tls.wrap_bio(incoming, outgoing, server_side=True)
        while data := connection.recv(65536):
            incoming.write(data)
            # The rejection raises another error, and its alert stays in `outgoing`.
            with contextlib.suppress(ssl.SSLWantReadError):
                session.do_handshake()
            connection.sendall(outgoing.read())

    with server(handle) as port:
        assert "VAULT_CLIENT_CERT" in reason(port)


@pytest.mark.parametrize("version", VERSIONS)
def test_a_reset_after_an_optional_certificate_is_no_rejection(reason, certificates, version):
    tls = context(certificates, version, ssl.CERT_OPTIONAL)

    def handle(connection):
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        reset(connection)
        with tls.wrap_socket(connection, server_side=True) as session:
            session.recv(65536)

    with server(handle) as port:
        assert " refusing: closed by the peer" in reason(port)

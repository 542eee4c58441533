"""Consul at https:// is believed, and gets the token, only if its certificate is trusted."""

import shutil
import ssl
import subprocess

import pytest

from harness.authority import Authority
from harness.consul import StandInConsul, entry


class SecureConsul(StandInConsul):
    """A stand-in that speaks TLS."""

    def __init__(self, certificates):
        super().__init__()
        self._context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        self._context.load_cert_chain(certificates.chain, certificates.key)

    def _serve(self, connection, number):
        try:
            connection = self._context.wrap_socket(connection, server_side=True)
        except OSError:
            return
        self._connections[number] = connection
        super()._serve(connection, number)


@pytest.fixture
def consul(certificates):
    with SecureConsul(certificates) as consul:
        consul.set([entry("vault-a")])
        yield consul


def test_of_the_named_authority(watch, consul, certificates):
    watching = watch(
        address=f"https://{consul.address}",
        environment={"CONSUL_CACERT": str(certificates.ca), "CONSUL_HTTP_TOKEN": "t0ken"})
    watching.follow("vault-a")
    assert consul.requests[0].fields["x-consul-token"] == "t0ken"


def test_of_no_known_authority(watch, consul):
    watching = watch(
        address=f"https://{consul.address}", environment={"CONSUL_HTTP_TOKEN": "t0ken"})
    watching.run.wait_for_event("discovery_failed")
    assert watching.origin() is None
    assert consul.requests == []


def test_a_file_of_authorities_replaces_their_directory(watch, consul, certificates, tmp_path):
    """As in the CLIs of Consul and Vault."""
    directory = tmp_path / "authorities"
    directory.mkdir()
    shutil.copy(certificates.ca, directory)
    subprocess.run(["openssl", "rehash", directory], check=True)
    environment = {"CONSUL_CAPATH": str(directory)}
    watch(address=f"https://{consul.address}", environment=environment).follow("vault-a")
    environment["CONSUL_CACERT"] = str(Authority(tmp_path / "other").certificate)
    watching = watch(address=f"https://{consul.address}", environment=environment)
    watching.run.wait_for_event("discovery_failed")
    assert watching.origin() is None


def test_its_connection_is_not_reused_for_a_node(watch, consul, certificates, tmp_path):
    """Without an index to block on, the connection is idle when the node is probed."""
    host, port = consul.address.rsplit(":", 1)
    consul.set([entry("vault-a", address=host, port=int(port))], X_Consul_Index=None)
    watching = watch(
        "-I", "--verify-target", address=f"https://{consul.address}", environment={
            "CONSUL_CACERT": str(certificates.ca),
            "VAULT_CACERT": str(Authority(tmp_path / "other").certificate)})
    assert "certificate" in watching.run.wait_for_event("node_unusable")
    assert {request.path for request in consul.requests} == {"/v1/health/service/vault"}

"""Certificates that would take OpenSSL seconds are refused, before it parses or verifies them.

One can define its own elliptic curve: with a chosen one, it takes OpenSSL a second. These tests use
the numbers of a standard curve. OpenSSL parses them fast, then refuses them too, but for another
reason.

Another can name its revocation lists relative to its issuer. OpenSSL then copies the issuer's name
for each of them.
"""

import ssl
import types

import pytest

from harness.authority import CLIENT, LEAF, P256, Authority
from harness.http import Connection
from harness.vault import StandInVault

RELATIVE = "crlDistributionPoints=" + ",".join(f"p{index}" for index in range(5))
RELATIVE += "".join(f"\n[p{index}]\nrelativename=name" for index in range(5)) + "\n[name]\nCN=x\n"

KINDS = pytest.mark.parametrize("key, extensions, reason", [
    ((*P256, "-pkeyopt", "ec_param_enc:explicit"), "", "unknown group"),
    (P256, RELATIVE, "invalid or inconsistent certificate extension"),
])


@pytest.fixture(scope="module")
def authority(tmp_path_factory) -> Authority:
    return Authority(tmp_path_factory.mktemp("authority") / "ca")


@KINDS
def test_of_a_client(serving, dial, authority, certificates, key, extensions, reason):
    run = serving(
        "-v", "-v", "--client-ca", authority.certificate, "--client-verify", "optional")
    pair = authority.issue("alice", key, extensions=CLIENT + extensions)
    context = certificates.client_context()
    context.load_cert_chain(pair.certificate, pair.key)
    with pytest.raises((ssl.SSLError, ConnectionError, AssertionError)):
        with Connection(run.port, tls=context) as connection:
            connection.request("GET", "/v1/x")
    assert reason in run.wait_for_event("tls_failed")
    with dial(run) as other:
        assert other.request("GET", "/v1/x").status == 307


@KINDS
def test_of_a_node(redirector, authority, key, extensions, reason):
    pair = authority.issue("localhost", key, extensions=LEAF + extensions)
    with StandInVault(types.SimpleNamespace(chain=pair.certificate, key=pair.key)) as vault:
        run = redirector(
            "--bind", "127.0.0.1", "--vault-addr", vault.origin, "--vault-cacert",
            authority.certificate)
        assert reason in run.wait_for_event("node_unusable")

"""With either root, every TLS library accepts the chain of a root rotation. ChainOrderTests has the
other orders of the file."""

import subprocess
import types

import pytest

from harness import libraries, real
from harness.authority import AUTHORITY, Authority, join
from harness.tls import client_context, fetch

# N is the new root, O the old one, X is N signed by O, Y the reverse, and I an intermediate of N.
FILES = [
    ("New root", "NXO"), ("Root", "NX"), ("Root", "NXO"), ("New root", "NX"), ("New root", "INXO"),
    ("Root", "INX"), ("New root", "NXOY")]


@pytest.fixture(params=FILES, ids="-".join)
def rotation(request, serving, tmp_path):
    new_name, letters = request.param
    old, new = Authority(tmp_path / "old", "Root"), Authority(tmp_path / "new", new_name)
    issuer = Authority(tmp_path / "intermediate", "Intermediate", new) if "I" in letters else new
    above = {
        "N": new, "O": old, "I": issuer,
        "X": old.issue(new_name, extensions=AUTHORITY, key=new.pair.key),
        "Y": new.issue("Root", extensions=AUTHORITY, key=old.pair.key)}
    leaf = issuer.issue()
    chain = join(
        tmp_path / "chain.pem", leaf.certificate, *(above[each].certificate for each in letters))
    flags = ["-c", chain, "-k", leaf.key]
    return types.SimpleNamespace(
        flags=flags, server=serving(*flags, tls=False), roots=[old.certificate, new.certificate])


def test_openssl_and_gnutls_accept_it_without_a_warning(binary, rotation):
    for root in rotation.roots:
        libraries.connect_with_curl(rotation.server.port, root)
        libraries.connect_with_gnutls(rotation.server.port, root)
        response, _, _ = fetch(rotation.server, client_context(root))
        assert response.status == 307
    report = subprocess.check_output(
        [binary, "--check-config", "-S", "127.0.0.1:8500", *rotation.flags], text=True)
    assert "warning" not in report


@pytest.fixture(scope="module")
def connect_with_java(tmp_path_factory):
    return libraries.compile_java(tmp_path_factory.mktemp("java"))


@pytest.mark.clients
def test_java_accepts_it(rotation, connect_with_java):
    for root in rotation.roots:
        connect_with_java(rotation.server.port, root)


@pytest.mark.vault
def test_the_vault_command_accepts_it(rotation):
    for root in rotation.roots:
        done = subprocess.run(
            ["env", "VAULT_MAX_RETRIES=0", real.program("vault"), "read", "-format=raw",
             f"-ca-cert={root}", f"-address=https://localhost:{rotation.server.port}",
             "-disable-redirects", "../vault-redirector-health"],
            capture_output=True, text=True, timeout=60)
        assert done.returncode == 0, done

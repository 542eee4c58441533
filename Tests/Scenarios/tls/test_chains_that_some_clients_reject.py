"""A chain that only some clients reject is a warning everywhere, and is never refused."""

import os
import subprocess

import pytest

from harness import real
from harness.authority import LEAF, Authority, join
from harness.certs import NO_SYSTEM_CAS
from harness.status import status

# The words of each warning, and which of curl and vault fails.
FAULTS = {
    "subject": ("reject it as self-signed", "curl"),
    "must-staple": ("OCSP Must-Staple", None),
}


def run(*command):
    return subprocess.run(
        list(map(str, command)), capture_output=True, text=True, timeout=60,
        env=os.environ | NO_SYSTEM_CAS)


def issue(fault, directory):
    """Returns the leaf's pair, and the certificate of its CA."""
    root = Authority(directory / "root")
    if fault == "subject":
        no_identifiers = "subjectKeyIdentifier=none\nauthorityKeyIdentifier=none\n"
        return root.issue("Root", extensions=LEAF + no_identifiers), root.certificate
    return root.issue(extensions=LEAF + "tlsfeature=status_request\n"), root.certificate


@pytest.mark.parametrize("fault", FAULTS)
@pytest.mark.parametrize("has_root", [True, False])
def test_a_renewal_is_installed_with_the_warning(binary, tmp_path, fault, has_root):
    leaf, ca = issue(fault, tmp_path)
    chain = join(tmp_path / "chain.pem", leaf.certificate, ca) if has_root else leaf.certificate
    live = Authority(tmp_path / "live").issue().certificate
    check = run(
        binary, "--check-replacement", live, "-c", chain, "-k", leaf.key, "--vault-cacert", ca)
    assert check.returncode == 0 and check.stdout.endswith("renewal: install\n"), check
    assert [name for name, (words, _) in FAULTS.items() if words in check.stdout] == [fault]


def test_a_leaf_that_is_really_self_signed_has_no_warning(binary, tmp_path):
    leaf = Authority(tmp_path / "root").issue()
    own = tmp_path / "own.pem"
    run("openssl", "req", "-x509", "-config", "/dev/null", "-subj", "/CN=localhost",
        "-key", leaf.key, "-addext", "subjectAltName=DNS:localhost", "-out", own).check_returncode()
    check = run(binary, "--check-replacement", own, "-c", own, "-k", leaf.key)
    assert check.returncode == 0 and "warning" not in check.stdout, check


@pytest.mark.vault
@pytest.mark.parametrize("fault", FAULTS)
def test_the_status_warns_of_the_client_that_fails(serving, tmp_path, fault):
    words, client = FAULTS[fault]
    leaf, ca = issue(fault, tmp_path)
    server = serving(
        "-c", join(tmp_path / "chain.pem", leaf.certificate, ca), "-k", leaf.key, tls=False)
    origin = f"https://localhost:{server.port}"
    curl = run("curl", "--cacert", ca, origin)
    vault = run(
        "env", "VAULT_MAX_RETRIES=0", "VAULT_DISABLE_REDIRECTS=true", real.program("vault"),
        "status", f"-ca-cert={ca}", f"-address={origin}")
    rejects = {"curl": curl.returncode != 0, "vault": "x509" in vault.stderr}
    assert [name for name in rejects if rejects[name]] == [client] * bool(client)
    assert any(words in problem["text"] for problem in status(server)["problems"])


def test_another_private_ca_is_refused_by_hand_until_its_root_is_known(binary, tmp_path):
    live = Authority(tmp_path / "live", "Live").issue().certificate
    other = Authority(tmp_path / "other", "Other")
    leaf = other.issue()
    words = (binary, "--check-replacement", live, "-k", leaf.key,
             "-c", join(tmp_path / "chain.pem", leaf.certificate, other.certificate))
    check = run(*words)
    assert check.returncode == 69 and check.stdout.endswith("renewal: install\n"), check
    assert all(word in check.stdout for word in ("CN=Other", "--vault-cacert"))
    assert run(*words, "--vault-cacert", other.certificate).returncode == 0

"""A chain that only curl or only Go rejects is a warning everywhere, and is never refused."""

import os
import subprocess

import pytest

from harness import real
from harness.authority import AUTHORITY, LEAF, Authority, join
from harness.certs import NO_SYSTEM_CAS
from harness.status import status

# The words of each warning, and the client that fails.
FAULTS = {
    "subject": ("reject it as self-signed", "curl"),
    "string type": ("differs from its CA's subject in string type", "vault"),
    "serial": ("negative serial number: since Go 1.23", "vault"),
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
    leaf = root.issue()
    if fault == "serial":
        run("openssl", "x509", "-req", "-in", leaf.certificate.with_suffix(".csr"),
            "-extfile", leaf.certificate.with_suffix(".ext"),
            "-CA", root.certificate, "-CAkey", root.pair.key, "-set_serial", "-5",
            "-out", leaf.certificate).check_returncode()
    else:
        # The same root, with a PrintableString in place of a UTF8String.
        configuration = directory / "printable.cnf"
        configuration.write_text(
            f"[req]\nstring_mask=nombstr\nx509_extensions=ca\n[ca]\n{AUTHORITY}")
        run("openssl", "req", "-x509", "-config", configuration, "-subj", "/CN=Root",
            "-key", root.pair.key, "-out", root.certificate).check_returncode()
    return leaf, root.certificate


@pytest.mark.parametrize("fault", FAULTS)
@pytest.mark.parametrize("has_root", [True, False])
def test_a_renewal_is_installed_with_the_warning(binary, tmp_path, fault, has_root):
    leaf, ca = issue(fault, tmp_path)
    chain = join(tmp_path / "chain.pem", leaf.certificate, ca) if has_root else leaf.certificate
    live = Authority(tmp_path / "live", "Live").issue().certificate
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
    assert [name for name in rejects if rejects[name]] == [client], (curl, vault)
    assert any(words in problem["text"] for problem in status(server)["problems"])

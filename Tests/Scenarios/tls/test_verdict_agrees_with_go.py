"""--check-replacement refuses what `vault` or `bao` rejects, and blames Go for nothing else."""

import os
import random
import socket
import ssl
import subprocess

import pytest

from harness import odd_chains, openbao, real
from harness.certs import NO_SYSTEM_CAS

BLAMES_GO = "Go clients, such as the vault command, may reject"
ALL = odd_chains.all_cases()
# What CAs have really issued, and a seeded sample of the rest.
SAMPLE = [
    ("name: _", "leaf", False), ("name: _", "spare", False), ("key: RSA 8200", "root", True),
    ("key: RSA 8200", "root", False), ("alternative name: https://a b/", "leaf", False),
    ("signature: ('RSA', 'sha256', (222, 'sha256'))", "leaf", False),
    ("signature: ('RSA', 'sha3-256', None)", "ca", False), ("excludes a directory", "ca", False),
    *((label, "leaf", False) for label in odd_chains.TRAITS if label.startswith("UUID")),
    *random.Random(1).sample(ALL, 50)]


def run(*command, **environment):
    return subprocess.run(
        list(map(str, command)), capture_output=True, text=True, timeout=60,
        env=os.environ | NO_SYSTEM_CAS | environment)


def check(binary, chain, key, root):
    return run(binary, "--check-replacement", chain.with_name("none"), "-c", chain, "-k", key,
               "--vault-cacert", root)


def cli_connects(program, port, root):
    done = run(program, "read", f"-ca-cert={root}", f"-address=https://localhost:{port}", "a",
               VAULT_MAX_RETRIES="0", VAULT_DISABLE_REDIRECTS="true")
    return "No value found" in done.stderr


def openssl_connects(port, root):
    try:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.load_verify_locations(root)
        with socket.create_connection(("127.0.0.1", port), timeout=60) as connection:
            context.wrap_socket(connection, server_hostname="localhost").close()
    except ssl.SSLError:
        return False
    return True


@pytest.mark.parametrize("cases", [
    pytest.param(SAMPLE, marks=[pytest.mark.vault, pytest.mark.slow], id="sample"),
    pytest.param(ALL, marks=[pytest.mark.slow, pytest.mark.timeout(1800)], id="all")])
def test_each_trait(binary, serving, tmp_path, cases):
    programs = openbao.binary(), real.program("vault")
    differences, outcomes = [], []
    for case in [("", "", False), *cases]:
        chain, key, root = odd_chains.write(tmp_path, *case)
        verdict = check(binary, chain, key, root)
        if verdict.returncode not in (0, 69):  # OpenSSL cannot serve it.
            print(case, verdict.stdout)
            continue
        server = serving("-c", chain, "-k", key, tls=False)
        is_accepted = all(cli_connects(program, server.port, root) for program in programs)
        if not is_accepted:
            agrees = verdict.returncode == 69
        else:
            agrees = BLAMES_GO not in verdict.stdout and (
                verdict.returncode == 0 or not openssl_connects(server.port, root))
        server.kill()
        outcomes.append(is_accepted)
        if not agrees:
            differences.append((case, "accepted" if is_accepted else "rejected", verdict.stdout))
    print(f"{outcomes.count(True)} accepted, {outcomes.count(False)} rejected")
    assert not differences, "\n".join(map(str, differences))
    assert outcomes[0] and min(outcomes.count(True), outcomes.count(False)) > len(cases) / 5


@pytest.mark.vault
@pytest.mark.parametrize("label, place", [
    ("key: brainpoolP256r1", "root"), ("signature: ('RSA', 'sha256', (222, 'sha256'))", "ca")])
def test_a_fault_above_a_trusted_issuer_does_not_count(binary, serving, tmp_path, label, place):
    chain, key, root = odd_chains.write(tmp_path, label, place, False)
    assert check(binary, chain, key, root).returncode == 69
    text = chain.read_text()
    root.write_text(text[text.rindex("-----BEGIN"):] + root.read_text())
    server = serving("-c", chain, "-k", key, tls=False)
    for program in (openbao.binary(), real.program("vault")):
        assert cli_connects(program, server.port, root)
    verdict = check(binary, chain, key, root)
    assert verdict.returncode == 0, verdict.stdout


def test_a_repeated_extension_is_not_taken_for_a_missing_issuer(binary, tmp_path):
    for place in ("leaf", "ca"):
        verdict = check(binary, *odd_chains.write(tmp_path, "two lists of names", place, True))
        assert verdict.returncode == 69 and "the same extension twice" in verdict.stdout, verdict
        assert "issuer" not in verdict.stdout, verdict

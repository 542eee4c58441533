"""`cred:NAME` stands for the file of a credential that systemd loads (systemd.exec(5))."""

import base64
import os
import shutil
import signal
import subprocess

import pytest

from harness.polling import wait_until
from harness.tls import leaf, leaf_of

CONSUL = "127.0.0.1:1"


@pytest.fixture
def directory(certificates, tmp_path):
    """What systemd makes of `LoadCredential=` lines."""
    directory = tmp_path / "credentials"
    directory.mkdir()
    for name, path in (
        ("chain", certificates.chain), ("key", certificates.key), ("ca", certificates.ca)
    ):
        shutil.copy(path, directory / name)
    keys = [base64.b64encode(os.urandom(80)) + b"\n" for _ in range(3)]
    (directory / "tickets").write_bytes(b"".join(keys))
    (directory / "tickets").chmod(0o600)
    return directory


def test_they_are_read_and_read_again(redirector, certificates, directory):
    run = redirector(
        "-S", "-c", "cred:chain", "-k", "cred:key", "--ticket-key-file", "cred:tickets",
        "--client-ca", "cred:ca", "--client-verify", "optional", "--vault-cacert", "cred:ca",
        "--verify-target", "--cert-watch", "off", CONSUL,
        environment={"CREDENTIALS_DIRECTORY": str(directory)})
    tls = certificates.client_context()
    assert leaf(run, tls) == leaf_of(certificates.chain)
    shutil.copy(certificates.rsa_chain, directory / "chain")
    shutil.copy(certificates.rsa_key, directory / "key")
    run.signal(signal.SIGHUP)
    wait_until("the new leaf", lambda: leaf(run, tls) == leaf_of(certificates.rsa_chain))


# The other options that `--check-config` needs for each option with a file.
COMPANY = {
    "--cert-path": ["-S", "-k", "{key}"], "--key-path": ["-S", "-c", "{chain}"],
    "--ticket-key-file": ["-S", "-c", "{chain}", "-k", "{key}"],
    "--client-ca": ["-S", "-c", "{chain}", "-k", "{key}"],
    "--client-crl": ["-S", "-c", "{chain}", "-k", "{key}", "--client-ca", "{ca}"],
    "--vault-cacert": ["-S", "--verify-target"],
}


def refusal(binary, certificates, option: str, value: str, **environment: str) -> str:
    """What `--check-config` says of the option with this value."""
    files = {"chain": certificates.chain, "key": certificates.key, "ca": certificates.ca}
    words = [word.format(**files) for word in COMPANY.get(option, COMPANY["--client-ca"])]
    done = subprocess.run(
        [binary, "--check-config", *words, option, value, CONSUL], capture_output=True, text=True,
        timeout=60, env=environment)
    assert (done.returncode, done.stderr) == (78, "")
    [line, _] = done.stdout.splitlines()
    assert line.startswith(f"error: {option}: ")
    return line


@pytest.mark.parametrize("option", COMPANY)
def test_without_credentials_the_missing_line_is_named(binary, certificates, option):
    assert "LoadCredential=some.pem:" in refusal(binary, certificates, option, "cred:some.pem")


@pytest.mark.parametrize("name", ["", "../key", "a/b", "/etc/shadow", ".."])
def test_no_other_file_can_be_named(binary, certificates, directory, name):
    line = refusal(
        binary, certificates, "--key-path", f"cred:{name}", CREDENTIALS_DIRECTORY=str(directory))
    assert "LoadCredential=NAME:" in line


def test_a_missing_one_is_an_error_that_names_its_path(binary, certificates, directory):
    line = refusal(
        binary, certificates, "--client-ca", "cred:other", CREDENTIALS_DIRECTORY=str(directory))
    assert f"{directory}/other" in line


def test_what_is_written_cannot_be_one(binary, certificates, directory):
    refusal(
        binary, certificates, "--ticket-key-state", "cred:keys",
        CREDENTIALS_DIRECTORY=str(directory))

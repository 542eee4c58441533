"""A file may have a certificate whose key this OpenSSL cannot decode, such as a post-quantum CA."""

import signal
import ssl
import subprocess

import pytest

from harness.authority import Authority

EC_PUBLIC_KEY = bytes.fromhex("06072a8648ce3d0201")  # its object identifier, in DER


@pytest.fixture(scope="module")
def unknown(tmp_path_factory) -> str:
    authority = Authority(tmp_path_factory.mktemp("authority") / "ca")
    der = ssl.PEM_cert_to_DER_cert(authority.certificate.read_text())
    assert der.count(EC_PUBLIC_KEY) == 1
    return ssl.DER_cert_to_PEM_cert(der.replace(EC_PUBLIC_KEY, EC_PUBLIC_KEY[:-1] + b"\x7f"))


@pytest.mark.parametrize("is_first", [True, False])
@pytest.mark.parametrize("option", ["--cert-path", "--client-ca", "--vault-cacert"])
def test_in_any_file(binary, certificates, unknown, tmp_path, option, is_first):
    files = {
        "--cert-path": certificates.chain, "--key-path": certificates.key,
        "--client-ca": certificates.ca, "--vault-cacert": certificates.ca}
    known, files[option] = files[option].read_text(), tmp_path / "mixed.pem"
    files[option].write_text(unknown + known if is_first else known + unknown)
    done = subprocess.run(
        [binary, "--check-config", "-P", "0", "--vault-addr", "https://127.0.0.1:1",
         *(f"{flag}={path}" for flag, path in files.items())],
        capture_output=True, text=True, timeout=60)
    assert done.returncode == (78 if option == "--cert-path" else 0), done.stdout


def test_in_a_reload(serving, dial, certificates, unknown, tmp_path):
    path = tmp_path / "clients.pem"
    path.write_text(certificates.ca.read_text())
    run = serving("--client-ca", path, "--client-verify", "optional", "--cert-watch", "off")
    path.write_text(certificates.ca.read_text() + unknown)
    run.signal(signal.SIGHUP)
    assert "unable to decode issuer public key" in run.wait_for_event("tls_file_warning")
    with dial(run) as client:
        assert client.request("GET", "/v1/x").status == 307

"""Python, curl, openssl s_client, gnutls-cli and Go fetch a redirect with TLS 1.2 and 1.3.

Each client verifies the certificate and its name, with ECDSA and with RSA.
"""

import ssl

import pytest

from harness.fetching import REQUEST, TARGET, check, client, go
from harness.http import Connection

VERSIONS = ["1.2", "1.3"]


@pytest.fixture(params=["ecdsa", "rsa"])
def run(request, serving, certificates):
    if request.param == "ecdsa":
        return serving()
    return serving("-c", certificates.rsa_chain, "-k", certificates.rsa_key, tls=False)


@pytest.mark.parametrize("version", VERSIONS)
def test_python(run, certificates, vault, version):
    context = certificates.client_context()
    context.minimum_version = context.maximum_version = (
        ssl.TLSVersion[f"TLSv{version}".replace(".", "_")])
    with Connection(run.port, tls=context) as connection:
        assert connection.socket.version() == f"TLSv{version}"
        response = connection.request("GET", TARGET)
    assert (response.status, response["Location"]) == (307, f"{vault.origin}{TARGET}")


@pytest.mark.parametrize("version", VERSIONS)
def test_curl(run, certificates, vault, version):
    check(client(
        "curl", "-q", "--silent", "--show-error", "--include", "--cacert", certificates.ca,
        f"--tlsv{version}", "--tls-max", version, f"https://localhost:{run.port}{TARGET}",
        "--resolve", f"localhost:{run.port}:127.0.0.1"), vault)


@pytest.mark.parametrize("version", VERSIONS)
def test_openssl(run, certificates, vault, version):
    check(client(
        "openssl", "s_client", "-quiet", "-connect", f"127.0.0.1:{run.port}",
        "-verify_return_error",
        "-verify_hostname", "localhost", "-CAfile", certificates.ca, "-ign_eof",
        f"-tls{version}".replace(".", "_"), sends=REQUEST), vault)


@pytest.mark.parametrize("version", VERSIONS)
def test_gnutls(run, certificates, vault, version):
    check(client(
        "gnutls-cli", "--x509cafile", certificates.ca, "--verify-hostname", "localhost",
        "--priority", f"NORMAL:-VERS-ALL:+VERS-TLS{version}", "-p", run.port, "127.0.0.1",
        sends=REQUEST), vault)


@pytest.mark.clients
def test_go(run, certificates, vault, tmp_path):
    output = go(run, certificates, tmp_path)
    location = f"{vault.origin}{TARGET}"
    for version in VERSIONS:
        # The second connection resumes the first one's session.
        for resumed in ("false", "true"):
            assert f"{version} 307 {location} HTTP/1.1 true http/1.1 {resumed}" in output, output

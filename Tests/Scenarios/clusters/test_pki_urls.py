"""OpenSSL follows no 307, so a PKI engine's AIA, CRL and OCSP URLs need the passthrough port.

There, the URL's scheme must be that of Vault's listener. The `openssl` command queries OCSP with
either scheme, but downloads CRLs and certificates only over plain HTTP.
"""

import os
import re
import subprocess

import pytest

from harness import openbao, real

pytestmark = pytest.mark.vault


class PlainNode(openbao.Node):
    @property
    def api(self) -> str:
        return f"http://127.0.0.1:{self.port}"


def vault_with_pki(scratch, certificates, tls):
    """Yields a function that posts to the engine, and the node's address."""
    with openbao.Cluster(
        scratch, certificates, size=1, program=real.program("vault"),
        settings="disable_mlock = true",
    ) as cluster:
        if not tls:
            (secure,) = cluster.nodes
            cluster.nodes = [PlainNode(**vars(secure))]
            secure.configure(f'"{secure.api}"', f'"{cluster.nodes[0].api}"')
            secure.configure("tls_cert_file", "tls_disable = true\n  tls_cert_file")
        node = cluster.serve()

        def post(path, **body):
            response = cluster.call(node, "POST", path, body)
            assert response.status in (200, 204), response
            return response.body.get("data")

        post("sys/mounts/pki", type="pki")
        post("pki/root/generate/internal", common_name="root", key_type="ec", ttl="24h")
        post("pki/roles/any", allow_any_name=True, key_type="ec", ttl="1h")
        yield post, node.api


@pytest.fixture(scope="module")
def http_vault(tmp_path_factory, certificates):
    yield from vault_with_pki(tmp_path_factory.mktemp("vault"), certificates, tls=False)


@pytest.fixture(scope="module")
def https_vault(tmp_path_factory, certificates):
    yield from vault_with_pki(tmp_path_factory.mktemp("vault"), certificates, tls=True)


class Leaf:
    """A new certificate whose URLs name `origin`. Its methods return what `openssl` prints."""

    def __init__(self, post, origin, directory, server_ca):
        self._post, self._directory, self._server_ca = post, directory, server_ca
        post(
            "pki/config/urls", issuing_certificates=f"{origin}/v1/pki/ca",
            crl_distribution_points=f"{origin}/v1/pki/crl", ocsp_servers=f"{origin}/v1/pki/ocsp")
        issued = post("pki/issue/any", common_name="app.example.com")
        self._serial = issued["serial_number"]
        (directory / "leaf.pem").write_text(issued["certificate"])
        (directory / "root.pem").write_text(issued["issuing_ca"])

    def revoke(self):
        self._post("pki/revoke", serial_number=self._serial)

    def query_ocsp(self):
        return self._openssl(
            f"ocsp -CAfile root.pem -issuer root.pem -cert leaf.pem -url {self._url('OCSP')}")

    def verify_with_crl(self):
        return self._openssl("verify -CAfile root.pem -crl_check -crl_download leaf.pem")

    def verify_with_crl_from_curl(self):
        points = self._openssl("x509 -in leaf.pem -noout -ext crlDistributionPoints")
        url = re.search(r"URI:(\S+)", points)[1]
        subprocess.run(
            ["curl", "-fsS", "--cacert", self._server_ca, "-o", "crl.der", url],
            cwd=self._directory, timeout=60, check=True)
        self._openssl("crl -inform DER -in crl.der -out crl.pem")
        return self._openssl("verify -CAfile root.pem -crl_check -CRLfile crl.pem leaf.pem")

    def fetch_issuer(self):
        return self._openssl(f"x509 -in {self._url('CA Issuers')}")

    def _url(self, method):
        access = self._openssl("x509 -in leaf.pem -noout -ext authorityInfoAccess")
        return re.search(rf"{method} - URI:(\S+)", access)[1]

    def _openssl(self, words):
        return subprocess.run(
            ["openssl", *words.split()], cwd=self._directory, text=True, timeout=60, check=False,
            env=os.environ | {"SSL_CERT_FILE": str(self._server_ca)},
            stdout=subprocess.PIPE, stderr=subprocess.STDOUT).stdout


@pytest.fixture
def issue(request, redirector, certificates, tmp_path):
    """Issues a leaf with URLs of `scheme` for a port: `redirect` or `passthrough`."""

    def issue(scheme, port, vault_scheme):
        post, address = request.getfixturevalue(f"{vault_scheme}_vault")
        tls = ["-c", certificates.chain, "-k", certificates.key] if vault_scheme == "https" else []
        run = redirector(
            "--bind", "127.0.0.1", "--passthrough-listen", "127.0.0.1:0", "--vault-addr", address,
            "--passthrough-proxy-protocol", "off",
            *tls, environment={"VAULT_CACERT": str(certificates.ca)}, listeners=2)
        run.wait_for_event("active_node_changed")
        number = {"redirect": run.port, "passthrough": run.passthrough_port}[port]
        return Leaf(post, f"{scheme}://127.0.0.1:{number}", tmp_path, certificates.ca)

    return issue


@pytest.mark.parametrize("scheme", ["http", "https"])
def test_ocsp_fails_on_a_redirect(issue, scheme):
    output = issue(scheme, "redirect", vault_scheme=scheme).query_ocsp()
    assert "Error querying OCSP responder" in output and "code=307" in output


def test_crl_and_issuer_downloads_fail_on_a_redirect(issue):
    leaf = issue("http", "redirect", vault_scheme="http")
    output = leaf.verify_with_crl()
    assert "unable to get certificate CRL" in output and "code=307" in output
    assert "code=307" in leaf.fetch_issuer()


@pytest.mark.parametrize("scheme", ["http", "https"])
def test_ocsp_works_through_passthrough(issue, scheme):
    leaf = issue(scheme, "passthrough", vault_scheme=scheme)
    assert {"Response verify OK", "leaf.pem: good"} <= set(leaf.query_ocsp().splitlines())
    leaf.revoke()
    assert {"Response verify OK", "leaf.pem: revoked"} <= set(leaf.query_ocsp().splitlines())


def test_crl_and_issuer_downloads_work_through_passthrough_without_tls(issue, tmp_path):
    leaf = issue("http", "passthrough", vault_scheme="http")
    assert leaf.fetch_issuer().strip() == (tmp_path / "root.pem").read_text().strip()
    assert leaf.verify_with_crl() == "leaf.pem: OK\n"
    leaf.revoke()
    assert "certificate revoked" in leaf.verify_with_crl()


def test_an_https_crl_url_works_through_passthrough_but_not_for_openssl(issue):
    leaf = issue("https", "passthrough", vault_scheme="https")
    assert leaf.verify_with_crl_from_curl() == "leaf.pem: OK\n"
    leaf.revoke()
    assert "certificate revoked" in leaf.verify_with_crl_from_curl()
    assert "unable to get certificate CRL" in leaf.verify_with_crl()


def test_http_urls_fail_through_passthrough_to_a_tls_listener(issue):
    leaf = issue("http", "passthrough", vault_scheme="https")
    for output in (leaf.query_ocsp(), leaf.verify_with_crl(), leaf.fetch_issuer()):
        assert "code=400" in output

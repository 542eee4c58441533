"""The CAs and the client certificate for Vault go through the same reader as the listener's."""

import ssl
import types

import pytest

from harness.authority import CLIENT, Authority
from harness.vault import StandInVault


def start(redirector, vault, **variables):
    environment = {name: str(value) for name, value in variables.items()}
    return redirector("--bind", "127.0.0.1", "--vault-addr", vault.origin, environment=environment)


@pytest.mark.parametrize("form", ["der", "joined", "file as path", "directory", "bytes"])
def test_a_ca_is_trusted(redirector, certificates, tmp_path, form):
    text, other = certificates.ca.read_text(), Authority(tmp_path / "other").certificate.read_text()
    path = tmp_path / "cas/below/ca"
    path.parent.mkdir(parents=True)
    joined = (other.strip() + text.strip()).encode("utf-16")
    path.write_bytes(ssl.PEM_cert_to_DER_cert(text) if form == "der" else joined)
    variables = {
        "file as path": {"VAULT_CAPATH": path},
        "directory": {"VAULT_CAPATH": tmp_path / "cas"},
        "bytes": {"VAULT_CACERT_BYTES": text, "VAULT_CAPATH": "/missing"},
    }.get(form, {"VAULT_CACERT": f"{path}\r\n"})
    with StandInVault(certificates) as vault:
        start(redirector, vault, **variables).wait_for_event("active_node_changed")


def test_rotated_files_take_effect_without_a_signal(redirector, certificates, tmp_path):
    clients, other = Authority(tmp_path / "clients"), Authority(tmp_path / "other", "Other")
    ca, both = tmp_path / "ca", tmp_path / "both"

    def write_pair(authority):
        pair = authority.issue(extensions=CLIENT)
        parts = (authority.certificate, pair.key, pair.certificate)
        both.write_text("".join(part.read_text().strip() for part in parts))

    ca.write_text(other.certificate.read_text())
    write_pair(other)
    with StandInVault(certificates, client_ca=clients.certificate) as vault:
        run = start(
            redirector, vault, VAULT_CACERT=ca, VAULT_CLIENT_CERT=both, VAULT_CLIENT_KEY=both
        )
        run.wait_for_event("discovery_failed")
        ca.write_text(certificates.ca.read_text())
        write_pair(clients)
        run.wait_for_event("active_node_changed")


@pytest.mark.parametrize("variable", ["VAULT_CACERT", "VAULT_CAPATH"])
def test_a_removed_ca_is_no_longer_trusted(redirector, certificates, tmp_path, variable):
    ca = tmp_path / "cas/ca"
    ca.parent.mkdir()
    ca.write_text(certificates.ca.read_text())
    other = Authority(tmp_path / "other").certificate
    with StandInVault(certificates, keeps_alive=False) as vault:
        run = start(redirector, vault, **{variable: ca.parent if "PATH" in variable else ca})
        run.wait_for_event("active_node_changed")
        other.replace(ca)
        assert "certificate" in run.wait_for_event("discovery_failed")
        ca.write_text(certificates.ca.read_text())
        run.wait_for_event("discovery_recovered")


def test_the_ca_file_completes_the_client_chain(redirector, tmp_path):
    root = Authority(tmp_path / "root")
    team = Authority(tmp_path / "team", "Team", issuer=root)
    server, client = team.issue(), team.issue(extensions=CLIENT)
    files = types.SimpleNamespace(chain=server.certificate, key=server.key)
    with StandInVault(files, client_ca=root.certificate) as vault:
        run = start(
            redirector,
            vault,
            VAULT_CACERT=team.certificate,
            VAULT_CLIENT_CERT=client.certificate,
            VAULT_CLIENT_KEY=client.key,
        )
        run.wait_for_event("active_node_changed")

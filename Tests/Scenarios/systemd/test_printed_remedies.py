"""A printed command lets the service read its file, and spares other files and other users."""

import json
import re

import pytest

from harness.authority import CLIENT, Authority
from harness.systemd import Systemd, obstacle
from harness.tls import fetch
from harness.vault import StandInVault

pytestmark = [
    pytest.mark.systemd, pytest.mark.slow,
    pytest.mark.skipif(obstacle() is not None, reason=str(obstacle()))]

LIVE = "/etc/vault-redirector"
VAULT_ID = 990


class Host:
    """The packaged unit, a working service, and Vault's user and group."""

    def __init__(self, systemd, vault, certificates):
        self.systemd, self._vault, self._certificates = systemd, vault, certificates
        # The container's own /etc is read-only.
        self.shell(f"""
            cp -r /etc /run/etc; mount --bind /run/etc /etc; chgrp ssl-cert {LIVE}/*
            mkdir /etc/default; echo vault:x:{VAULT_ID}: >>/etc/group""")
        self.configure()

    def configure(self, **variables):
        self._write(
            "/etc/default/vault-redirector",
            f"OPTIONS=-c {LIVE}/chain.pem -k {LIVE}/key.pem --bind 127.0.0.1"
            f" --vault-addr {self._vault.origin} --vault-cacert {LIVE}/ca.pem\n"
            + "".join(f"{name}={value}\n" for name, value in variables.items()))

    def shell(self, script):
        return self.systemd.run("sh", "-ec", script)

    def put(self, source, path, owner="0:0", mode="644"):
        self._write(path, source.read_text())
        self.shell(f"chown {owner} {path}; chmod {mode} {path}")

    def _write(self, path, text):
        self.shell(f"mkdir -p $(dirname {path})\ncat >{path} <<END\n{text}END")

    def diagnosis(self):
        return self.systemd.run("vault-redirector-diagnose", check=False)

    def remedy(self):
        """The first command in the diagnosis."""
        text = self.diagnosis()
        command = re.search("`((?:install|chgrp|chmod|setfacl) [^`]*)`", text)
        assert command, text
        print(text)
        return command[1]

    def live_files(self):
        return self.shell(f"cd {LIVE}; cat ca.pem chain.pem key.pem")

    def vault_reads(self, path):
        user = f"setpriv --reuid {VAULT_ID} --regid {VAULT_ID} --clear-groups"
        return "BEGIN" in self.systemd.run("sh", "-c", f"{user} cat {path}", check=False)

    def assert_redirects_after_a_restart(self):
        self.systemd.systemctl("restart")
        assert fetch(self.systemd, self._certificates.client_context())[0].status == 307


@pytest.fixture(params=["PrivateUsers=yes", "PrivateUsers=no"])
def host(request, binary, certificates, tmp_path):
    """The packaged PrivateUsers=yes hides a file's group from the service."""
    with Systemd(tmp_path, binary, certificates) as systemd, StandInVault(certificates) as vault:
        vault.leader = vault.origin
        systemd.replace(ca=certificates.ca)
        systemd.add(f"[Service]\n{request.param}\n")
        yield Host(systemd, vault, certificates)


@pytest.fixture
def other(tmp_path):
    return Authority(tmp_path / "other", "Other")


def test_a_copy_of_consuls_ca_spares_the_nodes_ca(host, other):
    host.put(other.certificate, "/etc/consul.d/ca.pem")
    host.shell("chmod 750 /etc/consul.d")
    host.configure(
        OPTIONS=f"-S -c {LIVE}/chain.pem -k {LIVE}/key.pem https://127.0.0.1:1",
        CONSUL_CACERT="/etc/consul.d/ca.pem")
    before = host.live_files()
    command = host.remedy()
    host.shell(command)
    assert host.live_files() == before
    assert host.shell(f"cat {command.split()[-1]}") == other.certificate.read_text()
    assert "not renewed" in host.diagnosis()

    # The setting still names the original, and the first copy may be in use.
    assert host.remedy().split()[-1] != command.split()[-1]


def test_a_copy_of_a_client_key_spares_the_served_key(host, other):
    client = other.issue("client", extensions=CLIENT)
    host.put(client.certificate, "/etc/client.pem")
    host.put(client.key, "/etc/vault.d/tls/key.pem", mode="600")
    host.shell("chmod 750 /etc/vault.d/tls")
    host.configure(VAULT_CLIENT_CERT="/etc/client.pem", VAULT_CLIENT_KEY="/etc/vault.d/tls/key.pem")
    before = host.live_files()
    command = host.remedy()
    host.shell(command)
    assert host.live_files() == before

    host.configure(VAULT_CLIENT_CERT="/etc/client.pem", VAULT_CLIENT_KEY=command.split()[-1])
    host.assert_redirects_after_a_restart()


def test_two_files_of_one_name_get_two_copies(host, other):
    destinations = set()
    for directory in ("/etc/one/tls", "/etc/two/tls"):
        host.put(other.certificate, f"{directory}/root.pem")
        host.shell(f"chmod 750 {directory}")
        host.configure(
            OPTIONS=f"--vault-addr https://127.0.0.1:1 --vault-cacert {directory}/root.pem")
        destinations.add(host.remedy().split()[-1])
    assert len(destinations) == 2


def test_an_unreadable_link_in_the_services_directory_is_replaced(host):
    host.shell(f"install -d -m 700 /etc/closed; mv {LIVE}/key.pem /etc/closed\n"
               f"ln -s /etc/closed/key.pem {LIVE}")
    host.shell(host.remedy())
    host.shell(f"cmp /etc/closed/key.pem {LIVE}/key.pem")
    host.assert_redirects_after_a_restart()


def test_vault_keeps_its_key(host, other):
    key = "/etc/vault.d/key.pem"
    first, renewed = (other.issue("client", extensions=CLIENT) for _ in range(2))
    host.put(first.certificate, "/etc/vault.d/cert.pem")
    host.put(first.key, key, f"0:{VAULT_ID}", "640")
    host.configure(VAULT_CLIENT_CERT="/etc/vault.d/cert.pem", VAULT_CLIENT_KEY=key)
    host.shell(host.remedy())
    assert host.vault_reads(key)
    host.assert_redirects_after_a_restart()

    host.put(renewed.certificate, "/etc/vault.d/cert.pem")
    host.put(renewed.key, key, f"0:{VAULT_ID}", "640")
    assert host.vault_reads(key)
    host.assert_redirects_after_a_restart()


@pytest.mark.parametrize("group", ["root", "ssl-cert", "vault"])
def test_closing_a_key_to_others_keeps_the_service_and_the_group(host, group):
    key = f"{LIVE}/key.pem"
    host.shell(f"chgrp {group} {key}; chmod 644 {key}")
    host.shell(host.remedy())
    assert host.vault_reads(key) == (group == "vault")
    host.assert_redirects_after_a_restart()
    report = json.loads(host.systemd.run("vault-redirector-diagnose", "--json"))
    assert report["status"] == "ok", report

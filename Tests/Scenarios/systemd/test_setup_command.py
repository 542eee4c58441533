"""vault-redirector-setup does its steps under systemd. SetupTests.swift has its decisions."""

import json
import shutil
import socket

import pytest

from harness.systemd import FILES, UNIT, Systemd, obstacle
from harness.tls import fetch
from harness.vault import StandInVault

pytestmark = [
    pytest.mark.systemd, pytest.mark.skipif(obstacle() is not None, reason=str(obstacle()))]

ENVIRONMENT = "/etc/default/vault-redirector"
VAULT_UNIT = """[Service]
ExecStart=/bin/sleep infinity
ExecStop=/bin/sh -c 'echo stopping >/run/own-stop; exit 1'
"""


@pytest.fixture
def host(binary, certificates, tmp_path):
    """The tarball's files, a unit of Vault, and the operator's files in /root."""
    host = Systemd(tmp_path, binary, certificates)
    units = tmp_path / "usr/local/lib/systemd/system"
    units.mkdir(parents=True)
    shutil.move(tmp_path / "etc/systemd/system" / UNIT, units)
    shutil.copy(FILES / "vault-redirector.socket", units)
    (units / "vault.service").write_text(VAULT_UNIT)
    for name in ("setup", "pause"):
        shutil.copy(FILES / f"vault-redirector-{name}", tmp_path / "usr/local/bin")
    for name in ("chain", "key", "ca"):
        shutil.copy(getattr(certificates, name), tmp_path / f"etc/{name}.pem")
        (tmp_path / f"etc/{name}.pem").chmod(0o644)
    shutil.rmtree(host.files)
    with host:
        host.run("sh", "-ec", """
            cp -r /etc /run/etc
            mount --bind /run/etc /etc
            mv /etc/*.pem /root""")
        yield host


@pytest.fixture
def vault(host, certificates):
    with StandInVault(certificates) as vault:
        vault.leader = vault.origin
        vault.cluster_id = "blue"
        yield vault


def set_up(host, vault, flags=""):
    """The output and the exit code."""
    output = host.run("sh", "-c", f"""
        cd /root
        vault-redirector-setup --balancer haproxy -c chain.pem -k key.pem --vault-cacert ca.pem \\
          --vault-seed {vault.origin} --bind 127.0.0.1 --drain-delay 0 {flags}
        echo $?""")
    text, _, code = output.rstrip().rpartition("\n")
    return text, int(code)


def snapshot(host):
    return host.run("find", "/etc", "-printf", "%p %i %C@\\n"), host.show("MainPID")


def test_service_runs_and_later_runs_change_only_what_they_may(host, vault, certificates):
    before = snapshot(host)
    text, code = set_up(host, vault, "--dry-run")
    assert code == 0 and "    VAULT_REDIRECTOR_CLUSTER_ID=blue\n" in text, text
    assert set_up(host, vault, "--vault-cacert chain.pem.missing")[1] == 66
    assert snapshot(host) == before

    text, code = set_up(host, vault)
    assert code == 0 and "OK    active_node" in text, text
    assert fetch(host, certificates.client_context())[0]["Location"].startswith(vault.origin)
    assert host.systemctl("is-enabled", "vault-redirector.socket").split() == 2 * ["enabled"]
    before = snapshot(host)
    assert set_up(host, vault)[1] == 0
    assert snapshot(host) == before

    host.run("sh", "-c", f"echo VAULT_REDIRECTOR_HOLD=7 >>{ENVIRONMENT}")
    before = snapshot(host)
    assert set_up(host, vault, "--port 443")[1] == 78
    assert snapshot(host) == before
    text, code = set_up(host, vault, "--port 443 --force")
    assert code == 0, text
    assert "HOLD=7" in host.run("cat", f"{ENVIRONMENT}~")
    host.port = 443
    assert fetch(host, certificates.client_context())[0].status == 307


def test_vault_pauses_before_its_own_failing_stop_command(host, vault):
    def advice():
        report = json.loads(host.run("vault-redirector-diagnose", "--json"))
        return [each["check"] for each in report["advice"]]

    assert set_up(host, vault)[1] == 0
    assert advice() == ["drain_delay", "pause"]
    text, code = set_up(host, vault, "--pause 127.0.0.1")
    assert code == 0, text
    assert advice() == ["drain_delay"]
    host.run("systemctl", "start", "vault")
    host.run("systemctl", "stop", "vault")
    host.wait_for_event("pause_started")
    assert host.run("cat", "/run/own-stop") == "stopping\n"


def test_port_of_another_program_changes_nothing(host, vault):
    before = snapshot(host)
    with socket.create_server(("127.0.0.1", 9090)):
        text, code = set_up(host, vault)
    assert code == 71 and "another program listens on port 9090" in text, text
    assert snapshot(host) == before

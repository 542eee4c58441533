"""vault-redirector-diagnose runs the checks as the service, and leaves the service alone."""

import json
import os
import socket
import subprocess

import pytest

from harness.authority import Authority
from harness.boot import FIRST_ID
from harness.consul import StandInConsul, entry
from harness.polling import wait_until
from harness.service import diagnose
from harness.systemd import FILES, KEY_GROUP, Systemd, obstacle
from harness.terminal import steps
from harness.tls import fetch
from harness.vault import StandInVault

pytestmark = [
    pytest.mark.systemd, pytest.mark.skipif(obstacle() is not None, reason=str(obstacle()))]

SOCKETS = ("vault-redirector.socket", "vault-redirector-passthrough.socket")


@pytest.fixture
def systemd(binary, certificates, tmp_path):
    """A unit with a drop-in, an environment file, a credential and two sockets."""
    with Systemd(tmp_path, binary, certificates) as systemd:
        (systemd.files.parent / "default").mkdir()
        (systemd.files.parent / "default/vault-redirector").write_text(
            "OPTIONS=-c /etc/vault-redirector/chain.pem -S 127.0.0.1:8500"
            " --ticket-key-state /run/vault-redirector/ticket-keys\n")
        # Credentials need this, and systemd does it itself only outside a container.
        systemd.run("mount", "--make-rshared", "/run")
        for unit in SOCKETS:
            systemd.install(unit)
        systemd.add((FILES / "socket.conf").read_text())
        systemd.add(
            "[Service]\nLoadCredential=key:/etc/%N/key.pem\n"
            "Environment=VAULT_REDIRECTOR_KEY_PATH=%d/key\n")
        consul = StandInConsul()
        consul.port = 8500  # The unit's.
        with consul:
            consul.set([entry("localhost", address="127.0.0.1", port=8200)])
            yield systemd


@pytest.fixture
def host_with_vault(binary, certificates, tmp_path):
    """A unit without sockets, and a function that sets its options: by default, working ones."""
    with Systemd(tmp_path, binary, certificates) as systemd, StandInVault(certificates) as vault:
        vault.leader = vault.origin
        (tmp_path / "etc/default").mkdir()
        systemd.replace(ca=certificates.ca)
        working = f"--vault-addr {vault.origin} --vault-cacert /etc/vault-redirector/ca.pem"

        def configure(options=working):
            (tmp_path / "etc/default/vault-redirector").write_text(
                "OPTIONS=-c /etc/vault-redirector/chain.pem -k /etc/vault-redirector/key.pem"
                f" --bind 127.0.0.1 {options}\n")

        yield systemd, configure


@pytest.mark.parametrize("preserve", ["restart", "no"])
def test_running_service_is_undisturbed(systemd, certificates, preserve):
    def state():
        return systemd.show("MainPID", "ActiveState", "NeedDaemonReload"), systemd.run(
            "stat", "--format=%n %F %u %i", "/run/vault-redirector",
            "/run/vault-redirector/ticket-keys", "/var/lib/vault-redirector/")

    systemd.add(f"[Service]\nRuntimeDirectoryPreserve={preserve}\n")
    systemd.run("systemctl", "start", *SOCKETS)
    systemd.systemctl("start")
    assert fetch(systemd, certificates.client_context())[0].status == 307
    before = state()
    text, code = diagnose(systemd, "--json")
    checks = {check["check"]: check["status"] for check in json.loads(text)["checks"]}
    assert checks["certificate"] == checks["active_node"] == "ok", text
    assert "--ticket-key-state" not in text
    assert (checks["passthrough"], code) == ("fail", 69)  # The node is down.
    assert state() == before
    assert fetch(systemd, certificates.client_context())[0].status == 307


def test_groups_that_the_sandbox_hides_are_not_misnamed(systemd):
    (systemd.files / "chain.pem").chmod(0o600)
    text, _ = diagnose(systemd)
    assert "Permission denied" in text and "65534" not in text, text
    assert "mode 600" in text and "chgrp " in text and "SupplementaryGroups=" in text, text


@pytest.mark.parametrize("name", ["vault-redirector/chain.pem", "vault-redirector"])
@pytest.mark.parametrize("private_users", ["yes", "no"])
def test_an_acl_is_named_where_group_and_mode_are_right(systemd, name, private_users):
    systemd.add(f"[Service]\nPrivateUsers={private_users}\n")
    path = systemd.files.parent / name
    os.chown(path, FIRST_ID, FIRST_ID + KEY_GROUP)
    subprocess.run(["setfacl", "-m", f"u:{FIRST_ID + 1001}:rX,g::-,o::-", path], check=True)
    text, code = diagnose(systemd)
    assert code == 69 and f"its ACL with `getfacl /etc/{name}`" in text, text
    assert "the service's groups" in text and "chmod" not in text, text
    # PrivateUsers= hides the file's group, so the advice covers both cases.
    assert "chgrp" not in text and ("`setfacl" in text) == (private_users == "yes"), text


def test_runbook_shows_a_failure_before_the_program_runs(host_with_vault):
    systemd, configure = host_with_vault
    configure()
    systemd.add("[Service]\nReadWritePaths=/missing\n")
    systemd.systemctl("start", check=False)
    command = steps("runbook")["It does not start"][0].typed
    wait_until(
        "systemd's line", lambda: "Failed at step NAMESPACE" in systemd.run("sh", "-c", command))


def test_stopped_or_failed_service_is_diagnosed_and_not_started(systemd):
    # Root could read this file, but the sandbox hides it.
    systemd.run("install", "-m", "644", "/etc/vault-redirector/key.pem", "/tmp/key.pem")
    systemd.add("[Service]\nEnvironment=VAULT_REDIRECTOR_KEY_PATH=/tmp/key.pem\n")
    text, code = diagnose(systemd)
    assert code == 69 and "/tmp/key.pem" in text and "No such file" in text, text
    assert systemd.show("ActiveState") == ["inactive"]
    assert systemd.run("systemctl", "is-active", *SOCKETS, check=False).split() == 2 * ["inactive"]

    systemd.add("[Service]\nExecStart=\nExecStart=/usr/local/bin/vault-redirector \\\n  --holt\n")
    systemd.systemctl("start", check=False)
    text, code = diagnose(systemd)
    assert code == 64 and "--holt" in text, text
    assert systemd.show("ActiveState") == ["failed"]

    systemd.add("[Service]\nEnvironmentFile=/etc/missing\n")
    text, code = diagnose(systemd)
    assert code == 71 and "could not run" in text, text

    systemd.add("[Service]\nExecStart=\nExecStart=/usr/bin/env vault-redirector\n")
    assert diagnose(systemd)[1] == 78


def test_exit_code_agrees_with_a_start(binary, certificates, tmp_path):
    def configure(line):
        (tmp_path / "etc/default/vault-redirector").write_text(
            "OPTIONS=-c /etc/vault-redirector/chain.pem -k /etc/vault-redirector/key.pem"
            f" --vault-addr {vault.origin} --vault-cacert /etc/vault-redirector/ca.pem\n{line}\n")

    with Systemd(tmp_path, binary, certificates) as systemd, StandInVault(certificates) as vault:
        vault.leader = vault.origin
        (tmp_path / "etc/default").mkdir()
        systemd.replace(ca=certificates.ca)
        systemd.install(SOCKETS[0])

        # Neither a socket unit that is only installed, nor a comment, is a fault.
        bind = "VAULT_REDIRECTOR_BIND=127.0.0.1"
        configure(f"{bind}\n#export A=b")
        text, code = diagnose(systemd)
        assert code == 0, text

        configure(f"{bind}\nexport CONSUL_HTTP_TOKEN=hunter2")
        text, code = diagnose(systemd)
        assert code == 78 and "/etc/default/vault-redirector:3:" in text, text
        assert "hunter2" not in text

        systemd.run("systemctl", "enable", "--runtime", SOCKETS[0])
        for line in (bind, "VAULT_REDIRECTOR_ADMIN=[::1]:8080"):
            configure(line)
            text, code = diagnose(systemd)
            assert code == 64, text
            systemd.systemctl("start", SOCKETS[0], check=False)
            assert systemd.show("ExecMainStatus") == ["64"]


def test_unix_socket_stays_with_the_service(systemd):
    with (systemd.files.parent / "group").open("a") as groups:
        groups.write("adm:x:4:\n")
    systemd.install("vault-redirector-admin.socket")
    systemd.systemctl("start", "vault-redirector-admin.socket")
    assert "active_node" in diagnose(systemd)[0]
    systemd.run(
        "curl", "-f", "--unix-socket", "/run/vault-redirector-admin.sock", "localhost/metrics")


def test_a_taken_port_fails_the_diagnosis_until_the_service_is_stopped(host_with_vault):
    systemd, configure = host_with_vault
    configure()
    with socket.create_server(("127.0.0.1", 0)) as other:
        address = f"127.0.0.1:{other.getsockname()[1]}"
        systemd.add(
            f"[Service]\nRestartSec=1h\nEnvironment=VAULT_REDIRECTOR_HEALTH_LISTEN={address}\n")
        systemd.systemctl("start", check=False)
        text, code = diagnose(systemd)
        assert code == 69 and "FAIL  service: " in text, text

    # The last lines of the block are the second attempt.
    (step,) = steps("setup")["By hand"]
    attempt = step.typed[step.typed.index("systemctl stop"):]
    systemd.run("sh", "-ec", attempt.replace(f"{SOCKETS[0]} ", ""))
    assert systemd.show("ActiveState") == ["active"]


@pytest.mark.slow
def test_a_service_that_does_not_serve_is_reported(host_with_vault):
    systemd, configure = host_with_vault

    def problems():
        text, code = diagnose(systemd, "--json")
        report = json.loads(text)
        assert code == (69 if report["status"] == "fail" else 0), text
        return [each for each in report["checks"] if each["status"] != "ok"]

    def repair(status, words):
        (check,) = problems()
        assert (check["check"], check["status"]) == ("service", status)
        assert words in check["message"]
        systemd.run("systemctl", *check["remedy"].split("systemctl ")[-1].split())
        assert problems() == []

    configure()
    repair("warn", "is inactive")
    systemd.add("[Service]\nRestartSec=1h\n")
    for options, status, words in [
        ("--holt", "fail", "has failed"),
        ("--vault-addr https://127.0.0.1:1 --vault-cacert /missing", "fail", "auto-restart"),
        ("--vault-addr https://127.0.0.1:1", "warn", "its status is: no active node"),
    ]:
        configure(options)
        systemd.systemctl("restart", check=False)
        configure()
        repair(status, words)


def test_it_fails_while_the_service_refuses_its_files(host_with_vault, certificates, tmp_path):
    systemd, configure = host_with_vault
    configure()
    systemd.systemctl("start")
    other = Authority(tmp_path / "other").issue(extensions="subjectAltName=DNS:other.example\n")
    systemd.replace(chain=other.certificate, key=other.key)
    systemd.wait_for_event("tls_reload_failed")
    wait_until("the failure", lambda: diagnose(systemd)[1] == 69)
    assert "FAIL  service: " in diagnose(systemd)[0]
    systemd.replace(chain=certificates.chain, key=certificates.key)
    text, code = diagnose(systemd)
    assert code == 0, text

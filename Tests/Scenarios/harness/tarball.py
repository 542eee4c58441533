"""Fixtures for a host under systemd on which set-up can run."""

import shutil

import pytest

from .systemd import FILES, UNIT, Systemd
from .vault import StandInVault

ENVIRONMENT = "/etc/default/vault-redirector"
RELAY = "--passthrough-listen 127.0.0.1:8082 --passthrough-proxy-protocol off"
VAULT_UNIT = """[Service]
ExecStart=/bin/sleep infinity
ExecStop=/bin/sh -c 'echo stopping >/run/own-stop; exit 1'
"""


@pytest.fixture
def host(binary, certificates, tmp_path, request):
    """The tarball's files, a unit of Vault, and the operator's files in /root."""
    host = Systemd(tmp_path, binary, certificates, newest=hasattr(request, "param"))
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


def command(vault, flags=""):
    return (
        "vault-redirector-setup --balancer haproxy -c chain.pem -k key.pem --vault-cacert ca.pem"
        f" --vault-seed {vault.origin} --bind 127.0.0.1 --drain-delay 0 {flags}")


def set_up(host, vault, flags=""):
    return shell(host, command(vault, flags))


def shell(host, script):
    """The output and the exit code."""
    output = host.run("sh", "-c", f"cd /root\n{script}\necho $?")
    text, _, code = output.rstrip().rpartition("\n")
    return text, int(code)


def contents(host):
    return host.run("sh", "-c", "find /etc -type l -o -type f -exec sha256sum {} + | sort")


def snapshot(host):
    return host.run("find", "/etc", "-printf", "%p %i %C@\\n"), host.show("MainPID")

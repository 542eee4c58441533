"""A reader's shell has no `set -e`. So where a line does harm after a failure, it is chained."""

import shutil
import subprocess

import pytest

from harness import handbook

SHELL = shutil.which("bash")
FAKES = (
    "awk", "aws", "cat", "cp", "install", "mkdir", "nomad", "rm", "scripts/image", "sed",
    "setfacl", "skopeo", "sudo", "systemctl", "vault-redirector", "vault-redirector-diagnose",
    "vault-redirector-install-certificate", "vault-redirector-setup")


@pytest.fixture
def calls_of(tmp_path):
    """Runs a block with fakes alone, of which the call that begins with `failing` fails."""
    for directory in ("scripts", "etc/default", "etc/systemd/system/vault-redirector.service.d"):
        (tmp_path / directory).mkdir(parents=True)
    for name in FAKES:
        (tmp_path / name).write_text(
            f'#!/bin/sh\ncall="{name} $*"\necho "$call" >>calls\n'
            'case $call in "$FAILING"*) exit 1 ;; esac\n')
        (tmp_path / name).chmod(0o755)

    def run(block, failing):
        (tmp_path / "calls").write_text("")
        subprocess.run(
            [SHELL, "-c", block.replace("/etc/", f"{tmp_path}/etc/")], cwd=tmp_path, check=False,
            env={"PATH": str(tmp_path), "FAILING": failing}, stdin=subprocess.DEVNULL, timeout=60)
        return (tmp_path / "calls").read_text()

    return run


@pytest.mark.parametrize(("page", "section", "failing", "harmful"), [
    ("aws", "The secret", "awk", "aws secretsmanager"),
    ("certificates", "Change the nodes' CA", "cp -vf", "cp new-ca.pem"),
    ("certificates", "Change the nodes' CA", "cp new-ca.pem", "vault-redirector-setup"),
    ("certificates", "Rotate Consul's token", "install", "rm"),
    ("fleet", "Container image", "scripts/image", "skopeo copy"),
    ("fleet", "Nomad", "nomad var put", "nomad job run"),
    ("fleet", "Rotate the certificate", "nomad var put", "nomad job run"),
    ("fleet", "Rotate the certificate", "vault-redirector --check", "nomad var put"),
    ("operations", "Move Consul to HTTPS", "setfacl", "vault-redirector-setup"),
    ("operations", "The drop-in by hand", "install", "systemctl daemon-reload"),
    ("own-unit", "Install the unit", "vault-redirector-install-certificate", "systemctl enable"),
    ("setup", "By hand", "vault-redirector-install-certificate", "install -g"),
    ("setup", "By hand", "install", "systemctl enable"),
    ("setup", "By hand", "vault-redirector-diagnose", "systemctl start")])
def test_the_harmful_command_runs_only_after_a_success(calls_of, page, section, failing, harmful):
    block = handbook.blocks(page, section)[-1]
    assert harmful in calls_of(block, failing="nothing")
    assert harmful not in calls_of(block, failing)


@pytest.mark.parametrize("directory", ["root", "root/redirector"])
def test_the_token_is_rotated_from_any_directory(tmp_path, directory):
    (block,) = handbook.blocks("certificates", "Rotate Consul's token")
    source = tmp_path / "root/redirector/consul-token"
    source.parent.mkdir(parents=True)
    source.write_text("old")
    (tmp_path / directory / "consul-token").write_text("new")
    block = block.replace("/root/", f"{tmp_path}/root/").replace("vault-redirector-setup", "echo")
    printed = subprocess.check_output([SHELL, "-c", block], cwd=tmp_path / directory, text=True)
    assert printed == f"--update CONSUL_HTTP_TOKEN_FILE={source}\n"
    assert list(tmp_path.rglob("consul-token")) == [source] and source.read_text() == "new"

"""The commands of the README and the trial run, and the setup pages name only flags that exist."""

import contextlib
import os
import pathlib
import re
import shlex
import shutil
import signal
import socket
import subprocess

import pytest

from harness import handbook, openbao
from harness.network import private_network
from harness.polling import wait_until

ROOT = pathlib.Path(__file__).resolve().parents[3]
README = (ROOT / "README.md").read_text()
(OWN_UNIT,) = handbook.blocks("own-unit", language="ini")
UNIT = (ROOT / "scripts/deploy/systemd/vault-redirector.service").read_text()


def commands() -> list[str]:
    blocks = re.findall(r"```sh\n(.*?)```", README + handbook.text("trial"), re.DOTALL)
    return re.sub(r"\\\n *| +#.*", "", "".join(blocks)).splitlines()


def exec_start() -> str:
    options = re.search(r'^Environment="OPTIONS=(.*)"$', UNIT, re.MULTILINE)[1]
    return re.search(r"^ExecStart=(.*)$", UNIT, re.MULTILINE)[1].replace("$OPTIONS", options)


def own_exec_start() -> str:
    return re.search(r"(?m)^ExecStart=(.*)$", OWN_UNIT.replace("\\\n", ""))[1]


def flags(text: str) -> set[str]:
    return set(re.findall(r"(?<![\w-])--[a-z][a-z-]*", text))


@pytest.fixture(scope="module")
def help_text(binary: str) -> str:
    """That of the daemon, and that of the setup command."""
    return "".join(
        subprocess.check_output([binary, *command, "--help"], text=True)
        for command in ([], ["--operator", "setup"]))


@pytest.mark.parametrize("command", [c for c in commands() if c.startswith("scripts/")])
def test_a_script_is_there_and_can_be_run(command):
    assert os.access(ROOT / shlex.split(command)[0], os.X_OK)


@pytest.mark.parametrize(
    "command",
    [c for c in commands() if c.startswith("vault-redirector ")]
    + [exec_start(), own_exec_start().replace("--cluster-id=", "--cluster-id=blue")])
def test_a_command_line_is_accepted(binary, certificates, tmp_path, command):
    certs = tmp_path / "certs"
    certs.mkdir()
    for name, path in (
        ("chain.pem", certificates.chain), ("key.pem", certificates.key),
        ("ca.pem", certificates.ca)
    ):
        (certs / name).symlink_to(path)
    (tmp_path / "vault-ca.pem").symlink_to(certificates.ca)
    words = [word.replace("/etc/vault-redirector/", "certs/") for word in shlex.split(command)[1:]]
    run = subprocess.run(
        [binary, *words, "--check-config"], cwd=tmp_path, capture_output=True, text=True)
    assert run.returncode == 0, run.stdout + run.stderr


def test_the_own_unit_needs_a_cluster_id(binary):
    words = shlex.split(own_exec_start())[1:]
    run = subprocess.run([binary, *words, "--check-config"], capture_output=True, text=True)
    assert run.returncode == 78 and "--cluster-id: the value is empty" in run.stdout + run.stderr


@pytest.mark.parametrize(
    "page", ["../README", "deploy", "trial", "install", "own-unit", "clients", "load-balancers"])
def test_flags_and_variables_exist(help_text, page):
    text = re.sub(r"(?ms)^```.*?^```", "", handbook.text(page))
    named = flags(" ".join(re.findall(r"`(-[^`]*)`", text)))
    named -= {"--connect-to", "--data-binary", "--fail", "--retry"}  # curl's
    for name in re.findall(r"VAULT_REDIRECTOR_(\w+)", handbook.text(page)):
        named.add("--" + name.lower().replace("_", "-"))
    assert named - {"--force-confold", "--follow"} <= flags(help_text)


def test_the_guide_the_readme_and_the_example_show_one_setup_command():
    (typed,) = handbook.commands("deploy", "Run the setup command")
    command = typed.removeprefix("cd /root/redirector && ")
    assert command.startswith("vault-redirector-setup ") and command in commands()
    example = (ROOT / "scripts/deploy/systemd/vault-redirector.env").read_text()
    assert command in re.sub(r"\\\n# *", "", example)
    (playbook,) = handbook.blocks("setup", "Ansible", "yaml")
    assert command in " ".join(playbook.split())


def test_the_guide_and_the_readme_show_one_rotation():
    (rotation,) = handbook.commands("certificates", "Rotate the certificate")
    assert rotation in commands()


@pytest.fixture
def checkout(binary, tmp_path):
    """What the quick start uses. OpenBao is `vault`, and `swift` installs the binary under test."""
    shutil.copytree(ROOT / "scripts/lib", tmp_path / "scripts/lib")
    shutil.copy(ROOT / "scripts/make-certs", tmp_path / "scripts")
    (tmp_path / "bin").mkdir()
    (tmp_path / "bin/vault").symlink_to(openbao.binary())
    (tmp_path / "bin/swift").write_text(
        '#!/bin/sh -e\n[ "$*" = "package experimental-install" ]\nmkdir -p ~/.swiftpm/bin\n'
        f"ln -s {shlex.quote(binary)} ~/.swiftpm/bin/vault-redirector\n")
    (tmp_path / "bin/swift").chmod(0o755)
    return tmp_path


@contextlib.contextmanager
def terminal(checkout, typed):
    """Runs commands in a shell whose home is the checkout, and ends them afterwards."""
    path = f"{checkout / 'bin'}:{os.environ['PATH']}"
    shell = subprocess.Popen(
        ["bash", "-ec", typed], cwd=checkout, stdin=subprocess.DEVNULL, start_new_session=True,
        env={**os.environ, "HOME": str(checkout), "PATH": path})
    try:
        yield shell
    finally:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(shell.pid, signal.SIGKILL)
        shell.wait()


def wait_until_listening(shell, port):
    def is_listening():
        assert shell.poll() is None, f"{shell.args[-1]} has ended"
        with socket.socket() as client:
            return client.connect_ex(("127.0.0.1", port)) == 0

    wait_until(f"a listener on port {port}", is_listening)


def test_the_quick_start_gives_a_redirect_as_typed(checkout):
    section = handbook.sections("../README")["Quick start"]
    start_vault = re.search(r"`(vault server [^`]+)`", section)[1]
    (install_and_run,) = handbook.blocks("../README", "Quick start")
    (session,) = handbook.blocks("../README", "Quick start", language="console")
    request, *expected = session.removeprefix("$ ").splitlines()

    with private_network(), terminal(checkout, start_vault) as vault:
        wait_until_listening(vault, 8200)
        with terminal(checkout, install_and_run) as redirector:
            wait_until_listening(redirector, 8080)
            response = subprocess.check_output(request, shell=True, cwd=checkout, text=True)
    assert expected[0].startswith("HTTP/1.1 307 ")
    assert set(expected) <= set(response.splitlines())


def test_the_check_shows_a_redirect(serving, certificates, tmp_path):
    (curl,) = [each for each in handbook.commands("trial") if each.startswith("curl -i --cacert ")]
    (tmp_path / "certs").symlink_to(certificates.directory)
    curl = curl.replace(":8080", f":{serving().port}")
    assert subprocess.check_output(curl, shell=True, cwd=tmp_path).startswith(b"HTTP/1.1 307 ")

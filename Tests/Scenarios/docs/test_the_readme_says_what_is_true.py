"""The commands of the README and the trial run, and the setup pages name only flags that exist."""

import os
import pathlib
import re
import shlex
import shutil
import subprocess

import pytest

from harness import handbook
from harness.consul import entry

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
    return subprocess.run([binary, "--help"], capture_output=True, text=True, check=True).stdout


def test_there_are_commands():
    assert {"scripts/demo", "scripts/test"} <= set(commands())
    assert sum(command.startswith("vault-redirector ") for command in commands()) >= 2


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
    named -= {"--balancer", "--pause", "--update"}  # vault-redirector-setup's
    assert named - {"--force-confold", "--follow"} <= flags(help_text)


def test_the_guide_the_readme_and_the_example_show_one_setup_command():
    (typed,) = handbook.commands("deploy", "Run set-up")
    command = typed.removeprefix("cd /root/redirector && ")
    assert command.startswith("vault-redirector-setup ") and command in commands()
    example = (ROOT / "scripts/deploy/systemd/vault-redirector.env").read_text()
    assert command in re.sub(r"\\\n# *", "", example)


def test_only_one_page_has_a_whole_unit():
    pages = [ROOT / "README.md", *(ROOT / "docs").glob("*.md")]
    start = r"(?m)^ExecStart=\S*/vault-redirector "
    found = [page.name for page in pages if re.search(start, page.read_text())]
    assert found == ["own-unit.md"]


def test_the_first_commands_work_without_certificates(
    redirector, consul, help_text, tmp_path, monkeypatch
):
    shutil.copytree(ROOT / "scripts/lib", tmp_path / "scripts/lib")
    shutil.copy(ROOT / "scripts/make-certs", tmp_path / "scripts")
    monkeypatch.chdir(tmp_path)
    _, start, curl = handbook.blocks("../README", "vault-redirector")
    [expected] = handbook.blocks("../README", "vault-redirector", language="text")
    *_, prepare, serve = start.splitlines()
    subprocess.run(prepare, shell=True, check=True)
    program, *words = shlex.split(serve.replace("127.0.0.1:8500", consul.address))
    assert program == "vault-redirector"
    run = redirector(*words)
    port = re.search(r"on port (\d+)", README)[1]

    def response() -> list[str]:
        command = curl.replace(f":{port}/", f":{run.port}/")
        return subprocess.check_output(command, shell=True, text=True).splitlines()

    assert response()[0].startswith("HTTP/1.1 503 ")

    consul.set([entry("vault-a")])
    run.wait_for_event("active_node_changed")
    assert set(expected.splitlines()) <= set(response())
    assert re.search(rf"--port <[^(]*\(default:\s+{port}\)", help_text)


def test_the_check_shows_a_redirect(serving, certificates, tmp_path):
    (curl,) = [each for each in handbook.commands("trial") if each.startswith("curl -i --cacert ")]
    (tmp_path / "certs").symlink_to(certificates.directory)
    curl = curl.replace(":8080", f":{serving().port}")
    assert subprocess.check_output(curl, shell=True, cwd=tmp_path).startswith(b"HTTP/1.1 307 ")

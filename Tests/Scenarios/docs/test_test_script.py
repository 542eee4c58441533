"""How scripts/test ends, in a copy that has fake builds and one scenario."""

import os
import pathlib
import shutil
import signal
import subprocess

import pytest

from harness.certs import REPOSITORY
from harness.polling import wait_until

NOTHING_IS_INSTALLED = """
need_units() { :; }
need_tiers() { :; }
need_package() { :; }
need_release_build() { :; }
need_release_test() { :; }
fresh_system() { :; }
site_system() { :; }
lintian() { :; }
nproc() { echo 1; }
"""
# Like the harness, it gives its server a session of its own. Nothing stops that server, as after an
# interruption in the middle of a fixture.
SCENARIO_WITH_A_SERVER = """
import signal, subprocess, pytest

{mark}
def test_server():
    subprocess.Popen(["{checkout}/scripts/linger", "server"], start_new_session=True)
    signal.pause()
"""
LINGER = 'echo $$ >"$(dirname "$0")/../$1.pid"; exec sleep 900'
BACKGROUND_JOB = 'exec setsid --wait "$(dirname "$0")/../linger" background'


def write_script(path, body):
    path.write_text(f"#!/bin/sh\n{body}\n")
    path.chmod(0o755)


@pytest.fixture
def checkout(tmp_path):
    shutil.copytree(REPOSITORY / "scripts", tmp_path / "scripts")
    suite = tmp_path / "Tests/Scenarios"
    shutil.copytree(REPOSITORY / "Tests/Scenarios/harness", suite / "harness")
    shutil.copy(REPOSITORY / "Tests/Scenarios/pytest.ini", suite)
    (suite / "test_one.py").write_text(
        "import pytest\n\ndef test_default(): pass\n\n"
        "@pytest.mark.packaging\ndef test_packaging(): pass\n")
    with (tmp_path / "scripts/lib/install.sh").open("a") as library:
        library.write(NOTHING_IS_INSTALLED)
    write_script(tmp_path / "scripts/linger", LINGER)
    write_script(tmp_path / "scripts/package", "echo fake.deb")
    write_script(tmp_path / "scripts/test-release", 'echo "<testsuite/>" >"$2"')
    return tmp_path


def start(checkout, *arguments):
    """As a job of a shell at a terminal, which has a process group of its own."""
    environment = {
        name: value for name, value in os.environ.items() if not name.startswith("PYTEST_")}
    with (checkout / "output").open("w") as output:
        return subprocess.Popen(
            ["env", "--default-signal=INT", checkout / "scripts/test", *arguments],
            env=environment | {"REDIRECTOR_BINARY": "/bin/true"}, process_group=0,
            stdin=subprocess.DEVNULL, stdout=output, stderr=output)


def pid_of(checkout, name):
    file = checkout / f"{name}.pid"
    return int(wait_until(f"the {name}", lambda: file.exists() and file.read_text(), 120))


def is_running(pid):
    return pathlib.Path(f"/proc/{pid}").exists()


@pytest.mark.parametrize(("arguments", "key", "code"), [
    ((), signal.SIGINT, -signal.SIGINT), (("--tier", "packaging"), signal.SIGINT, -signal.SIGINT),
    (("--tier", "packaging"), signal.SIGQUIT, 143)], ids=["default", "packaging", "quit"])
def test_one_ctrl_c_ends_the_script_its_background_and_the_servers(checkout, arguments, key, code):
    mark = "@pytest.mark.packaging" if arguments else ""
    (checkout / "Tests/Scenarios/test_one.py").write_text(
        SCENARIO_WITH_A_SERVER.format(mark=mark, checkout=checkout))
    write_script(checkout / "scripts/lib/swift", BACKGROUND_JOB)
    write_script(checkout / "scripts/test-release", 'exec "$(dirname "$0")/lib/swift"')
    script = start(checkout, *arguments)
    pids = [pid_of(checkout, name) for name in ("server", "background")]
    try:
        os.killpg(script.pid, key)
        assert script.wait(120) == code, (checkout / "output").read_text()
        assert not any(map(is_running, pids))
    finally:
        for pid in filter(is_running, pids):
            os.kill(pid, signal.SIGKILL)


def test_a_compile_error_in_the_unit_tests_counts_as_a_failure(checkout):
    write_script(checkout / "scripts/lib/swift", "echo 'error: expected expression'; exit 1")
    assert start(checkout).wait() == 1
    output = (checkout / "output").read_text()
    assert "error: expected expression" in output
    assert output.splitlines()[-1] == "1 passed, 1 failed"


def test_a_run_without_tests_counts_as_a_failure(checkout):
    write_script(
        checkout / "scripts/lib/swift",
        'for word; do case $word in *.xml) echo "<testsuite/>" >"$word" ;; esac; done')
    assert start(checkout, "--unit").wait() == 1
    assert (checkout / "output").read_text().splitlines()[-1] == "0 passed, 1 failed"


def test_the_reason_why_the_previous_release_cannot_be_built_is_printed(checkout):
    """The copy is no git repository, so the clone of the previous release fails."""
    assert start(checkout, "--tier", "packaging").wait() == 1
    output = (checkout / "output").read_text()
    assert f"repository '{checkout}' does not exist" in output
    assert output.splitlines()[-1] == "1 passed, 1 failed"

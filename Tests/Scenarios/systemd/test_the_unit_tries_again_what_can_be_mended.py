"""The systemd unit checks its options, and does not restart if they can never work.

It hides nothing that the program needs.
"""

import pathlib
import re
import shlex
import subprocess

import pytest

ROOT = pathlib.Path(__file__).resolve().parents[3]
UNIT = (ROOT / "scripts/deploy/systemd/vault-redirector.service").read_text()


def values(name: str) -> list[str]:
    """The values of a setting, in the unit's order, with $OPTIONS filled in."""
    found = re.findall(rf"^{name}=(.*)$", UNIT, re.MULTILINE)
    options = re.search(r'^Environment="OPTIONS=(.*)"$', UNIT, re.MULTILINE)
    return [value.replace("$OPTIONS", options[1]) for value in found] if options else found


def value(name: str) -> str:
    [found] = values(name)
    return found


def run(command: str, binary, directory: pathlib.Path, *more: str) -> int:
    """The exit code of a command in the unit, with `directory` as /etc/vault-redirector."""
    _, *words = shlex.split(command.replace("/etc/vault-redirector", str(directory)))
    return subprocess.run(
        [binary, *words, *more], stdin=subprocess.DEVNULL, capture_output=True,
        timeout=60).returncode


@pytest.fixture
def directory(tmp_path, certificates):
    for name, path in (("chain.pem", certificates.chain), ("key.pem", certificates.key)):
        (tmp_path / name).symlink_to(path)
    return tmp_path


def test_the_options_are_judged_before_a_start(binary, directory):
    before = values("ExecStartPre")[-1]
    assert "--check-config" in before
    assert before.replace("--check-config ", "").lstrip("-") == value("ExecStart")
    assert run(before, binary, directory) == 0
    (directory / "key.pem").unlink()
    assert run(before, binary, directory) == 78


# Faults at a start: the exit code, and whether another start can help. An agent may not have
# written a file yet, or only one of two that belong together.
FAULTS = {
    "wrong use": (64, False, lambda directory: None, ["--no-such-option"]),
    "a missing file": (66, True, lambda directory: (directory / "key.pem").unlink(), []),
    "an unfit file": (78, True, lambda directory: swap(directory, "key.pem", "nothing"), []),
}


def swap(directory: pathlib.Path, name: str, content: str):
    (directory / name).unlink()
    (directory / name).write_text(content)


@pytest.mark.parametrize("why", FAULTS)
def test_only_what_can_never_start_is_not_tried_again(binary, directory, why):
    code, is_tried_again, spoil, more = FAULTS[why]
    spoil(directory)
    assert run(value("ExecStart"), binary, directory, *more) == code
    assert (str(code) not in value("RestartPreventExitStatus").split()) == is_tried_again
    # For this, systemd counts only the exit codes of the main process (systemd.service(5)). If a
    # command before it failed the start, systemd would try again each second for ever. So that
    # command only reports the fault, and the start itself fails.
    assert value("Restart") == "always" and value("StartLimitIntervalSec") == "0"
    assert all(command.startswith("-") for command in values("ExecStartPre"))


def test_it_leaves_no_core_and_knows_this_machines_addresses():
    assert value("LimitCORE") == "0"
    assert {"AF_INET", "AF_INET6", "AF_UNIX", "AF_NETLINK"} == (
        set(value("RestrictAddressFamilies").split()))


def test_the_example_of_an_environment_is_understood(binary, tmp_path):
    """Also the settings that are comments, but for the file that is only there on a real host."""
    text = (ROOT / "scripts/deploy/systemd/vault-redirector.env").read_text()
    settings = dict(re.findall(r"^#?([A-Z_]+)=(.*)$", text, re.MULTILINE))
    token = tmp_path / "token"
    token.write_text("secret")
    assert settings.pop("CONSUL_HTTP_TOKEN_FILE") and settings.pop("OPTIONS")
    done = subprocess.run(
        [binary, "--check-config", "127.0.0.1:8500"], capture_output=True, text=True, timeout=60,
        env={**settings, "CONSUL_HTTP_TOKEN_FILE": str(token)})
    assert len(settings) == 3 and done.returncode == 0, done.stdout + done.stderr


def test_the_socket_outlasts_the_service_s_own_attempts():
    """Otherwise a key that comes a minute late would leave the service down for ever."""
    text = "".join(
        (ROOT / "scripts/deploy/systemd" / name).read_text()
        for name in ("vault-redirector.socket", "socket.conf"))
    number = lambda pattern: int(re.search(rf"^{pattern}$", text, re.MULTILINE)[1])
    attempts = 60 * number(r"TriggerLimitIntervalSec=(\d+)min") / number(r"RestartSec=(\d+)s")
    assert number(r"TriggerLimitBurst=(\d+)") > attempts

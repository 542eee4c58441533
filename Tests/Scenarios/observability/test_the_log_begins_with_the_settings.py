"""The first line of the log has all that was set, and where, also without -v; no secret is in
it."""

import shlex
import socket
import subprocess

import pytest

from harness.redirector import event_of
from harness.sanitizers import SANITIZER_OPTIONS

SECRET = "hvs.SECRET"


@pytest.fixture
def first_line(binary):
    """Starts the binary, and returns the pairs of its first line."""

    def start(*arguments, **environment) -> dict[str, str]:
        process = subprocess.Popen(
            [binary, *map(str, arguments)], stdin=subprocess.DEVNULL, stderr=subprocess.PIPE,
            text=True, env=environment)
        try:
            line = process.stderr.readline()
        finally:
            process.kill()
            process.communicate()
        assert "event=starting" in line, line
        return dict(word.split("=", 1) for word in shlex.split(line))

    return start


def test_all_places_are_told_apart(first_line, tmp_path):
    options = tmp_path / "options"
    options.write_text("--hold 7\n--require-tag 'two words'\n-p 3\n")
    line = first_line(
        "-S", "-P1", "-P", "0", f"@{options}", "--workers=1", "-p4", "127.0.0.1:1",
        VAULT_REDIRECTOR_PORT="1", VAULT_REDIRECTOR_SERVICE="openbao",
        CONSUL_HTTP_ADDR="127.0.0.1:2", CONSUL_NAMESPACE="team", VAULT_SKIP_VERIFY="1")
    assert line["level"] == "info" and line["workers"] == "1" and line["connections"].isdigit()
    # Without the values that others replace, and without variables that are not in force.
    assert line["command_line"] == "--https --port=0 --workers=1 --poll-interval=4 127.0.0.1:1"
    assert line["files"] == f"@{options} --hold=7 --require-tag='two words'"
    assert line["environment"] == "--service=openbao CONSUL_NAMESPACE=team"


@pytest.mark.parametrize(("words", "meant"), [
    ("-SP0", "--https --port=0"), ("-SP=0", "--https --port=0"),
    ("-vSp5 -P=0", "--verbose --https --poll-interval=5 --port=0"),
    ("--poll 7 --port=0", "--poll-interval=7 --port=0"),
    ("-SP 0 --checki=a=b", "--https --port=0 --checkid=a=b")])
def test_command_lines_of_0_2_0_are_understood(first_line, words, meant):
    assert first_line(*words.split(), "127.0.0.1:1")["command_line"] == f"{meant} 127.0.0.1:1"


def test_the_default_log_says_when_it_listens_and_when_it_stops(binary):
    # The listening socket never responds, so discovery has nothing to report.
    with socket.create_server(("127.0.0.1", 0)) as consul, subprocess.Popen(
        [binary, "-P0", f"127.0.0.1:{consul.getsockname()[1]}"], stderr=subprocess.PIPE, text=True,
        env=SANITIZER_OPTIONS,
    ) as process:
        lines = [process.stderr.readline() for _ in range(2)]
        process.terminate()
        lines += process.stderr.readlines()
    assert list(map(event_of, lines)) == ["starting", "listening", "stopped"]
    assert all("level=info" in line for line in lines)


def test_an_option_without_effect_is_a_warning(redirector):
    line = redirector("--tls-min", "1.3", "127.0.0.1:1").wait_for_event("config_warning")
    assert "level=warning" in line and "--tls-min: has no effect without --cert-path" in line


def test_secrets_are_masked(first_line):
    line = first_line(
        "-P0", CONSUL_HTTP_ADDR="127.0.0.1:1", CONSUL_HTTP_TOKEN=SECRET,
        CONSUL_HTTP_AUTH=f"me:{SECRET}")
    assert line["environment"] == (
        "CONSUL_HTTP_ADDR=127.0.0.1:1 CONSUL_HTTP_AUTH=*** CONSUL_HTTP_TOKEN=***")
    assert SECRET not in str(line)


def test_what_asks_vault(first_line, certificates):
    line = first_line(
        "-P0", "--vault-addr", "https://127.0.0.1:1", BAO_CACERT=str(certificates.ca),
        VAULT_CACERT="/not/read", CONSUL_HTTP_TOKEN=SECRET)
    assert line["environment"] == f"BAO_CACERT={certificates.ca}"


def test_a_long_list_is_whole(first_line):
    nodes = [
        f"--vault-addr=https://vault-{number}.{'x' * 60}.example.com:8200" for number in range(100)]
    assert first_line("-P0", *nodes)["command_line"] == " ".join(["--port=0", *nodes])

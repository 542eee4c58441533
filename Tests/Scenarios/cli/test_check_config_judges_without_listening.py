"""--check-config loads everything, prints what is in force and what is wrong, and never listens."""

import datetime
import os
import pty
import socket
import subprocess

import pytest

from harness import rights
from harness.authority import AUTHORITY, Authority
from harness.consul import StandInConsul, entry

CONSUL = "127.0.0.1:8500"
DAYS = datetime.timedelta(days=1)


@pytest.fixture(scope="module")
def check(binary):
    """Runs it, and returns the exit code and the printed lines without the verdict."""

    def run(*arguments):
        done = subprocess.run(
            [binary, "--check-config", *map(str, arguments)], stdin=subprocess.DEVNULL,
            capture_output=True, text=True, timeout=60, env={"VAULT_REDIRECTOR_PORT": "0"})
        *lines, verdict = (done.stdout + done.stderr).splitlines()
        assert verdict.startswith(f"configuration is {'invalid' if done.returncode else 'valid'}")
        return done.returncode, lines

    return run


@pytest.fixture(scope="module")
def pki(tmp_path_factory):
    directory = tmp_path_factory.mktemp("check")
    root = Authority(directory / "root")
    return root, Authority(directory / "intermediate", "Intermediate", issuer=root), directory


def tls(certificates):
    return ["-S", "-c", certificates.chain, "-k", certificates.key]


def test_each_error_has_a_line(check, certificates, tmp_path):
    words = ["-S", "-c", certificates.chain, "-k", "/missing/key", "--vault-cacert", "/missing/ca"]
    code, lines = check(*words, "--bind", "192.0.2.1", "--vault-addr", "https://127.0.0.1:1")
    assert code == 78 and all(line.startswith("error: ") for line in lines)
    assert [line.split()[1] for line in lines] == ["--vault-cacert:", "--key-path:"]
    code, [line] = check("--bind", "192.0.2.1", CONSUL)
    assert code == 78 and line.startswith("error: --bind, --port: cannot listen on 192.0.2.1:0")


def test_a_socket_that_was_left_stays(check, tmp_path):
    with socket.socket(socket.AF_UNIX) as left:
        left.bind(str(tmp_path / "socket"))
    assert check("--admin", f"unix:{tmp_path}/socket", CONSUL)[0] == 0
    assert (tmp_path / "socket").is_socket()


def test_a_port_in_use_may_be_the_running_process_s(check):
    with socket.create_server(("127.0.0.1", 0)) as server:
        place = "127.0.0.1:%d" % server.getsockname()[1]
        assert check("--admin", place, CONSUL) == check(CONSUL)


def test_the_path_of_a_unix_socket_is_judged(check, tmp_path):
    socket_path, file = tmp_path / "socket", tmp_path / "file"
    file.touch()
    with socket.socket(socket.AF_UNIX) as running:
        for _ in range(2):
            # First there is nothing, and then the running process.
            assert check("--admin", f"unix:{socket_path}", CONSUL)[0] == 0
            if not socket_path.exists():
                running.bind(str(socket_path))
                running.listen()
    code, [line] = check("--admin", f"unix:{file}", CONSUL)
    assert code == 78 and line.startswith(f"error: --admin: cannot listen on {file}: ")
    # The service's directory is made at its start.
    code, [line, *_] = check("--admin", f"unix:{tmp_path}/none/x", CONSUL)
    assert code == 0 and line.startswith("warning: --admin: cannot listen on ")


def test_a_ca_that_verifies_no_node_is_noticed(binary, pki, tmp_path):
    root = pki[0].certificate.read_text()
    expired = Authority(tmp_path / "other").issue(
        "Old", extensions=AUTHORITY, start=-9 * DAYS, end=-DAYS)
    hashed, plain = tmp_path / "hashed", tmp_path / "plain"
    for directory in (hashed, plain):
        directory.mkdir()
        (directory / "ca.pem").write_text(root)
    subprocess.run(["openssl", "rehash", hashed], check=True)

    def run(name, value):
        if isinstance(value, str):
            file = tmp_path / "ca.pem"
            file.write_text(value)
            value = file
        done = subprocess.run(
            [binary, "--check-config", "--vault-addr", "https://127.0.0.1:1"], capture_output=True,
            text=True, timeout=60, env={"VAULT_REDIRECTOR_PORT": "0", name: str(value)})
        return done.returncode, done.stdout.splitlines()[0]

    old = expired.certificate.read_text()
    trusted = subprocess.run(
        ["openssl", "x509", "-trustout"], input=root, check=True, capture_output=True,
        text=True).stdout
    for name, value, code, words in [
        ("VAULT_CACERT", root, 0, "TLS: none"), ("VAULT_CACERT", old + root, 0, "TLS: none"),
        ("VAULT_CACERT", old, 0, "`CN=Old` expired at "),
        ("VAULT_CACERT", root.replace("\n", "\n  "), 0, "TLS: none"),
        ("VAULT_CACERT", " " + root, 0, "TLS: none"),
        ("VAULT_CACERT", root[:400], 78, "is damaged"),
        ("VAULT_CACERT", "#" + old + root, 0, "TLS: none"),
        ("VAULT_CACERT", trusted, 0, "TLS: none"),
        ("VAULT_CAPATH", hashed, 0, "TLS: none"),
        ("VAULT_CAPATH", plain, 0, "TLS: none"),
    ]:
        result, line = run(name, value)
        assert (result, words in line) == (code, True), line


def test_the_file_of_ticket_keys_is_judged(check, certificates, tmp_path):
    state = tmp_path / "state"
    words = [*tls(certificates), "--ticket-key-state"]
    assert not any("warning" in line for line in check(*words, state, CONSUL)[1])
    assert not state.exists()
    state.write_text("something else")
    for path, reason in {
        state: "has other content", tmp_path: "is a directory",
        tmp_path / "none/state": "does not exist",
    }.items():
        code, lines = check(*words, path, CONSUL)
        assert code == 0
        assert (
            lines[0].startswith(f"warning: --ticket-key-state: {path}: ") and reason in lines[0]
        ), lines


@rights.CHOWN.mark
def test_another_user_s_file_of_ticket_keys_may_be_the_service_s(check, certificates, tmp_path):
    state = tmp_path / "state"
    words = [*tls(certificates), "--ticket-key-state"]
    state.write_text("something else")
    os.chown(state, 61184, -1)
    assert not any("warning" in line for line in check(*words, state, CONSUL)[1])


def on_a_terminal(binary, *arguments) -> tuple[int, list[str]]:
    ours, terminal = pty.openpty()
    with os.fdopen(ours, "rb", buffering=0) as output:
        process = subprocess.Popen(
            [binary, "--check-config", *arguments], stdin=subprocess.DEVNULL, stdout=terminal,
            env={"VAULT_REDIRECTOR_PORT": "0"})
        os.close(terminal)
        text = b""
        try:
            while piece := output.read(4096):
                text += piece
        except OSError:  # EIO: the process has ended.
            pass
    return process.wait(60), text.decode().splitlines()[:-1]


def test_only_a_terminal_waits_for_consul(binary, check):
    with StandInConsul() as consul:
        address = f"127.0.0.1:{consul.port}"
        consul.set([entry("vault-a")])
        code, plain = check(address)
        assert code == 0 and consul.requests == []
        assert on_a_terminal(binary, address) == (0, plain) and consul.requests != []
        consul.hang()
        code, [warning, *rest] = on_a_terminal(binary, address)
        assert (code, rest) == (0, plain) and warning.startswith("warning: no active node: ")
    code, [warning, *rest] = on_a_terminal(binary, address)
    assert (code, rest) == (0, plain) and warning.startswith("warning: no active node: ")

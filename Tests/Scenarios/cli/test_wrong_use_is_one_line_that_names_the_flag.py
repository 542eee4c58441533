"""Wrong options or files: one line, an exit code of sysexits.h, no prompt and no secret."""

import os
import pty
import select
import signal
import socket
import subprocess

import pytest

CONSUL = "127.0.0.1:8500"
SECRET = "hvs.SECRET"

# One for each exit code. Tests/ConfigurationTests has the tables.
USAGE = [(["--nope", CONSUL], "--nope")]
UNREADABLE = [(["-S", "-c", "{missing}", "-k", "{key}", CONSUL], "--cert-path")]
UNFIT = [(["-S", "-c", "{chain}", "-k", "{rsa_key}", CONSUL], "--key-path")]

CANNOT_BIND = [
    (["--bind", "192.0.2.1", CONSUL], "--bind"),
    (["--bind", "127.0.0.1", "-P", "{taken}", CONSUL], "--port"),
    (["--bind", "127.0.0.1", "-P", "0", "--admin", "127.0.0.1:{taken}", CONSUL], "--admin"),
    (["-P", "0", "--health-listen", "127.0.0.1:{taken}", CONSUL], "--health-listen"),
]

TABLE = [
    pytest.param(code, arguments, flag, id=f"{code}-{' '.join(arguments) or 'nothing'}")
    for code, rows in ((64, USAGE), (66, UNREADABLE), (78, UNFIT), (71, CANNOT_BIND))
    for arguments, flag in rows
]


@pytest.fixture(scope="module")
def words(certificates, tmp_path_factory):
    """The values for the names in braces in the table."""
    directory = tmp_path_factory.mktemp("wrong-use")
    encrypted = directory / "encrypted.pem"
    subprocess.run(
        ["openssl", "ec", "-in", certificates.key, "-aes256", "-passout", f"pass:{SECRET}",
         "-out", encrypted], check=True, stderr=subprocess.DEVNULL)
    return {
        "chain": certificates.chain, "key": certificates.key, "rsa_key": certificates.rsa_key,
        "encrypted": encrypted,
        "missing": directory / "missing.pem",
    }


@pytest.fixture(scope="module")
def taken():
    """A port on which another program listens."""
    with socket.create_server(("127.0.0.1", 0)) as server:
        yield server.getsockname()[1]


def check(line, flag):
    assert line.startswith("vault-redirector: ") and len(line) < 300
    assert flag in line
    assert SECRET not in line


@pytest.mark.parametrize(("code", "arguments", "flag"), TABLE)
def test_wrong_use(binary, words, taken, code, arguments, flag):
    named = [word.format(**words, taken=taken) for word in arguments]
    done = subprocess.run(
        [binary, *named], stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=60,
        env={"VAULT_REDIRECTOR_PORT": "0"})
    assert done.returncode == code, done.stderr
    assert done.stdout == ""
    [line] = done.stderr.splitlines()
    check(line, flag)


def test_an_encrypted_key_is_refused_on_a_terminal_without_a_prompt(binary, words, certificates):
    pid, terminal = pty.fork()
    if pid == 0:
        os.execv(binary, [
            binary, "-S", "-c", str(certificates.chain), "-k", str(words["encrypted"]), CONSUL])
    output = b""
    while select.select([terminal], [], [], 60)[0]:
        try:
            output += os.read(terminal, 65536)
        except OSError:  # EIO: no process has the other side open any more.
            break
    else:
        os.kill(pid, signal.SIGKILL)
    _, status = os.waitpid(pid, 0)
    assert os.waitstatus_to_exitcode(status) == 78, output
    [line] = output.decode().splitlines()
    check(line, "--key-path")


def test_a_secret_in_the_environment_is_never_shown(binary):
    done = subprocess.run(
        [binary, "-vv", "127.0.0.1:8500", "--bind", "192.0.2.1"], stdin=subprocess.DEVNULL,
        capture_output=True, text=True, timeout=60, env={"CONSUL_HTTP_TOKEN": SECRET})
    assert done.returncode == 71
    assert SECRET not in done.stdout + done.stderr

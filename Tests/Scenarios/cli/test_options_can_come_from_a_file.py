"""@FILE stands for the options in that file, one on each line, as if they were on the command
line."""

import os
import pathlib
import subprocess
import tempfile

import pytest

from harness.sandbox import FILES, UNIT, Sandbox, Sandboxed, Unit, obstacle

CONSUL = "127.0.0.1:8500"


@pytest.fixture
def check(binary, tmp_path):
    """Runs --check-config with a file of this text; returns the exit code and the lines."""
    path = tmp_path / "options"

    def run(text: str, *more: str, before: tuple[str, ...] = (), environment=None):
        path.write_text(text)
        done = subprocess.run(
            [binary, "--check-config", *before, f"@{path}", *more], stdin=subprocess.DEVNULL,
            capture_output=True, text=True, timeout=60, env=environment or {})
        assert done.stderr == ""
        return done.returncode, done.stdout.replace(str(path), "FILE").splitlines()

    return run


def test_a_run_has_them(redirector, tmp_path, certificates):
    path = tmp_path / "my options"
    path.write_text(
        f"# TLS\n\n-S\n  --cert-path\t{certificates.chain}\n-k{certificates.key}  # the key\r\n"
        f"--bind=127.0.0.1\n--require-tag 'a # b'\n--require-tag \"it's\"\n{CONSUL}")
    run = redirector(f"@{path}")
    assert (run.listeners[0].address, run.listeners[0].transport) == ("127.0.0.1", "tls")
    start = run.settings
    assert "--require-tag='a # b' --require-tag=\\\"it's\\\" 127.0.0.1:8500" in start


@pytest.mark.parametrize(("text", "error"), [
    ("\n--port http", "FILE:2: The value 'http' is invalid for '--port <number>'"),
    ("-S\n-Phttp", "FILE:2: The value 'http' is invalid for '-P <number>'"),
    ("--prot 1", "FILE:1: Unknown option '--prot'"),
    ("# a\n--bind 127.0.0.1\n--bind here\n--bind ::1", "FILE:3: --bind: `here` is not"),
    ("--service\n127.0.0.1:1", "FILE:1: --service: its value is missing"),
    ("-S -I", "FILE:1: -S: more follows; write one option on a line"),
    ("--service a b", "FILE:1: --service: more follows"),
    ("--service 'a", "FILE:1: a quote has no end"),
    ("\n@other", "FILE:2: a file of options cannot name another one"),
    ("--", "FILE:1: -- is for the command line alone"),
    ("--hold 1\n--hold 2", "FILE:2: --hold: is given twice"),
    ("--service ''", "FILE:1: --service: an empty value"),
    ("-S\n--tls-min 1.3", "FILE:2: --tls-min: has no effect without --cert-path"),
    ("127.0.0.1:1\n127.0.0.1:2", "FILE:2: CONSUL_HOST_PORT: is given twice"),
    ("-S\nCONSUL_HTTP_TOKEN=secret", "FILE:2: CONSUL_HTTP_TOKEN: is a variable"),
    ("secret", "FILE:1: neither an option nor Consul's address"),
    ("secret=", "FILE:1: neither an option nor Consul's address"),
    ("token: secret", "FILE:1: neither an option nor Consul's address"),
    ("token=secret:1", "FILE:1: neither an option nor Consul's address"),
    ("--token secret", "FILE:1: Unknown option '--token'"),
    ("--poll 0", "FILE:1: The value '0' is invalid for '--poll-interval"),
    ("-S\n-k /missing/a\n--cert-path /missing/b", "FILE:2: --key-path: /missing/a: cannot be read"),
])
def test_an_error_names_its_line(check, text, error):
    code, lines = check(text, CONSUL)
    assert code == 78
    assert lines[0].startswith(f"error: {error}"), lines
    assert "secret" not in lines[0]


def test_an_error_beside_the_file_does_not_name_it(check):
    code, [line] = check("--bind 127.0.0.1", "--bind", "there", CONSUL)
    assert code == 78 and line.startswith("error: --bind: `there` is not")


def test_the_rules_of_the_command_line_apply(check):
    assert check("--hold 1", "--hold", "2", CONSUL) == (
        78, ["error: FILE:1: --hold: is given twice, and takes one value"])
    # The last one counts for the options of 0.2.0, and all of them win over the environment.
    environment = {"VAULT_REDIRECTOR_WORKERS": "0", "VAULT_REDIRECTOR_PORT": "x"}
    assert check("-P 1\n--workers 1", "-P", "0", CONSUL, environment=environment)[0] == 0
    # A byte order mark is no text.
    assert check("\ufeff--hold 1", CONSUL)[0] == 0
    # A value that begins with @ is no file.
    code, [line] = check("-S", "--tls-ciphers", "@missing", CONSUL)
    assert code == 78 and "--tls-ciphers" in line and "has no effect" in line


def make(path, kind):
    if kind == "a directory":
        path.mkdir()
    elif kind == "a FIFO":
        os.mkfifo(path)
    elif kind == "a device":
        path.symlink_to("/dev/zero")
    elif kind == "too large":
        path.write_bytes(b"#" * (1 << 18) + b"\n")


@pytest.mark.parametrize("kind", ["a directory", "a FIFO", "a device", "too large", "No such file"])
def test_what_is_no_file_of_options_is_an_error_at_once(binary, tmp_path, kind):
    path = tmp_path / "options"
    make(path, kind)
    for check in ([], ["--check-config"]):
        done = subprocess.run(
            [binary, *check, f"@{path}", CONSUL], stdin=subprocess.DEVNULL, capture_output=True,
            text=True, timeout=60)
        assert done.returncode == (78 if check else 66)
        [line] = (done.stdout + done.stderr).splitlines()
        assert f"{path}: " in line and kind in line


@pytest.mark.systemd
@pytest.mark.skipif(obstacle() is not None, reason=str(obstacle()))
def test_the_sandbox_of_the_unit_lets_it_read_them(binary, tmp_path):
    # The unit's user can reach no directory in tmp_path.
    with tempfile.TemporaryDirectory() as name:
        folder = pathlib.Path(name)
        folder.chmod(0o755)
        etc = folder / "etc"
        etc.mkdir()
        (etc / "options").write_text(f"--bind 127.0.0.1\n{CONSUL}\n")
        run = Sandboxed(
            Sandbox(Unit(UNIT), folder / "sandbox", binary, etc), f"@{FILES}/options",
            binary=binary, log=tmp_path / "log")
        try:
            assert run.listeners[0].address == "127.0.0.1"
        finally:
            run.kill()


def test_help_needs_no_file(binary):
    done = subprocess.run(
        [binary, "@/missing", "--help"], capture_output=True, text=True, timeout=60)
    assert done.returncode == 0 and "@FILE" in done.stdout

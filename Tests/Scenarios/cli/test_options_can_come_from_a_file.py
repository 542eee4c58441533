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

    def run(text: str, *more: str, encoding: str = "utf-8"):
        path.write_bytes(text.encode(encoding))
        done = subprocess.run(
            [binary, "--check-config", f"@{path}", *more], stdin=subprocess.DEVNULL,
            capture_output=True, text=True, timeout=60, env={})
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


def test_an_unreadable_file_is_reported_with_the_line_that_names_it(check):
    code, lines = check("-S\n-k /missing/a\n--cert-path /missing/b", CONSUL)
    assert code == 78
    assert lines[0].startswith("error: FILE:2: --key-path: /missing/a: cannot be read")


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16", "utf-16-le", "utf-16-be"])
@pytest.mark.parametrize("end", ["\n", "\r\n", "\r"])
def test_encodings_and_line_ends_change_nothing(check, encoding, end):
    text = f"--service openbao\n# a comment\n-S\n{CONSUL}\n"
    clean = check(text)
    assert clean[0] == 0 and "service: openbao" in clean[1]
    assert check(text.replace("\n", end), encoding=encoding) == clean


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
        [line] = done.stdout.splitlines()[:-1] + done.stderr.splitlines()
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

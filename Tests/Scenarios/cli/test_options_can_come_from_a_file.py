"""@FILE stands for the options in that file, one on each line, as if they were on the command
line."""

import pathlib
import subprocess
import tempfile

import pytest

from harness.sandbox import FILES, UNIT, Sandbox, Sandboxed, Unit, obstacle

CONSUL = "127.0.0.1:8500"


def test_a_run_has_them(redirector, tmp_path, certificates):
    path = tmp_path / "my options"
    path.write_text(
        f"# TLS\n\n-S\n  --cert-path\t{certificates.chain}\n-k{certificates.key}  # the key\r\n"
        f"--bind=127.0.0.1\n--require-tag 'a # b'\n--require-tag \"it's\"\n{CONSUL}")
    run = redirector(f"@{path}")
    assert (run.listeners[0].address, run.listeners[0].transport) == ("127.0.0.1", "tls")
    start = run.settings
    assert "--require-tag='a # b' --require-tag=\\\"it's\\\" 127.0.0.1:8500" in start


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

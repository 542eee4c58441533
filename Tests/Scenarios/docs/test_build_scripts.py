"""What the README's scripts do before a build, in a copy of them and with a fake `swift`."""

import os
import shutil
import subprocess

import pytest

from harness.certs import REPOSITORY

STOPPED = "the fake builds nothing"


@pytest.fixture
def run(tmp_path):
    """Runs a script from outside its checkout. Returns the errors and the calls of the fakes."""
    fakes, calls = tmp_path / "bin", tmp_path / "calls"
    fakes.mkdir()
    calls.touch()

    def fake(name, body):
        (fakes / name).write_text(f'#!/bin/sh\necho "$PWD {name} $*" >>"{calls}"\n{body}\n')
        (fakes / name).chmod(0o755)

    def run(script, version="echo 'Swift version 6.3.1'", **variables):
        fake("swift", f'[ "$1" = --version ] || {{ echo {STOPPED} >&2; exit 1; }}\n{version}')
        for name in ("sudo", "apt-get", "gcc", "pkg-config"):
            fake(name, "")
        done = subprocess.run(
            [script], cwd=tmp_path, env={"PATH": f"{fakes}:{os.environ['PATH']}", **variables},
            stdin=subprocess.DEVNULL, capture_output=True, text=True)
        assert done.returncode == 1, done.stderr
        return done.stderr, calls.read_text().splitlines()

    return run


def copy_scripts(directory):
    shutil.copytree(REPOSITORY / "scripts", directory / "scripts")
    return directory / "scripts"


@pytest.mark.parametrize("version, notices", [("6.3", 0), ("6.3.1", 0), ("6.4", 1), ("6.30", 1)])
def test_swift_builds_in_the_checkout_with_the_native_engine(run, tmp_path, version, notices):
    checkout = tmp_path / "checkout"
    errors, calls = run(copy_scripts(checkout) / "build", f"echo 'Swift version {version} (x)'")
    assert errors.count("only 6.3 is tested") == notices
    assert STOPPED in errors
    assert calls[0] == f"{checkout} swift --version"
    assert calls[-1].startswith(f"{checkout} swift build --build-system native ")


def test_an_exported_cdpath_does_not_move_the_checkout(run, tmp_path):
    copy_scripts(tmp_path / "checkout")
    (tmp_path / "elsewhere/checkout/scripts/lib").mkdir(parents=True)
    errors, calls = run("checkout/scripts/build", CDPATH=f"{tmp_path}/elsewhere:.")
    assert STOPPED in errors
    assert calls[0] == f"{tmp_path}/checkout swift --version"


@pytest.mark.parametrize("version, cause", [
    ("echo 'Swift version 6.2.3'", "6.2.3"),
    ("echo 'no toolchain matches' >&2; exit 1", "no toolchain matches"),
])
def test_an_unusable_swift_is_refused_with_cause_and_remedy(run, tmp_path, version, cause):
    errors, calls = run(copy_scripts(tmp_path / "checkout") / "build", version)
    assert cause in errors
    assert "swiftly install 6.3" in errors and "swift:6.3-bookworm" in errors
    assert len(calls) == 1


@pytest.mark.parametrize("script", ["package", "release", "image"])
@pytest.mark.parametrize("directory, remedy", [
    ("my projects", "a path without spaces"), ("copy(1)", "shell metacharacters"),
    ("archive", "git init"),
])
def test_a_tree_that_cannot_be_packed_is_refused_first(run, tmp_path, script, directory, remedy):
    errors, calls = run(copy_scripts(tmp_path / directory) / script)
    assert directory in errors and remedy in errors
    assert calls == []

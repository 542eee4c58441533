"""What the README's scripts do before a build, in a copy of them and with a fake `swift`."""

import shutil
import subprocess

import pytest

from harness.certs import REPOSITORY

STOPPED = "the fake builds nothing"
# The scripts find nothing else of this host, such as its apt-get.
REAL_COMMANDS = (
    "bash", "cat", "cksum", "cut", "dirname", "env", "git", "id", "ln", "mkdir", "mktemp",
    "realpath", "rm", "sed", "seq", "sort", "tail", "touch")


@pytest.fixture
def libraries(tmp_path):
    """The directory of the fake gcc and pkg-config. At first, it lacks the C++ library."""
    directory = tmp_path / "libraries"
    directory.mkdir()
    for name in ("libssl", "libcrypto", "libcurl"):
        (directory / f"{name}.pc").touch()
    return directory


@pytest.fixture
def run(tmp_path, libraries):
    """Runs a script from outside its checkout. Returns the errors and the calls of the fakes."""
    fakes, calls = tmp_path / "bin", tmp_path / "calls"
    fakes.mkdir()
    calls.touch()

    def fake(name, body):
        (fakes / name).write_text(f'#!/bin/sh\necho "$PWD {name} $*" >>"{calls}"\n{body}\n')
        (fakes / name).chmod(0o755)

    def run(script, version="echo 'Swift version 6.3.1'", *, has_apt=True, **variables):
        fake("swift", f'[ "$1" = --version ] || {{ echo {STOPPED} >&2; exit 1; }}\n{version}')
        fake("sudo", 'exec "$@"')
        fake("pkg-config", f'[ "$1" != --variable ] || echo "{libraries}"')
        fake("gcc", f'case $1 in -print-file-name=*) echo "{libraries}/${{1#*=}}" ;; esac')
        fake("dpkg-query", "")
        if has_apt:
            fake("apt-get", f'case " $* " in *" g++ "*) touch "{libraries}/libstdc++.a" ;; esac')
        for name in REAL_COMMANDS:
            (fakes / name).symlink_to(shutil.which(name))
        done = subprocess.run(
            [script], cwd=tmp_path, env={"PATH": str(fakes), **variables},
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


def test_a_release_build_first_installs_the_archive_of_the_cxx_library(run, tmp_path):
    _, calls = run(copy_scripts(tmp_path / "checkout") / "build")
    (install,) = [call for call in calls if " sudo " not in call and " install " in call]
    (build,) = [call for call in calls if " swift build " in call]
    assert install.endswith(" g++")
    assert calls.index(install) < calls.index(build)
    assert "-static-libgcc" in build


@pytest.mark.parametrize("has_apt", [True, False])
def test_with_that_archive_nothing_is_installed(run, tmp_path, libraries, has_apt):
    (libraries / "libstdc++.a").touch()
    _, calls = run(copy_scripts(tmp_path / "checkout") / "build", has_apt=has_apt)
    assert not any(" apt-get " in call for call in calls)
    assert "-static-libgcc" in calls[-1]


def test_without_apt_a_missing_cxx_library_is_refused_first(run, tmp_path):
    errors, calls = run(copy_scripts(tmp_path / "checkout") / "build", has_apt=False)
    assert "the C++ library's development files" in errors
    assert not any(" swift build " in call for call in calls)


def test_without_apt_the_shared_cxx_library_is_enough(run, tmp_path, libraries):
    (libraries / "libstdc++.so").touch()
    errors, _ = run(copy_scripts(tmp_path / "checkout") / "build", has_apt=False)
    assert "only on this distribution" in errors and STOPPED in errors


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

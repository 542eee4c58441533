"""The commands in security.md accept a release, and none that somebody has tampered with."""

import os
import re
import shutil
import subprocess

import pytest

from harness import handbook
from support import one, said

(COMMANDS,) = handbook.blocks("security", "Verify a release")
NEW_SUMS = "echo >>$(ls *.oci.tar); sha256sum vault-redirector* >SHA256SUMS"
NEW_KEY = "ssh-keygen -q -t ed25519 -N '' -f key; rm SHA256SUMS.sig"


@pytest.fixture
def download(release, tmp_path):
    shutil.copy(os.environ["REDIRECTOR_SIGNER"], tmp_path / "release-key.pub")
    yield shutil.copytree(release, tmp_path / "download")
    shutil.rmtree(tmp_path / "download")


def verify(directory) -> subprocess.CompletedProcess:
    # Without -e, as when somebody pastes them.
    return subprocess.run(["sh", "-c", COMMANDS], cwd=directory, capture_output=True, text=True)


def test_every_file_is_verified(download):
    done = verify(download)
    assert done.returncode == 0, done.stderr
    verified = set(re.findall(r"(?m)^(.*): OK$", done.stdout))
    assert verified == set(os.listdir(download)) - {"SHA256SUMS", "SHA256SUMS.sig"}


@pytest.mark.parametrize("pattern", [
    "vault-redirector_*.deb", "*-dbgsym_*", "*.oci.tar", "*.spdx.json", "*.cdx.json", "*.intoto.*",
    "*.rpm", "*.tar.gz"])
def test_a_changed_file_is_named(download, pattern):
    path = one(download, pattern)
    path.write_bytes(b"?" + path.read_bytes()[1:])
    done = verify(download)
    assert done.returncode != 0 and f"{path.name}: FAILED" in done.stdout


def test_a_package_under_another_name_is_refused(download):
    one(download, "vault-redirector_*.deb").rename(download / "vault-redirector_9_all.deb")
    assert verify(download).returncode != 0


def test_an_added_package_is_refused(download):
    """apt would take it for the newer one."""
    (download / "vault-redirector_9_all.deb").touch()
    done = verify(download)
    assert done.returncode != 0 and "vault-redirector_9_all.deb" in done.stdout


@pytest.mark.parametrize("forgery", [
    NEW_SUMS, f"{NEW_SUMS}; rm SHA256SUMS.sig",
    f"{NEW_SUMS}; {NEW_KEY}; ssh-keygen -Y sign -n vault-redirector-release -f key SHA256SUMS",
    'rm SHA256SUMS.sig; ssh-keygen -Y sign -n git -f "${REDIRECTOR_SIGNER%.pub}" SHA256SUMS',
], ids=["new checksums", "no signature", "another key", "another purpose"])
def test_a_forgery_is_refused(download, forgery):
    said("env", "-C", download, "sh", "-ec", forgery)
    done = verify(download)
    assert done.returncode != 0 and ": OK" not in done.stdout


def test_nothing_is_released_that_is_in_no_commit(checkout):
    stray = checkout / "Sources" / "stray"
    stray.touch()
    done = subprocess.run([checkout / "scripts/release"], capture_output=True, text=True)
    stray.unlink()
    assert done.returncode == 1 and "commit your changes first" in done.stderr

"""Each install command selects one package, in a directory that has those of all releases."""

import fnmatch
import re
import subprocess

import pytest

from harness import handbook

RELEASES = re.findall(r"(?m)^## (\d+\.\d+\.\d+) ", handbook.text("changelog"))
FILES = {
    "Debian package": "vault-redirector_{}-1~deb12_amd64.deb",
    "RPM": "vault-redirector-{}-1.x86_64.rpm",
    "Tarball": "vault-redirector-{}-linux-amd64.tar.gz"}


@pytest.fixture(scope="module")
def version(binary):
    return subprocess.check_output([binary, "--version"], text=True).split()[1]


def selected_releases(section, file):
    pattern = re.search(r"vault-redirector\S+", handbook.commands("install", section)[0])[0]
    return [release for release in RELEASES if fnmatch.fnmatch(file.format(release), pattern)]


@pytest.mark.parametrize("section", FILES)
def test_an_install_selects_the_program_s_version(version, section):
    assert selected_releases(section, FILES[section]) == [version]


def test_the_rollback_selects_the_previous_release(version):
    previous = RELEASES[RELEASES.index(version) + 1]
    assert selected_releases("Roll back", FILES["Debian package"]) == [previous]

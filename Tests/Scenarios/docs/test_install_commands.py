"""Each install command selects one package, in a directory that has those of all releases."""

import fnmatch
import re

import pytest

from harness import handbook, releases

FILES = {
    "Debian package": "vault-redirector_{}-1~deb12_amd64.deb",
    "RPM": "vault-redirector-{}-1.x86_64.rpm",
    "Tarball": "vault-redirector-{}-linux-amd64.tar.gz"}
ELSEWHERE = {
    "Debian package": ("deploy", "Install the package"), "Roll back": ("operations", "Roll back")}


def selected_releases(section, file):
    place = ELSEWHERE.get(section, ("install", section))
    pattern = re.search(r"vault-redirector\S+", handbook.commands(*place)[0])[0]
    return [each for each in releases.IN_CHANGELOG if fnmatch.fnmatch(file.format(each), pattern)]


@pytest.mark.parametrize("section", FILES)
def test_an_install_selects_the_program_s_version(program_version, section):
    assert selected_releases(section, FILES[section]) == [program_version]


def test_the_rollback_selects_the_previous_release():
    assert selected_releases("Roll back", FILES["Debian package"]) == [releases.PREVIOUS]

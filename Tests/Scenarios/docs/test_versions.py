"""The manual's commands and the files in scripts/deploy name this release."""

import re

import pytest

from harness import handbook, releases

# Neither a part of an IP address, nor a minimum.
VERSION = r"(?P<name>vault-redirector[-_:]v?|image:)?(?<![\d.])(\d+\.\d+\.\d+)(?!\.?\d| or later)"
CODE = rf"(?ms){handbook.FENCED}|`[^`]+`"
ROLLBACK = "operations.md, Roll back"


def our_versions(text):
    """Those that follow our name, and the number of any release wherever it stands."""
    return [version for name, version in re.findall(VERSION, text)
            if name or version in releases.IN_CHANGELOG]


def texts():
    """Each block and span of code in the manual, and each file to deploy, with its place."""
    pages = {str(path.relative_to(handbook.CATALOG).with_suffix(""))
             for path in handbook.CATALOG.rglob("*.md")} - {"changelog"}
    for page in sorted({"../README", *pages}):
        for section, body in handbook.sections(page).items():
            for code in re.finditer(CODE, body):
                yield f"{page}.md, {section}", code[0]
    for path in (handbook.REPOSITORY / "scripts/deploy").rglob("*"):
        name = str(path.relative_to(handbook.REPOSITORY))
        is_from_terraform = re.search(r"\.(terraform|tfstate|tfvars)", name)
        if path.is_file() and not is_from_terraform:
            yield name, path.read_text(errors="replace")


def test_commands_name_this_release_and_the_rollback_the_previous_one(program_version):
    found = [(place, version) for place, text in texts() for version in our_versions(text)]
    wrong = []
    for place, version in found:
        expected = releases.PREVIOUS if place == ROLLBACK else program_version
        if version != expected:
            wrong.append(f"{place}: {version} must be {expected}")
    assert not wrong, "\n".join(wrong)
    assert {version for _, version in found} == {program_version, releases.PREVIOUS}


def test_the_changelog_begins_with_this_release_and_the_previous_one(program_version):
    assert releases.IN_CHANGELOG[:2] == [program_version, releases.PREVIOUS]


@pytest.mark.parametrize(("text", "versions"), [
    ("oci:.build/image:9.1.0 docker://example.com/vault-redirector:9.0.0", ["9.1.0", "9.0.0"]),
    ("./vault-redirector_9.0.0-*.deb", ["9.0.0"]), ('version = "2.0.0"', ["2.0.0"]),
    ("10.2.0.0 2.0.0.1 consul-9.0.0", []), ("needs 2.0.0 or later", [])])
def test_which_versions_are_ours(text, versions):
    assert our_versions(text) == versions

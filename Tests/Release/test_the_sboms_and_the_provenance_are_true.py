"""The SBOMs are valid, and name what the program's symbols and the running image show."""

import hashlib
import json
import os
import pathlib
import re

import pytest
from cyclonedx.schema import SchemaVersion
from cyclonedx.validation.json import JsonStrictValidator
from spdx_tools.spdx.parser.parse_anything import parse_file
from spdx_tools.spdx.validation.document_validator import validate_full_spdx_document

from support import one, said

# Swift modules, or else a symbol, by which each part is recognised.
SIGNS = {
    "swift": {"Glibc", "Synchronization", "swift_retain"},
    "swift-argument-parser": {"ArgumentParser", "ArgumentParserToolInfo"},
    "swift-collections": {"_FoundationCollections"},
    "swift-corelibs-libdispatch": {"_dispatch_main_q"},
    "swift-experimental-string-processing": {"_RegexParser", "_StringProcessing"},
    "swift-foundation": {"FoundationEssentials"},
    "swift-log": {"Logging"},
    "libstdc++": {"__cxa_throw"}, "libgcc": {"frame_dummy"}, "libc6": {"_start"}}


@pytest.fixture(scope="module")
def spdx(release) -> dict:
    return json.loads(one(release, "*.spdx.json").read_text())


def related(spdx: dict, how: str) -> dict[str, str]:
    """The names and versions of the packages to which another one has this relationship."""
    found = {
        each["relatedSpdxElement"] for each in spdx["relationships"]
        if each["relationshipType"] == how}
    return {p["name"]: p["versionInfo"] for p in spdx["packages"] if p["SPDXID"] in found}


def test_spdx_is_valid(release):
    assert validate_full_spdx_document(parse_file(str(one(release, "*.spdx.json")))) == []


def test_cyclonedx_is_valid_and_says_the_same(release, spdx):
    text = one(release, "*.cdx.json").read_text()
    assert JsonStrictValidator(SchemaVersion.V1_6).validate_str(text) is None
    components = json.loads(text)["components"]
    versions = {each["name"]: each["version"] for each in components}
    assert versions == related(spdx, "CONTAINS") | related(spdx, "STATIC_LINK")
    declared = {each["name"]: each["licenseDeclared"] for each in spdx["packages"]}
    for each in components:
        licence = declared[each["name"]]
        assert licence != "NOASSERTION"
        assert each["licenses"] == ([] if "LicenseRef" in licence else [{"expression": licence}])


def test_what_is_linked_in(spdx, release, checkout, tmp_path):
    said("dpkg", "--extract", one(release, "*-dbgsym_*.deb"), tmp_path)
    symbols = said("nm", "--defined-only", "--just-symbols", one(tmp_path, "**/*.debug"))
    modules = set(re.findall(r"(?m)^\$s\d+(\w+)MXM$", symbols))
    ours = {path.name.replace("-", "_") for path in (checkout / "Sources").iterdir()}
    assert modules - ours <= set().union(*SIGNS.values()), "add it to scripts/packaging/release/parts.py"
    present = modules | set(symbols.split())
    named = {re.sub(r"(-\d+)?-dev$", "", name) for name in related(spdx, "STATIC_LINK")}
    assert named == {name for name, signs in SIGNS.items() if signs & present}


def test_what_is_linked_against(spdx, root, container):
    run = container("--vault-addr", "https://127.0.0.1:1")
    maps = pathlib.Path(f"/proc/{run.pid}/maps").read_text()
    loaded = set(re.findall(r"/usr/lib/\S+", maps))
    owners = said("dpkg-query", f"--root={root}", "--search", *loaded).splitlines()
    assert set(related(spdx, "DYNAMIC_LINK")) == {line.split(":")[0] for line in owners}
    listed = said("dpkg-query", f"--root={root}", "-W", "-f", "${Package} ${Version}\n")
    assert related(spdx, "CONTAINS") == dict(map(str.split, listed.splitlines()))


def test_the_provenance_names_the_files_the_commit_and_the_toolchain(release, checkout, image):
    path = one(release, "*.intoto.json")
    statement = json.loads(path.read_text())
    *files, manifest = statement["subject"]
    assert {each["name"]: each["digest"]["sha256"] for each in files} == {
        file.name: hashlib.sha256(file.read_bytes()).hexdigest()
        for file in release.glob("vault-redirector*") if file != path}
    digest = json.loads(said("skopeo", "inspect", image))["Digest"]
    assert digest == f"sha256:{manifest['digest']['sha256']}"
    build = statement["predicate"]["buildDefinition"]
    commit = said("git", "-C", checkout, "rev-parse", "HEAD")
    assert build["resolvedDependencies"][0]["digest"] == {"gitCommit": commit}
    swift = said(checkout / "scripts/lib/swift", "--version")
    assert f"({build['internalParameters']['toolchain']['swift']})" in swift
    is_prebuilt = bool(os.environ.get("REDIRECTOR_BINARY"))
    assert ("prebuiltBinary" in build["externalParameters"]) == is_prebuilt

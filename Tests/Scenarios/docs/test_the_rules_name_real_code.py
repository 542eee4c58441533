"""The symbols and tests that the design pages name for their rules, and for a failover, exist.

This reads the sources as text, and relies on `swift format` for their indentation.
"""

import re

import pytest

from harness import handbook

RULES = [row for page in ("design/discovery-rules", "design/sync-rules")
         for row in handbook.table(page, "What each rule prevents")]
FAILOVER = handbook.sections("design/discovery-rules")["A failover, step by step"]


def read(*directories: str) -> str:
    files = [file for each in directories for file in (handbook.REPOSITORY / each).rglob("*.swift")]
    return "\n".join(file.read_text() for file in files)


SOURCES = read("Sources/Discovery", "Sources/Operator", "Sources/TLS/X509")
TESTS = read("Tests/DiscoveryTests", "Tests/OperatorTests")


def body(code: str, name: str) -> str:
    """The text of a top-level type, and of its extensions."""
    opening = rf"^(?:\S[^\n]* )?(?:struct|class|enum|extension) {name}\b"
    found = re.findall(rf"(?ms){opening}.*?^}}$", code)
    assert found, f"there is no type {name}"
    return "\n".join(found)


def column(title: str) -> list[str]:
    return [row[title].strip("`") for row in RULES]


@pytest.mark.parametrize("symbol", column("Symbol") + re.findall(r"`(\w+\.\w+)`", FAILOVER))
def test_the_symbol_exists(symbol):
    owner, member = symbol.split(".")
    declaration = "init" if member == "init" else f"(?:func|var|let) {member}"
    is_declared = re.search(rf"(?m)^  (?:[\w()]+ )*{declaration}\b", body(SOURCES, owner))
    assert is_declared, f"{owner} has no member {member}"


@pytest.mark.parametrize("name", column("Test") + re.findall(r"`(\w+/\w+)`", FAILOVER))
def test_the_test_exists(name):
    suite, function = name.split("/")
    tests = re.findall(r"(?s)@Test\b.*?\bfunc (\w+)\(", body(TESTS, suite))
    assert function in tests

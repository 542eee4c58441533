"""docs/metrics.md lists every log key and event once, and says which keys are numbers."""

import pathlib
import re

from harness import handbook

ROOT = pathlib.Path(__file__).resolve().parents[3]
SOURCES = "\n".join(path.read_text() for path in sorted((ROOT / "Sources").rglob("*.swift")))


def literal(text: str, start: int) -> str:
    """The literal in brackets that begins at `start`."""
    depth = 0
    for end in range(start, len(text)):
        depth += {"[": 1, "]": -1}.get(text[end], 0)
        if depth == 0:
            return text[start : end + 1]
    raise AssertionError(f"no end of {text[start:start + 80]}")


def keys() -> set[str]:
    """The keys in the code: of swift-log's metadata, and of lines that are made without it."""
    starts = re.finditer(
        r'(?:metadata:|Metadata =) \[(?!:)|\s\(\s*\.\w+,\s+\[(?=\s*"\w+": )', SOURCES)
    pairs = [literal(SOURCES, match.end() - 1) for match in starts]
    found = {key for pair in pairs for key in re.findall(r'"(\w+)": ', pair)}
    found |= set(re.findall(r'metadata\["(\w+)"\] =', SOURCES))
    return found | set(re.findall(r'\bappend\("(\w+)", ', SOURCES)) | {"ts"}


def events() -> list[str]:
    declared = (ROOT / "Sources/Telemetry/Event.swift").read_text()
    return [raw or name for name, raw in re.findall(r'case (\w+)(?: = "(\w+)")?', declared)]


def rows() -> dict[str, str]:
    """The meaning of each key in the table, in lower case."""
    described = [
        (key, row["Meaning"].lower()) for row in handbook.table("metrics", "Log keys")
        for key in re.findall(r"`(\w+)`", row["Key"])]
    assert len(dict(described)) == len(described), "a key is there twice"
    return dict(described)


def numeric_keys() -> set[str]:
    [listed] = re.findall(r"These keys are numbers in JSON:([^.]*)", handbook.text("metrics"))
    return set(re.findall(r"`(\w+)`", listed))


def test_the_table_has_every_key_and_no_other():
    assert rows().keys() == keys()


def test_it_says_which_are_numbers():
    [numbers] = re.findall(r"let numbers: Set<String> = (\[.*?\])", SOURCES, re.DOTALL)
    assert numeric_keys() == set(re.findall(r'"(\w+)"', numbers))


def test_every_event_is_described():
    cells = " ".join(row["Event"] for row in handbook.table("metrics", "Log events"))
    assert sorted(re.findall(r"`(\w+)`", cells)) == sorted(events())

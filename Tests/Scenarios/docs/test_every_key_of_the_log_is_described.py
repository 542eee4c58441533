"""The table in Operations.md has the keys of all lines of the log, and says which are numbers."""

import pathlib
import re

ROOT = pathlib.Path(__file__).resolve().parents[3]
SOURCES = "\n".join(path.read_text() for path in sorted((ROOT / "Sources").rglob("*.swift")))
OPERATIONS = (ROOT / "Sources/vault-redirector/vault-redirector.docc/Operations.md").read_text()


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
    pairs = [
        literal(SOURCES, match.end() - 1) for match in re.finditer(r"metadata: \[(?!:)", SOURCES)]
    found = {key for pair in pairs for key in re.findall(r'"(\w+)": ', pair)}
    found |= set(re.findall(r'metadata\["(\w+)"\] =', SOURCES))
    return found | set(re.findall(r'\bappend\("(\w+)", ', SOURCES)) | {"ts"}


def rows() -> dict[str, str]:
    """The meaning of each key in the table."""
    table = OPERATIONS.partition("| key | meaning | in lines about |\n")[2].partition("\n\n")[0]
    cells = [line.split(" | ") for line in table.splitlines()[1:]]
    described = [(key, row[1]) for row in cells for key in re.findall(r"`(\w+)`", row[0])]
    assert len(dict(described)) == len(described), "a key is there twice"
    return dict(described)


def test_the_table_has_every_key_and_no_other():
    assert rows().keys() == keys()


def test_it_says_which_are_numbers():
    [numbers] = re.findall(r"let numbers: Set<String> = (\[.*?\])", SOURCES, re.DOTALL)
    marked = {key for key, meaning in rows().items() if meaning.startswith("number")}
    assert marked == set(re.findall(r'"(\w+)"', numbers))


def test_every_event_is_described():
    declared = (ROOT / "Sources/Telemetry/Event.swift").read_text()
    events = [raw or name for name, raw in re.findall(r'case (\w+)(?: = "(\w+)")?', declared)]
    table = OPERATIONS.partition("| event | meaning |\n")[2].partition("\n\n")[0]
    assert sorted(re.findall(r"(?m)^\| `(\w+)`", table)) == sorted(events)

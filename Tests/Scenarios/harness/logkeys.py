"""The log's keys, read from the places in the source that write them, and from the manual."""

import re

from . import handbook
from .certs import REPOSITORY


def source() -> str:
    return "\n".join(path.read_text() for path in sorted(REPOSITORY.glob("Sources/**/*.swift")))


def _literal(text: str, start: int) -> str:
    """The literal in brackets that begins at `start`."""
    depth = 0
    for end in range(start, len(text)):
        depth += {"[": 1, "]": -1}.get(text[end], 0)
        if depth == 0:
            return text[start : end + 1]
    raise AssertionError(f"no end of {text[start:start + 80]}")


def written(text: str) -> set[str]:
    """The keys of swift-log's metadata, and of the lines that are made without it."""
    starts = re.finditer(r'(?:metadata:|Metadata =) \[(?!:)|\s\(\s*\.\w+,\s+\[(?=\s*"\w+": )', text)
    pairs = [_literal(text, match.end() - 1) for match in starts]
    found = {key for pair in pairs for key in re.findall(r'"(\w+)": ', pair)}
    found |= set(re.findall(r'metadata\["(\w+)"\] =', text))
    return found | set(re.findall(r'\bappend\("(\w+)", ', text)) | {"ts"}


def rows() -> dict[str, str]:
    """The meaning of each key in the manual's table, in lower case."""
    described = [
        (key, row["Meaning"].lower()) for row in handbook.table("metrics", "Log keys")
        for key in re.findall(r"`(\w+)`", row["Key"])]
    assert len(dict(described)) == len(described), "a key is there twice"
    return dict(described)


def numeric_keys() -> set[str]:
    [listed] = re.findall(r"These keys are numbers in JSON:([^.]*)", handbook.text("metrics"))
    return set(re.findall(r"`(\w+)`", listed))

"""Reads commands and tables from the manual in docs/, so that tests run what a reader would type.

A page is named by its path in docs/, without `.md`, and a section by the text of its heading. A section ends at the next
heading of any level.
"""

import pathlib
import re
import textwrap
from typing import NamedTuple

REPOSITORY = pathlib.Path(__file__).resolve().parents[3]
CATALOG = REPOSITORY / "docs"
FENCED = r"^ *```(?P<language>[^\n]*)\n(?P<text>.*?)^ *```$"
HEADING = r"^#+ (?P<heading>[^\n]+)"


class Block(NamedTuple):
    """A fenced block, and the heading above it."""
    section: str
    language: str
    text: str


def text(page):
    return (CATALOG / f"{page}.md").read_text()


def sections(page):
    """The text below each heading, by heading. A comment in a fenced block is no heading."""
    whole, found = text(page), {}
    headings = [m for m in re.finditer(f"(?ms){FENCED}|{HEADING}", whole) if m["heading"]]
    for match, end in zip(headings, [m.start() for m in headings[1:]] + [len(whole)]):
        found[match["heading"]] = found.get(match["heading"], "") + whole[match.end():end]
    return found


def all_blocks(page):
    return [Block(section, match["language"], textwrap.dedent(match["text"]))
            for section, body in sections(page).items()
            for match in re.finditer(f"(?ms){FENCED}", body)]


def blocks(page, section=None, language="sh"):
    """The texts of the blocks of a section, or of the whole page. Fails if there are none."""
    found = [block.text for block in all_blocks(page)
             if block.language == language and section in (None, block.section)]
    assert found, f"{page}.md has no {language} block in {section or 'any section'}"
    return found


def commands(page, section=None):
    """The lines of the shell blocks, continued lines joined. For here-documents, use `blocks`."""
    script = re.sub(r"\\\n *", "", "".join(blocks(page, section)))
    lines = re.sub(r"(&&|\|)\n *", r"\1 ", script).splitlines()
    return [line for line in lines if line.strip() and not line.startswith("#")]


def table(page, section):
    """The rows of a section's first table, each as a dictionary by the columns' titles."""
    lines = re.search(r"(?m)(^\|.*\n)+", sections(page)[section])[0].splitlines()
    titles, _, *rows = [[cell.strip() for cell in re.split(r"(?<!\\)\|", line)[1:-1]]
                        for line in lines]
    return [dict(zip(titles, row, strict=True)) for row in rows]

"""docs/metrics.md lists every log key and event once, and says which keys are numbers."""

import pathlib
import re

from harness import handbook, logkeys
from harness.logkeys import numeric_keys, rows

ROOT = pathlib.Path(__file__).resolve().parents[3]
SOURCES = logkeys.source()


def events() -> list[str]:
    declared = (ROOT / "Sources/Telemetry/Event.swift").read_text()
    return [raw or name for name, raw in re.findall(r'case (\w+)(?: = "(\w+)")?', declared)]


def test_the_table_has_every_key_and_no_other():
    assert rows().keys() == logkeys.written(SOURCES)


def test_it_says_which_are_numbers():
    [numbers] = re.findall(r"let numbers: Set<String> = (\[.*?\])", SOURCES, re.DOTALL)
    assert numeric_keys() == set(re.findall(r'"(\w+)"', numbers))


def test_every_event_is_described():
    cells = " ".join(row["Event"] for row in handbook.table("metrics", "Log events"))
    assert sorted(re.findall(r"`(\w+)`", cells)) == sorted(events())

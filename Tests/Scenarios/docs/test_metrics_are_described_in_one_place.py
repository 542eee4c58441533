"""docs/metrics.md describes each metric of the program, each label and its values, and no
others."""

import re

from harness.certs import REPOSITORY

PAGE = REPOSITORY / "docs/metrics.md"
CODE = re.compile(r"`([^`]+)`")
# A label, and its values if they are listed behind it.
LABEL = re.compile(r"`(\w+)`(?: \(([^)]*)\))?")


def tables() -> list[tuple[str, list[list[str]]]]:
    """The heading above each table, and the table's cells."""
    found, heading = [], ""
    for line in PAGE.read_text().partition("## Log format")[0].splitlines():
        if line.startswith("#"):
            heading = line.strip("# ")
        elif line.startswith("|") and not line.startswith("|---"):
            cells = [cell.strip() for cell in line.strip("|").split("|")]
            if cells[0] in ("Metric", "Reason", "Result"):
                found.append((heading, []))
            found[-1][1].append(cells)
    return found


def described() -> dict[str, dict[str, set[str]]]:
    """The labels of each metric, and the values that its row lists. Metrics may share a row."""
    found = [
        (name, {label: set(CODE.findall(values)) for label, values in LABEL.findall(row[1])})
        for _, table in tables() if table[0][0] == "Metric" for row in table[1:]
        for name in CODE.findall(row[0])]
    assert len(dict(found)) == len(found), "a metric is there twice"
    return dict(found)


def real(metrics) -> dict[str, dict[str, set[str]]]:
    """The labels of each metric, and the values that they have in a scrape."""
    found = {}
    for name, labels, _ in metrics.samples:
        values = found.setdefault(re.sub("_(bucket|sum|count)$", "", name), {})
        for label, value in labels.items():
            values.setdefault(label, set()).add(value)
    return found


def test_every_metric_with_its_labels(every_metric):
    page, program = described(), real(every_metric)
    # The standard ones depend on what the system tells of the process.
    optional = {name for name in page if name.startswith("process_")}
    assert page.keys() - optional == program.keys() - optional
    assert program.keys() <= page.keys()
    for name, labels in program.items():
        assert page[name].keys() == labels.keys(), name
        for label, values in labels.items():
            assert not page[name][label] or values <= page[name][label], (name, label)


def test_every_reason(every_metric):
    explained = [(heading, table) for heading, table in tables() if table[0][0] != "Metric"]
    assert explained
    for heading, table in explained:
        values = [value for row in table[1:] for value in CODE.findall(row[0])]
        assert len(values) == len(set(values))
        assert set(values) == real(every_metric)[heading.strip("`")][table[0][0].lower()]


def test_names_tell_what_counts(every_metric):
    types = dict(re.findall(r"# TYPE (\w+) (\w+)", every_metric.text))
    assert {name for name in types if name.endswith("_total")} == {
        name for name, kind in types.items() if kind == "counter"}

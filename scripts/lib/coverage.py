"""Adds up llvm-cov's reports: a line for each module of Sources, then the files that lack tests.

    coverage.py ROOT UNITS BOTH

UNITS and BOTH are reports of `llvm-cov export -summary-only`: of the unit tests, and of the unit
tests with the simulation.
"""

import collections
import json
import pathlib
import sys

ENOUGH = 90  # percent of a file's lines


def lines(report: str, sources: pathlib.Path) -> dict[pathlib.PurePath, tuple[int, int]]:
    """For each file below Sources: how many lines were run, and how many there are."""
    found = {}
    for file in json.loads(pathlib.Path(report).read_text())["data"][0]["files"]:
        path, counts = pathlib.Path(file["filename"]), file["summary"]["lines"]
        if path.is_relative_to(sources):
            found[path.relative_to(sources)] = (counts["covered"], counts["count"])
    return found


def percent(counts: list[tuple[int, int]]) -> float:
    covered, count = map(sum, zip(*counts))
    return 100 * covered / max(count, 1)


def main():
    sources = pathlib.Path(sys.argv[1]).resolve() / "Sources"
    units, both = (lines(report, sources) for report in sys.argv[2:])
    modules = collections.defaultdict(list)
    for path in units:
        modules[path.parts[0]].append(path)
    row = "{:18} {:>6} {:>9} {:>17}".format
    print(row("module", "lines", "units", "with simulation"))
    for module in sorted({path.relative_to(sources).parts[0] for path in sources.rglob("*.swift")}):
        if files := modules[module]:
            shares = [percent([counts[path] for path in files]) for counts in (units, both)]
            print(
                row(module, sum(units[path][1] for path in files), *map("{:.1f} %".format, shares)))
        else:
            print(f"{module:18} no unit has it: the scenarios run the program")
    print(f"\nbelow {ENOUGH} % by the units, and with the simulation:")
    for share, path in sorted((percent([counts]), path) for path, counts in units.items()):
        if share < ENOUGH:
            print(f"{share:5.1f} % {percent([both[path]]):5.1f} %  {path}")


if __name__ == "__main__":
    main()

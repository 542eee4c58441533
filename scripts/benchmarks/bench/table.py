"""One table of all scenarios: the cost, its quartiles, the ratio to each server, and the goal."""

import statistics

from benchmarks.bench import figures
from benchmarks.bench.figures import Row

# The goals for the median ratio of ours to each other server: nginx's CPU time, plus the noise.
RATIO_GOALS = {
    "plain keep-alive": {"nginx": 1.1},
    "TLS keep-alive": {"nginx": 1.1},
    "new TLS 1.3 connection": {"nginx": 1.1},
    "relayed request": {"haproxy": 1.1},
    "relayed connection": {"haproxy": 1.1},
    "relayed MiB": {"haproxy": 1.1},
}

TITLES = ("scenario", "server", "median [quartiles]", "requests/s")


def table(rows: list[Row]) -> str:
    """Compares the first server of each scenario with each of the others."""
    lines, first = [[*TITLES, f"{rows[0].server} ÷ this one", "goal"]], rows[0]
    for row in rows:
        if row.scenario != first.scenario:
            first = row
        lines.append(_cells(row, first))
    return _aligned(lines)


def number(value: float) -> str:
    """The value with three digits, or a larger one as a whole number."""
    return f"{value:,.{0 if value >= 99.95 else 1 if value >= 9.995 else 2}f}"


def _aligned(lines: list[list[str]]) -> str:
    """The first line is the heading."""
    widths = [max(len(line[column]) for line in lines) for column in range(len(lines[0]))]
    lines.insert(1, ["-" * width for width in widths])
    joined = (" | ".join(cell.ljust(width) for cell, width in zip(line, widths)) for line in lines)
    return "\n".join(f"| {line} |" for line in joined)


def _spread(values: list[float]) -> str:
    low, middle, high = map(number, figures.quartiles(values))
    return middle if len(values) == 1 else f"{middle} [{low} … {high}]"


def _cells(row: Row, first: Row) -> list[str]:
    rate = f"{statistics.median(row.rates):,.0f}" if row.rates else ""
    shared = [row.scenario, row.server, f"{_spread(row.values)} {row.unit}", rate]
    ratios = [] if row is first else figures.ratios(first, row)
    return [*shared, _spread(ratios) if ratios else "", _goal(row, ratios)]


def _goal(row: Row, ratios: list[float]) -> str:
    goal = RATIO_GOALS.get(row.scenario, {}).get(row.server)
    if goal is None or not ratios:
        return ""
    return f"≤ {goal:g} {'reached' if statistics.median(ratios) <= goal else 'missed'}"

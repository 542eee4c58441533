"""One table of all scenarios: the cost, its quartiles, the ratio to each server, and the goal."""

import statistics

import figures
from figures import Row

# The goals for the median ratio of ours to each other server.
RATIO_GOALS = {
    "plain keep-alive": {"nginx": 0.75, "haproxy": 0.75, "floor": 1.15},
    "TLS keep-alive": {"nginx": 0.75, "haproxy": 0.70, "floor": 1.10},
    "new TLS 1.3 connection": {"nginx": 0.75, "haproxy": 0.70, "floor": 1.00},
    "memory per idle TLS connection": {"nginx": 0.60, "haproxy": 0.60},
    "p99 at half load": {"nginx": 1.0, "haproxy": 1.0},
    "resident, nobody connected": {"haproxy": 1.0},
    "resident, nobody connected, with Consul": {"haproxy": 1.0},
    "start to first answer": {"nginx": 1.0},
    "start to first answer, with Consul": {"nginx": 1.0},
}

# The goals for our own median.
OWN_GOALS = {
    "start to first answer": ("ms", 30), "start to first 307": ("ms", 30),
    "anonymous, nobody connected": ("MiB", 5),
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


def side_by_side(rows: list[Row]) -> str:
    """A line for each server in each scenario, and a column for each figure."""
    columns = dict.fromkeys((f"{row.column}, {row.unit}" for row in rows), "–")
    lines: dict[tuple[str, str], dict[str, str]] = {}
    for row in rows:
        line = lines.setdefault((row.scenario, row.server), dict(columns))
        line[f"{row.column}, {row.unit}"] = _spread(row.values) if row.values else "none"
    return _aligned([
        [*TITLES[:2], *columns], *([*names, *line.values()] for names, line in lines.items())])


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
    if ratios:
        goal, reached = RATIO_GOALS.get(row.scenario, {}).get(row.server), statistics.median(ratios)
        unit = ""
    elif row.server == "ours" and row.scenario in OWN_GOALS:
        (unit, goal), reached = OWN_GOALS[row.scenario], statistics.median(row.values)
    else:
        return ""
    if goal is None:
        return ""
    return f"≤ {goal:g}{' ' + unit if unit else ''} {'reached' if reached <= goal else 'missed'}"

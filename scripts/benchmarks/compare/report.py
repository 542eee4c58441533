"""The raw figures as a table in Markdown, and as a chart."""

import dataclasses
import textwrap
from collections.abc import Callable
from statistics import mean, median

from benchmarks.compare import chart, contenders, steady
from benchmarks.compare.load import OWN_503
from benchmarks.compare.outages import CAUSES, SERVERS

COLOURS = {  # by contender, in the order of columns and bars; for white and black pages alike
    contenders.Ours.name: "#2f7ed8", contenders.BEFORE: "#74b3f0",
    contenders.HAProxy.name: "#d9822b", contenders.Nginx.name: "#2e9e5b",
    contenders.Envoy.name: "#a85cc4"}
PAUSE_NOTE = "Before a planned stop, vault-redirector is paused; HAProxy is not told."


@dataclasses.dataclass(frozen=True)
class Row:
    """`summary` makes one number of a contender's values."""

    title: str
    figure: str
    summary: Callable = mean
    unit: str = ""
    digits: int = 0

    def cells(self, results: dict) -> dict[str, float]:
        values = results["figures"].get(self.figure, {})
        return {
            name: round(self.summary(values[name]), self.digits)
            for name in COLOURS if values.get(name)}

    def show(self, value: float) -> str:
        return f"{value:,.{self.digits}f} {self.unit}".strip()


def failed(elections: list[dict]) -> list[int]:
    return [sum(each["errors"].values()) for each in elections]


FAILOVERS = [
    Row(f"{server}, {fault}", f"{server}, {fault}", lambda values: median(failed(values)))
    for fault in CAUSES for server in SERVERS]
ROWS = [
    Row("Health checks a second, at rest", "checks, rest"),
    Row("Health checks a second, in an election", "checks, election"),
    Row("TLS handshakes a second for checks, in an election", "handshakes, election"),
    Row("Own CPU time a second, at rest", "cpu, rest", unit="ms", digits=1),
    Row("Own CPU time a second, in an election", "cpu, election", unit="ms", digits=1),
    Row("Two active nodes: sent to the old one, after 2 s", "split, later", unit="%"),
]


def table(lines: list[list[str]]) -> str:
    head, *body = lines
    rule = ["---", *["---:"] * (len(head) - 1)]
    return "\n".join(f"| {' | '.join(line)} |" for line in (head, rule, *body))


def names_in(rows: list[Row], results: dict) -> list[str]:
    return [name for name in COLOURS if any(name in row.cells(results) for row in rows)]


def failover_table(results: dict) -> str:
    names, figures = names_in(FAILOVERS, results), results["figures"]
    lines = [[
        "Failover", "Election", *(f"Failed calls: {name}" for name in names), "Own `503`",
        "Longest wait"]]
    for row in FAILOVERS:
        if cells := row.cells(results):
            seconds = figures["election"][row.figure]
            runs = [figures[row.figure][name] for name in names]
            lines.append([
                row.title, f"{min(seconds):.1f}–{max(seconds):.1f} s",
                *(f"{row.show(cells[name])} ({min(failed(run))}–{max(failed(run))})"
                  for name, run in zip(names, runs)),
                " / ".join(
                    str(sum(each["errors"].get(OWN_503, 0) for each in run)) for run in runs),
                " / ".join(f"{max(each['wait'] for each in run):.1f}" for run in runs) + " s"])
    return table(lines)


def steady_table(results: dict) -> str:
    columns = {
        "Failed calls": ("failed", ""), "Redirect, median": ("p50", " ms"),
        "Redirect, p99": ("p99", " ms"), "Suspicions": ("suspicions", ""),
        "Own CPU time a second": ("cpu", " ms")}
    lines = [["Without a failover", "Calls", *columns]]
    for condition in steady.CONDITIONS:
        if runs := [values[0] for values in results["figures"].get(condition, {}).values()]:
            lines.append([condition, f"{runs[0]['calls']:,}", *(
                " / ".join(str(run[key]) for run in runs) + unit
                if all(key in run for run in runs) else "–" for key, unit in columns.values())])
    return table(lines)


def markdown(results: dict) -> str:
    names = names_in(ROWS, results)
    lines = [["With fake nodes", *names]]
    for row in ROWS:
        if cells := row.cells(results):
            best = min(cells.values())
            shown = {
                name: f"**{row.show(value)}**" if value == best else row.show(value)
                for name, value in cells.items()}
            lines.append([row.title, *(shown.get(name, "–") for name in names)])
    caption = (
        "Lower is better. Failed calls are the median and range per election. The last two columns "
        "have each contender's figure over all rounds: calls that got its own `503`, "
        f"and the slowest successful call. {PAUSE_NOTE} {conditions(results)}")
    return "\n\n".join([
        failover_table(results), textwrap.fill(caption, 100, break_on_hyphens=False), table(lines),
        steady_table(results)])


def conditions(results: dict) -> str:
    machine = results["machine"]
    usual = sum(results["figures"].get("usual call", {}).values(), [])
    elections = sum(map(len, results["figures"].get("election", {}).values()))
    sentences = [
        f"{elections} elections",
        ", ".join(f"{name} {version}" for name, version in results["versions"].items()),
        f"{machine['processor']}, {machine['virtual cores']} virtual cores"]
    if usual:
        sentences.insert(1, f"Before the fault, a call took {median(usual):.0f} ms")
    if results["cores taken by others"] > 0.25:
        sentences.append(f"Not a quiet machine: {results['cores taken by others']} cores were busy")
    if results["broken"]:
        sentences.append(f"Trials that failed: {', '.join(results['broken'])}")
    return ". ".join(sentences) + "."


def draw(results: dict) -> str:
    title = "Failed calls per failover, at 50 new clients a second: shorter is better"
    panels = {row.title: cells for row in FAILOVERS if (cells := row.cells(results))}
    caption = f"Each panel has its own scale. {PAUSE_NOTE} {conditions(results)}"
    return chart.draw(title, panels, COLOURS, caption)

"""The raw figures as a table in Markdown, and as a chart."""

import dataclasses
import textwrap
from collections.abc import Callable
from statistics import mean, median

import chart
import contenders
from load import OWN_503
from outages import CAUSES, KINDS, SERVERS

NAMES = [kind.name for kind in contenders.ALL]
COLOURS = dict(zip(NAMES, map(chart.COLOURS.get, ("ours", "haproxy", "nginx", "seed"))))
PANEL, HEIGHT, TOP = 440, 78, 44  # pixels: a panel's width and height, and the room above all
LABELS, ROOM = 118, 230  # left of the bars, and for the longest one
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
        return {
            name: round(self.summary(values), self.digits)
            for name, values in results["figures"].get(self.figure, {}).items() if values}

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


def failover_table(results: dict) -> str:
    names, figures = [kind.name for kind in KINDS], results["figures"]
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


def markdown(results: dict) -> str:
    lines = [["With fake nodes", *NAMES]]
    for row in ROWS:
        if cells := row.cells(results):
            best = min(cells.values())
            shown = {
                name: f"**{row.show(value)}**" if value == best else row.show(value)
                for name, value in cells.items()}
            lines.append([row.title, *(shown.get(name, "–") for name in NAMES)])
    caption = (
        "Lower is better. Failed calls are the median and range per election. The last two columns "
        "are vault-redirector / HAProxy over all rounds: calls that got the contender's own `503`, "
        f"and the slowest successful call. {PAUSE_NOTE} {conditions(results)}")
    return "\n\n".join([
        failover_table(results), textwrap.fill(caption, 100, break_on_hyphens=False), table(lines)])


def conditions(results: dict) -> str:
    machine = results["machine"]
    elections = sum(map(len, results["figures"].get("election", {}).values()))
    sentences = [
        f"{elections} elections",
        ", ".join(f"{name} {version}" for name, version in results["versions"].items()),
        f"{machine['processor']}, {machine['virtual cores']} virtual cores"]
    if results["cores taken by others"] > 0.25:
        sentences.append(f"Not a quiet machine: {results['cores taken by others']} cores were busy")
    if results["broken"]:
        sentences.append(f"Trials that failed: {', '.join(results['broken'])}")
    return ". ".join(sentences) + "."


def draw(results: dict) -> str:
    """Two panels side by side. The chart has its own background, so that any page can show it."""
    title = "Failed calls per failover, at 50 new clients a second: shorter is better"
    rows = [row for row in FAILOVERS if row.cells(results)]
    parts = [chart.text_at(16, 28, title, "title")]
    for number, row in enumerate(rows):
        left, top = 16 + number % 2 * PANEL, TOP + number // 2 * HEIGHT
        parts += _panel(row, row.cells(results), left, top)
    bottom = TOP + (len(rows) + 1) // 2 * HEIGHT + 10
    caption = f"Each panel has its own scale. {PAUSE_NOTE} {conditions(results)}"
    for line in textwrap.wrap(caption, 140):
        parts.append(chart.text_at(16, bottom, line, "small"))
        bottom += 15
    size = f'width="{chart.WIDTH}" height="{bottom}"'
    return "\n".join([
        f'<svg xmlns="http://www.w3.org/2000/svg" {size} viewBox="0 0 {chart.WIDTH} {bottom}" '
        f'role="img"><title>{title}</title>',
        f"<style>{chart.STYLE}.panel {{ font-weight: 600; }}</style>",
        f'<rect class="page" {size}/>', *parts, "</svg>\n"])


def _panel(row: Row, cells: dict[str, float], left: int, top: int) -> list[str]:
    parts = [chart.text_at(left, top + 16, row.title, "panel")]
    for number, name in enumerate(name for name in NAMES if name in cells):
        y = top + 26 + number * (chart.BAR + chart.GAP)
        length = max(1, ROOM * cells[name] / (max(cells.values()) or 1))
        parts += [
            chart.text_at(left, y + 12, name),
            f'<rect x="{left + LABELS}" y="{y}" width="{length:.1f}" height="{chart.BAR}" rx="2" '
            f'fill="{COLOURS[name]}"/>',
            chart.text_at(left + LABELS + length + 8, y + 12, row.show(cells[name]))]
    return parts

"""The raw figures as a table in Markdown, and as a chart."""

import dataclasses
import textwrap
from collections.abc import Callable
from statistics import mean, median

import chart
import contenders
from harness.elections import KINDS

NAMES = [kind.name for kind in contenders.ALL]
COLOURS = dict(zip(NAMES, map(chart.COLOURS.get, ("ours", "haproxy", "nginx", "seed", "floor"))))
PANEL, HEIGHT, TOP = 440, 132, 44  # pixels: a panel's width and height, and the room above all
LABELS, ROOM = 118, 230  # left of the bars, and for the longest one


@dataclasses.dataclass(frozen=True)
class Row:
    """`summary` makes one number of a contender's values. Rows with a `panel` title are drawn."""

    title: str
    figure: str
    summary: Callable = mean
    unit: str = ""
    digits: int = 0
    panel: str = ""

    def cells(self, results: dict) -> dict[str, float]:
        return {
            name: round(self.summary(values), self.digits)
            for name, values in results["figures"].get(self.figure, {}).items() if values}

    def show(self, value: float) -> str:
        return f"{value:,.{self.digits}f} {self.unit}".strip()


def mean_count(errors: list[dict[str, int]]) -> float:
    return mean(sum(by_kind.values()) for by_kind in errors)


ERROR_PANELS = {
    ("kill -9", "hold"): "Errors of 20 clients in a crash, with hold",
    ("kill -9", "no hold"): "Errors of 20 clients in a crash, without hold"}
ROWS = [
    Row("Failover: first correct redirect, median", "delay", median, "ms",
        panel="First redirect to a new active node, median"),
    Row("Failover: first correct redirect, maximum", "delay", max, "ms",
        panel="First redirect to a new active node, maximum"),
    Row("Failover: redirects to a wrong or dead node", "wrong", digits=1,
        panel="Wrong or dead nodes named in a failover"),
    Row("Health checks a second, at rest", "checks, rest",
        panel="Health checks a second, at rest"),
    Row("Health checks a second, in an election", "checks, election"),
    Row("TLS handshakes a second for checks, at rest", "handshakes, rest"),
    Row("TLS handshakes a second for checks, in an election", "handshakes, election"),
    Row("Own CPU time a second, at rest", "cpu, rest", unit="ms", digits=1),
    Row("Own CPU time a second, in an election", "cpu, election", unit="ms", digits=1),
    *(Row(f"Errors of 20 clients: {way}, {hold}", f"{way}, {hold}", mean_count, digits=1,
          panel=ERROR_PANELS.get((way, hold), ""))
      for hold in ("hold", "no hold") for way in KINDS),
    Row("Two active nodes: sent to the old one, first 2 s", "split, at first", unit="%"),
    Row("Two active nodes: sent to the old one, after 2 s", "split, later", unit="%",
        panel="Sent to the older of two active nodes, after 2 s"),
    Row("Cold start: wrong redirects and errors", "start, wrong", sum),
    Row("Cold start: first correct redirect", "start", median, "ms"),
    Row("New certificate: failed requests", "certificate, failed", sum),
    Row("New certificate: first served", "certificate", median, "ms"),
]


def markdown(results: dict) -> str:
    lines = [["", *NAMES], ["---", *["---:"] * len(NAMES)]]
    for row in ROWS:
        if cells := row.cells(results):
            best = min(cells.values())
            shown = {
                name: f"**{row.show(value)}**" if value == best else row.show(value)
                for name, value in cells.items()}
            lines.append([row.title, *(shown.get(name, "–") for name in NAMES)])
    table = "\n".join(f"| {' | '.join(line)} |" for line in lines)
    caption = (
        "Lower is better, and the best of each row is bold. –: not applicable or not measured. "
        f"{conditions(results)}")
    return f"{table}\n\n{textwrap.fill(caption, 100, break_on_hyphens=False)}"


def conditions(results: dict) -> str:
    machine = results["machine"]
    timed, loaded = (
        sum(map(len, results["figures"].get(figure, {}).values()))
        for figure in ("election", "election under load"))
    sentences = [
        f"{timed} elections were timed, and {loaded} had clients; counts are per election",
        ", ".join(f"{name} {version}" for name, version in results["versions"].items()),
        f"{machine['processor']}, {machine['virtual cores']} virtual cores, of which other "
        f"programs took {results['cores taken by others']}"]
    if results["broken"]:
        sentences.append(f"Trials that failed: {', '.join(results['broken'])}")
    return ". ".join(sentences) + "."


def draw(results: dict) -> str:
    """Two panels side by side. The chart has its own background, so that any page can show it."""
    title = "In front of three nodes: shorter is better"
    rows = [row for row in ROWS if row.panel and row.cells(results)]
    parts = [chart.text_at(16, 28, title, "title")]
    for number, row in enumerate(rows):
        left, top = 16 + number % 2 * PANEL, TOP + number // 2 * HEIGHT
        parts += _panel(row, row.cells(results), left, top)
    bottom = TOP + (len(rows) + 1) // 2 * HEIGHT + 10
    for line in textwrap.wrap(f"Each panel has its own scale. {conditions(results)}", 140):
        parts.append(chart.text_at(16, bottom, line, "small"))
        bottom += 15
    size = f'width="{chart.WIDTH}" height="{bottom}"'
    return "\n".join([
        f'<svg xmlns="http://www.w3.org/2000/svg" {size} viewBox="0 0 {chart.WIDTH} {bottom}" '
        f'role="img"><title>{title}</title>',
        f"<style>{chart.STYLE}.panel {{ font-weight: 600; }}</style>",
        f'<rect class="page" {size}/>', *parts, "</svg>\n"])


def _panel(row: Row, cells: dict[str, float], left: int, top: int) -> list[str]:
    parts = [chart.text_at(left, top + 16, row.panel, "panel")]
    for number, name in enumerate(name for name in NAMES if name in cells):
        y = top + 26 + number * (chart.BAR + chart.GAP)
        length = max(1, ROOM * cells[name] / (max(cells.values()) or 1))
        parts += [
            chart.text_at(left, y + 12, name),
            f'<rect x="{left + LABELS}" y="{y}" width="{length:.1f}" height="{chart.BAR}" rx="2" '
            f'fill="{COLOURS[name]}"/>',
            chart.text_at(left + LABELS + length + 8, y + 12, row.show(cells[name]))]
    return parts

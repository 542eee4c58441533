"""A bar chart as an SVG: panels in two columns, each with its own scale."""

import html
import textwrap
from collections.abc import Mapping

# All sizes are in pixels.
WIDTH, MARGIN, TOP = 900, 16, 44
PANEL_WIDTH, PANEL_TITLE, PANEL_GAP = 440, 26, 16
LABEL_WIDTH, LONGEST_BAR = 118, 230
BAR, BAR_PITCH, LINE_PITCH = 14, 18, 15

# The chart has its own background, so that any page can show it.
STYLE = """
text { font: 13px system-ui, 'DejaVu Sans', sans-serif; fill: #1c1e21; }
.title { font-size: 17px; font-weight: 600; }
.panel { font-weight: 600; }
.small { font-size: 11px; fill: #5b6068; }
.page { fill: #ffffff; }
@media (prefers-color-scheme: dark) {
  text { fill: #e8eaed; }
  .small { fill: #a5abb3; }
  .page { fill: #14171a; }
}
"""


def draw(
    title: str, panels: Mapping[str, Mapping[str, float]], colours: Mapping[str, str], caption: str
) -> str:
    """`panels` has the values of each panel's bars, by the keys of `colours`."""
    height = PANEL_TITLE + BAR_PITCH * max(map(len, panels.values()), default=0) + PANEL_GAP
    parts = [_text(MARGIN, 28, title, "title")]
    for number, (name, bars) in enumerate(panels.items()):
        row, column = divmod(number, 2)
        parts += _panel(name, bars, colours, MARGIN + column * PANEL_WIDTH, TOP + row * height)
    bottom = TOP + (len(panels) + 1) // 2 * height + 10
    for line in textwrap.wrap(caption, 140):
        parts.append(_text(MARGIN, bottom, line, "small"))
        bottom += LINE_PITCH
    size = f'width="{WIDTH}" height="{bottom}"'
    return "\n".join([
        f'<svg xmlns="http://www.w3.org/2000/svg" {size} viewBox="0 0 {WIDTH} {bottom}" '
        f'role="img"><title>{html.escape(title)}</title>',
        f"<style>{STYLE}</style>", f'<rect class="page" {size}/>', *parts, "</svg>\n"])


def _panel(
    title: str, bars: Mapping[str, float], colours: Mapping[str, str], left: int, top: int
) -> list[str]:
    parts = [_text(left, top + 16, title, "panel")]
    largest = max(bars.values()) or 1
    for number, (name, value) in enumerate(bars.items()):
        x, y = left + LABEL_WIDTH, top + PANEL_TITLE + number * BAR_PITCH
        length = max(1, LONGEST_BAR * value / largest)
        parts += [
            _text(left, y + 12, name),
            f'<rect x="{x}" y="{y}" width="{length:.1f}" height="{BAR}" rx="2" '
            f'fill="{colours[name]}"/>',
            _text(x + length + 8, y + 12, f"{value:,.0f}")]
    return parts


def _text(x: float, y: float, text: str, style: str = "") -> str:
    attribute = f' class="{style}"' if style else ""
    return f'<text x="{x:.0f}" y="{y:.0f}"{attribute}>{html.escape(text)}</text>'

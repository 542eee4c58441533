"""Checks the links in the READMEs and in the manual.

    links.py ROOT [--fetch]

Prints a line for each broken link. The exit code is 1 if there is one. Of links to other sites it checks only the form, unless --fetch.
"""

import functools
import http.client
import pathlib
import re
import sys
import urllib.parse
import urllib.request

CATALOG = "docs"
FENCED = r"(?ms:^ *```.*?^ *```$)"
CODE = r"``[^`]+``|`[^`]+`"
# [text](target), <https://target>, an attribute in HTML, and [name]: target
LINK = re.compile(
    r'\]\(([^)]*?)(?: "[^"]*")?\)|<(\w+:/[^>]*)>|\b(?:src|srcset|href)="([^"]*)"'
    r"|^\[[^\]^]+\]: +(\S+)")
URL = re.compile(r"https?://[\w-]+(\.[\w-]+)+(:\d+)?([/?#]\S*)?")


def without(pattern: str, text: str) -> str:
    """Removes all matches, but keeps the numbers of the lines."""
    return re.sub(pattern, lambda match: "\n" * match[0].count("\n"), text)


def anchors(page: pathlib.Path) -> set[str]:
    """The anchors that GitHub gives to the headings."""
    headings = re.findall(r"(?m)^#+ (.*)", without(FENCED, page.read_text()))
    return {re.sub(r"[^\w -]", "", heading).lower().replace(" ", "-") for heading in headings}


@functools.cache
def remote_fault(url: str, fetches: bool) -> str | None:
    if not URL.fullmatch(url):
        return "is no well-formed http or https URL"
    if fetches:
        try:
            urllib.request.urlopen(url, timeout=30).close()
        except (OSError, http.client.HTTPException) as error:
            return f"cannot be fetched: {error}"
    return None


def local_fault(link: str, page: pathlib.Path) -> str | None:
    path, _, anchor = urllib.parse.unquote(link).partition("#")
    target = page.parent / path if path else page
    if not link or not target.exists():
        return "leads to no file"
    if anchor and target.suffix == ".md" and anchor not in anchors(target):
        return "leads to no heading"
    return None


def faults(page: pathlib.Path, fetches: bool):
    """The line, the link and its fault, for each broken link of a page."""
    text = without(f"{FENCED}|{CODE}", page.read_text())
    for number, line in enumerate(text.splitlines(), 1):
        for link in map("".join, LINK.findall(line)):
            if ":" in link:
                fault = remote_fault(link, fetches)
            else:
                fault = local_fault(link, page)
            if fault:
                yield number, link, fault


def main() -> int:
    root = pathlib.Path(sys.argv[1]).resolve()
    readmes = [
        "README.md", "certs/README.md", "Tests/README.md", "Tests/Scenarios/harness/README.md",
        "scripts/benchmarks/README.md"]
    pages = [*(root / name for name in readmes), *sorted((root / CATALOG).rglob("*.md"))]
    found = [
        f"{page.relative_to(root)}:{number}: {link} {fault}"
        for page in pages for number, link, fault in faults(page, "--fetch" in sys.argv[2:])]
    for line in found:
        print(line)
    return 1 if found else 0


if __name__ == "__main__":
    sys.exit(main())

"""Compares Architecture.md with the code: the floors, the threads, and what the threads share.

    map.py ROOT

Prints a line for each difference, which says what to write. The exit code is 1 if there is one.

Only `Package.swift` says which module may import which; the document says which floor each module
is on. The script also searches all texts for names of files that are not in the repository.
"""

import pathlib
import re
import sys

import lint

DOCUMENT = "Sources/vault-redirector/vault-redirector.docc/Architecture.md"
TYPE = re.compile(r"^(?:[\w@]+ )*(?:class|struct|enum|actor|extension) (\w+)", re.MULTILINE)
SHARED = re.compile(r"\b(?:Mutex|Atomic|AtomicLazyReference)\b\s*[<(]")
THREAD = re.compile(r'NamedThread\(\s*named: (?:"([^"\n]*)"|(\w+))')
TEXTS = ("", ".c", ".h", ".md", ".py", ".service", ".sh", ".swift")
# A file's name, or a path from the top. If `<`, `*`, `$` or `{` follows, it is a pattern.
CITED = re.compile(
    r"(?<![\w./$*{}<-])(?:(?:[\w.+-]+/)*[\w+-]+\.(?:md|swift|py|patch)\b"
    r"|(?:Sources|Tests|scripts)/[\w./+-]*\w(?![\w<*${]))")


def section(document: str, title: str) -> str:
    """The text under a heading."""
    return document.partition(f"\n## {title}\n")[2].partition("\n## ")[0]


def compare(what: str, written: list[str], found: dict[str, str]):
    """Each name in `found` must be written once, and no other. Its value says where it is from."""
    for name, origin in sorted(found.items()):
        if written.count(name) != 1:
            yield (
                f"{written.count(name) or 'no'} {what} `{name}`, and there should be one: {origin}")
    for name in sorted(set(written) - found.keys()):
        yield f"the {what} `{name}` is left over: nothing in Sources calls for it"


def floors(text: str, imports: dict[str, set[str]]):
    """Each module must be drawn once, and not below a module that it imports."""
    drawn = [
        (name, int(number))
        for number, line in re.findall(r"^floor (\d+) (.*)$", text, re.MULTILINE)
        for name in re.findall(r"[\w-]+", line) if name in imports]
    yield from compare(
        "place on a floor for", [name for name, _ in drawn],
        dict.fromkeys(imports, "it is a module of Package.swift"))
    floor = dict(drawn)
    for module, imported in imports.items():
        for other in sorted(imported & floor.keys()):
            if module in floor and floor[module] < floor[other]:
                yield f"`{module}` is drawn below `{other}`, which it imports"


def threads(text: str, sources: dict[str, str]):
    """Each thread that is started must have a line in the drawing, which begins with its name."""
    drawing = re.search(r"^```\n(.*?)^```", text, re.MULTILINE | re.DOTALL)
    found = {"main": "every process has it"}
    for path, source in sources.items():
        for literal, variable in THREAD.findall(source):
            name = re.sub(r"\\\(\w+\)", "0…n", literal) or variable
            found[name] = f"{path} starts it"
    written = re.findall(r"^(\S+)", drawing[1], re.MULTILINE) if drawing else []
    yield from compare("line for the thread", written, found)


def shared_types(text: str, sources: dict[str, str]):
    """Each type that holds a lock or an atomic must have a row in the table."""
    found = {}
    for path, source in sources.items():
        code = lint.blank_strings_and_comments(source)
        for use in SHARED.finditer(code):
            owners = [match[1] for match in TYPE.finditer(code, 0, use.start())]
            name = owners[-1] if owners else path
            found[name] = (
                f"{path} holds a lock or an atomic in it; "
                f"write | `{name}` | what it shares | who writes | who reads |")
    yield from compare("row for", re.findall(r"^\| `(.+?)` \|", text, re.MULTILINE), found)


def citations(root: pathlib.Path):
    """Names of files and pages that a text cites, but that are not in the repository."""
    paths = [
        path.relative_to(root) for top in root.iterdir() if not top.name.startswith(".")
        for path in (top, *top.rglob("*")) if "__pycache__" not in path.parts]
    known = {"/".join(path.parts[start:]) for path in paths for start in range(len(path.parts))}
    for path in paths:
        is_data = {"Fixtures", "corpus"} & set(path.parts) or not (root / path).is_file()
        if path.suffix not in TEXTS or is_data:
            continue
        lines = (root / path).read_text(errors="replace").splitlines()
        for number, line in enumerate(lines, 1):
            pages = [f"{page}.md" for page in re.findall(r"<doc:([\w-]+)>", line)]
            for cited in CITED.findall(line) + pages:
                if cited not in known:
                    yield f"{path}:{number}: {cited} is not in the repository"


def main() -> int:
    root = pathlib.Path(sys.argv[1]).resolve()
    document = (root / DOCUMENT).read_text()
    sources = {
        str(path.relative_to(root)): path.read_text()
        for path in sorted((root / "Sources").rglob("*.swift"))}
    found = [
        *floors(section(document, "Floors"), lint.floors(root)),
        *threads(section(document, "Threads"), sources),
        *shared_types(section(document, "Threads"), sources),
    ]
    found = [f"{DOCUMENT}: {what}" for what in found] + list(citations(root))
    for line in found:
        print(line)
    return 1 if found else 0


if __name__ == "__main__":
    sys.exit(main())

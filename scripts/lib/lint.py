"""Checks what the compiler and swift-format do not: imports between floors, and sizes.

    lint.py ROOT

Prints a line for each finding: `path:line: what`. The exit code is 1 if there is one.
Architecture.md explains the floors.
"""

import ast
import json
import pathlib
import re
import subprocess
import sys
import tempfile

FILE_LINES_MAX = 400
FUNCTION_LINES_MAX = 70

COLUMNS_MAX = 100

# The system's modules that each module may import. `Package.swift` lists only our own.
SYSTEM_MODULES = {
    "Sys": {"Glibc", "Synchronization"},
    "Telemetry": {"Glibc", "Synchronization"},
    "TLS": {"Glibc", "Synchronization"},
    "Redirect": {"Synchronization"},
    "Frontend": {"Synchronization"},
    "Discovery": {"FoundationEssentials", "Glibc", "Synchronization"},
    "vault-redirector": {"Glibc", "Synchronization"},
}

IMPORT = re.compile(
    r"^[ \t]*(?:(?:@\w+(?:\([^)\n]*\))?|package|public|internal|fileprivate|private)[ \t]+)*"
    r"import[ \t]+(?:(?:struct|class|enum|protocol|func|var|let|typealias)[ \t]+)?(\w+)",
    re.MULTILINE,
)
FUNCTION = re.compile(
    r"\b(?:func[ \t]+(\S+?)(?=[(<\s])|(init)[?!]?(?=[(<])|(deinit)|(subscript)\b)")
STRING_START = re.compile(r'(#*)("""|")')


def floors(root: pathlib.Path) -> dict[str, set[str]]:
    """The modules of `Sources`, and what `Package.swift` lets each of them import."""
    # With its own scratch directory, SwiftPM does not wait for the end of another build.
    with tempfile.TemporaryDirectory() as scratch:
        dump = subprocess.run(
            ["swift", "package", "--package-path", root, "--scratch-path", scratch, "dump-package"],
            stdout=subprocess.PIPE, check=True).stdout
    return {
        target["name"]: {
            (dependency.get("byName") or dependency["product"])[0]
            for dependency in target["dependencies"]}
        for target in json.loads(dump)["targets"]
        if target["type"] != "test" and not target.get("path")}


def blank_strings_and_comments(source: str) -> str:
    """The source with spaces in place of strings and comments. All positions stay the same."""
    output = list(source)

    def blank(start: int, end: int) -> int:
        output[start:end] = [c if c == "\n" else " " for c in source[start:end]]
        return end

    def comment(start: int) -> int:
        if source.startswith("//", start):
            end = source.find("\n", start)
            return blank(start, len(source) if end < 0 else end)
        depth, at = 0, start
        while at < len(source):
            mark = source[at : at + 2]
            depth += (mark == "/*") - (mark == "*/")
            at += 2 if mark in ("/*", "*/") else 1
            if depth == 0:
                break
        return blank(start, at)

    def string(start: int, opening: re.Match) -> int:
        hashes, quote = opening.groups()
        at = opening.end()
        while at < len(source):
            if source.startswith(quote + hashes, at):
                return blank(start, at + len(quote + hashes))
            if source.startswith("\\" + hashes + "(", at):
                at = code(at + len(hashes) + 2, until_parenthesis=True)
            else:
                at += 2 if source[at] == "\\" and not hashes else 1
        return blank(start, at)

    def code(at: int, until_parenthesis: bool = False) -> int:
        depth = 0
        while at < len(source):
            opening = STRING_START.match(source, at)
            if opening:
                at = string(at, opening)
            elif source[at : at + 2] in ("//", "/*"):
                at = comment(at)
            elif until_parenthesis and source[at] == ")" and depth == 0:
                return at + 1
            else:
                depth += (source[at] == "(") - (source[at] == ")")
                at += 1
        return at

    code(0)
    return "".join(output)


def body_end(code: str, at: int) -> int | None:
    """Where the function ends whose signature starts at `at`; None if it has no body."""
    depth, opened = 0, False
    while at < len(code):
        character = code[at]
        if character in "([{":
            opened = opened or (character == "{" and depth == 0)
            depth += 1
        elif character in ")]}":
            depth -= 1
            if depth < 0:
                return None
            if depth == 0 and opened and character == "}":
                return at
        elif character == "\n" and depth == 0:
            rest = code[at:].lstrip()
            if not rest.startswith(("{", "->", "throws", "async", "rethrows", "where")):
                return None
        at += 1
    return None


def swift_functions(code: str):
    """Name, first and last line of every function, initialiser and subscript with a body."""
    for match in FUNCTION.finditer(code):
        end = body_end(code, match.end())
        if end is not None:
            name = next(group for group in match.groups() if group)
            yield name, code.count("\n", 0, match.start()) + 1, code.count("\n", 0, end) + 1


def python_functions(source: str):
    for node in ast.walk(ast.parse(source)):
        if isinstance(node, (ast.FunctionDef, ast.AsyncFunctionDef)):
            yield node.name, node.lineno, node.end_lineno


def wide_lines(source: str):
    """Lines that are too long."""
    for number, line in enumerate(source.splitlines(), 1):
        if len(line) > COLUMNS_MAX:
            yield number, f"{len(line)} columns, more than {COLUMNS_MAX}"


def prose(page: str) -> str:
    """The page without the lines that cannot be wrapped: code, tables, HTML and links."""
    page = re.sub(r"(?ms)^ *```.*?^ *```", lambda block: "\n" * block[0].count("\n"), page)
    return re.sub(r"(?m)^(?: *[|<].*|.*\]\(.*)$", "", page)


def findings(path: pathlib.Path, may_import: set[str] | None):
    """The findings in a file. `may_import` is None if its imports are not checked."""
    source = path.read_text(errors="replace")
    if path.suffix == ".md":
        yield from wide_lines(prose(source))
        return
    lines = source.count("\n")
    if lines > FILE_LINES_MAX:
        yield 1, f"{lines} lines, more than {FILE_LINES_MAX}"
    yield from wide_lines(source)
    functions = []
    if path.suffix == ".swift":
        code = blank_strings_and_comments(source)
        functions = swift_functions(code)
        for match in IMPORT.finditer(code) if may_import is not None else ():
            if match[1] not in may_import:
                line = code.count("\n", 0, match.start(1)) + 1
                yield line, f"{match[1]} may not be imported on this floor"
    elif path.suffix == ".py":
        functions = python_functions(source)
    for name, first, last in functions:
        if last - first + 1 > FUNCTION_LINES_MAX:
            yield first, f"{name} has {last - first + 1} lines, more than {FUNCTION_LINES_MAX}"


def checked_files(root: pathlib.Path):
    """All code (Swift, C, Python, and the scripts), and the documents."""
    yield from (root / "Package.swift", root / "README.md")
    for top in ("Sources", "Tests", "scripts"):
        scripts = ("", ".postrm") if top == "scripts" else ()
        for path in sorted((root / top).rglob("*")):
            if not path.is_file() or "Fixtures" in path.parts or "__pycache__" in path.parts:
                continue
            if path.suffix in (".swift", ".c", ".h", ".py", ".sh", ".md", *scripts):
                yield path


def main() -> int:
    root = pathlib.Path(sys.argv[1])
    allowed = {name: imports | SYSTEM_MODULES.get(name, set())
               for name, imports in floors(root).items()}
    found = 0
    for path in checked_files(root):
        name = path.relative_to(root)
        may_import = allowed.get(name.parts[1], set()) if name.parts[0] == "Sources" else None
        for line, what in findings(path, may_import):
            print(f"{name}:{line}: {what}")
            found += 1
    return 1 if found else 0


if __name__ == "__main__":
    sys.exit(main())

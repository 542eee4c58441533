"""Writes the tables of options in README.md, or a manual page, from what the binary says.

    options.py BINARY         writes the tables of options in README.md again
    options.py --man BINARY   prints the manual page vault-redirector.8
"""

import json
import pathlib
import re
import subprocess
import sys
import typing

README = pathlib.Path(__file__).resolve().parents[2] / "README.md"

# The parts of a text that need backticks: flags, variables, paths, URLs and placeholders.
CODE = re.compile(
    r"--[a-z][a-z-]+|\b[A-Z]+_[A-Z]+\b|(?<!\S)/[a-z-]{3,}|\w+://[^\s;,]+|\{\w+\}|[*?](?= )")


class Option(typing.NamedTuple):
    """A flag, or an argument without one."""

    group: str
    names: list[str]
    value: str  # The name of its value; empty if it takes none.
    meaning: str
    words: list[str]  # The permitted values, if there is a list of them.
    default: str


def command(binary: str) -> dict:
    """The program with its arguments, as ArgumentParser describes them in JSON."""
    shown = subprocess.run(
        [binary, "--experimental-dump-help"], capture_output=True, text=True, check=True, env={})
    return json.loads(shown.stdout)["command"]


def options_of(command: dict) -> list[Option]:
    """All options, `--help` first, each in the group in which `--help` shows it."""
    arguments = command["arguments"]
    first = arguments[0]["sectionTitle"]
    found = []
    for argument in sorted(arguments, key=lambda argument: "sectionTitle" in argument):
        dashes = {"short": "-", "long": "--"}
        names = [dashes[name["kind"]] + name["name"] for name in argument.get("names", [])]
        # A default that is no value, such as `all`, is at the end of the text.
        meaning, default = re.fullmatch(
            r"(.*?)\.?(?: \(default: (.*)\))?", argument["abstract"]).groups()
        found.append(Option(
            argument.get("sectionTitle", first), sorted(names, key=len),
            "" if argument["kind"] == "flag" else argument["valueName"], meaning,
            argument.get("allValues", []), argument.get("defaultValue") or default or ""))
    return found


def marked(text: str) -> str:
    return CODE.sub(r"`\g<0>`", text)


def with_tables(readme: str, command: dict) -> str:
    """The text of README.md, with a row for each flag in the table of its group."""
    options = options_of(command)
    for group in dict.fromkeys(option.group for option in options):
        rows = [f"| {group} | meaning | default |", "|---|---|---|"]
        for option in options:
            if option.group != group or not option.names:
                continue
            meaning = marked(option.meaning)
            if option.words:
                meaning += f" ({', '.join(f'`{word}`' for word in option.words)})"
            names = ", ".join(f"`{name}`" for name in option.names)
            rows.append(
                f"| {names} | {meaning} | {marked(option.default)} |".replace("|  |", "| |"))
        table = "\n".join(rows) + "\n"
        heading = rf"(?m)^\| {re.escape(group)} \| meaning \| default \|\n(\|.*\n)*"
        readme, count = re.subn(heading, lambda _: table, readme)
        if count != 1:
            raise SystemExit(f"{README.name} needs one table that begins `{rows[0]}`")
    return readme


def manual(command: dict) -> str:
    """The manual page, in the format of man(7)."""

    def text(plain: str) -> str:
        escaped = plain.replace("\\", "\\e").replace("-", "\\-")
        return "".join(c if c.isascii() else f"\\[u{ord(c):04X}]" for c in escaped)

    name = command["commandName"]
    lines = [
        f'.TH {name.upper()} 8', ".SH NAME", f"{name} \\- {text(command['abstract'])}",
        ".SH SYNOPSIS", f".B {text(name)}", "[\\fIoption\\fR]... [\\fICONSUL_HOST_PORT\\fR]",
        ".SH DESCRIPTION", text(command["discussion"]), ".SH OPTIONS"]
    group = None
    for option in options_of(command):
        if option.group != group:
            group = option.group
            lines.append(f".SS {text(group)}")
        names = ", ".join(f"\\fB{text(name)}\\fR" for name in option.names)
        value = option.value and f"\\fI{text(option.value)}\\fR"
        lines += [".TP", f"{names} {value}".strip(), f"{text(option.meaning)}."]
        if option.words:
            lines.append(f"One of {text(', '.join(option.words))}.")
        if option.default:
            lines.append(f"Default: {text(option.default)}.")
    lines += [
        ".SH SEE ALSO", "Variables, signals and exit codes are described in",
        f"/usr/share/doc/{text(name)}."]
    return "\n".join(lines) + "\n"


def main(arguments: list[str]) -> None:
    if not arguments or arguments[0] in ("-h", "--help"):
        raise SystemExit(__doc__.strip())
    described = command(arguments[-1])
    if arguments[0] == "--man":
        print(manual(described), end="")
    else:
        README.write_text(with_tables(README.read_text(), described))


if __name__ == "__main__":
    main(sys.argv[1:])

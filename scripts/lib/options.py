"""Generates the flag tables of docs/configuration.md, or the manual page, from the binary.

    options.py BINARY         rewrites the flag tables in docs/configuration.md
    options.py --man BINARY   prints the manual page vault-redirector.8
"""

import json
import pathlib
import re
import subprocess
import sys
import typing

PAGE = pathlib.Path(__file__).resolve().parents[2] / "docs/configuration.md"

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
    """All options, by the topics of `--help`. `--help` itself has none, and joins the last one."""
    found: list[Option] = []
    for argument in command["arguments"]:
        dashes = {"short": "-", "long": "--"}
        names = [dashes[name["kind"]] + name["name"] for name in argument.get("names", [])]
        # A default that is no value, such as `all`, is at the end of the text.
        meaning, default = re.fullmatch(
            r"(.*?)\.?(?: \(default: (.*)\))?", argument["abstract"]).groups()
        found.append(Option(
            argument.get("sectionTitle") or found[-1].group, sorted(names, key=len),
            "" if argument["kind"] == "flag" else argument["valueName"], meaning,
            argument.get("allValues", []), argument.get("defaultValue") or default or ""))
    return found


def marked(text: str) -> str:
    return CODE.sub(r"`\g<0>`", text)


def with_tables(page: str, command: dict) -> str:
    """The page, with a row for each flag in the table under its topic's heading."""
    flags = [option for option in options_of(command) if option.names]
    for topic in dict.fromkeys(option.group for option in flags):
        rows = ["| Flag | Meaning | Default |", "|---|---|---|"]
        for option in flags:
            if option.group != topic:
                continue
            meaning = marked(option.meaning)
            if option.words:
                meaning += f" ({', '.join(f'`{word}`' for word in option.words)})"
            names = ", ".join(f"`{name}`" for name in option.names)
            rows.append(
                f"| {names} | {meaning} | {marked(option.default)} |".replace("|  |", "| |"))
        section = f"### {topic}\n\n" + "\n".join(rows) + "\n"
        page, count = re.subn(rf"(?m)^### {topic}\n\n(\|.*\n)+", lambda _: section, page)
        if count != 1:
            raise SystemExit(f"{PAGE.name} needs one table directly under `### {topic}`")
    return page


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
        ".SH PRODUCTION SETUP", f".B {text(name)}\\-setup",
        text("--balancer nlb|classic-elb|haproxy [--pause NAME[:PORT]]..."),
        text("[--unset NAME[,NAME]...] [--dry-run] [--force]"), "\\fIOPTIONS\\fR",
        text("checks the options above, installs their files, configures the systemd service"),
        text("for that load balancer, pins the cluster, and starts and diagnoses the service."),
        text("--pause opens the admin port, which has no authentication, to other hosts:"),
        text("admit only the Vault nodes and Prometheus."),
        text("The command exits with 75 if the service has no target or no pin yet: run it again."),
        text("If it leaves out a setting that the host has, it exits with 78 and changes nothing."),
        text("With --force it drops that setting, and keeps the old environment file as FILE~."),
        ".PP", f".B {text(name)}\\-setup \\-\\-update",
        text("[--unset NAME[,NAME]...] [--dry-run] [--force]"),
        "[\\fIOPTIONS\\fR] [\\fINAME\\fR=\\fIVALUE\\fR]...",
        text("keeps the host's settings, and changes only the given options and variables."),
        text("It takes only the files that it names, and ignores the shell's variables."),
        ".PP", text("In both forms, --unset returns flags and variables to their defaults."),
        text("Add it to a playbook for one run, and do not leave it there."),
        ".SH DIAGNOSIS", f".B {text(name)}\\-diagnose", "[\\fB\\-\\-json\\fR]",
        text("runs --diagnose with the options, user and sandbox of the systemd service."),
        ".SH CERTIFICATE ROTATION",
        text("Overwrite the chain and key that you gave set-up, and run"),
        f".B systemctl reload {text(name)}",
        text("on each host. The reload fails if it rejects the files."),
        text("A restart works too, on one host at a time, but succeeds despite a rejection."),
        text(f"Without either, {name}-follow.timer installs the files in about a minute."),
        text("To go back to the previous pair, or on a host without set-up,"),
        f".B {text(name)}\\-install\\-certificate",
        "[\\fB\\-\\-force\\fR] \\fICHAIN KEY\\fR",
        text("installs a pair in /etc/vault-redirector if it passes --check-replacement."),
        ".SH PLANNED FAILOVERS", f".B {text(name)}\\-pause",
        "[\\fB\\-\\-strict\\fR] \\fINAME\\fR[:\\fIPORT\\fR]...",
        text("has the redirectors with these admin ports (default 9090) hold new clients."),
        text("Run it on the active Vault node's host, before that node stops or steps down."),
        text("It exits with 1 if a line says failed, except as a systemd unit's stop command."),
        text("With --strict, it exits with 1 unless every redirector has paused."),
        ".SH SEE ALSO", f"The manual is in /usr/share/doc/{text(name)}/docs.",
        "There, deploy.md and certificates.md have the steps, and configuration.md has the",
        "variables, signals and exit codes."]
    return "\n".join(lines) + "\n"


def main(arguments: list[str]) -> None:
    if not arguments or arguments[0] in ("-h", "--help"):
        raise SystemExit(__doc__.strip())
    described = command(arguments[-1])
    if arguments[0] == "--man":
        print(manual(described), end="")
    else:
        PAGE.write_text(with_tables(PAGE.read_text(), described))


if __name__ == "__main__":
    main(sys.argv[1:])

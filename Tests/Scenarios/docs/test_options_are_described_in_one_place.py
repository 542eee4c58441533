"""docs/configuration.md, the manual page and shell completions agree with the program."""

import pathlib
import re
import subprocess
import sys

import pytest

ROOT = pathlib.Path(__file__).resolve().parents[3]
sys.path.append(str(ROOT / "scripts/lib"))

import options  # noqa: E402


@pytest.fixture(scope="module")
def command(binary):
    return options.command(binary)


def test_the_flag_tables_are_up_to_date(command):
    """If this fails, `python3 scripts/lib/options.py BINARY` writes the tables."""
    page = options.PAGE.read_text()
    assert options.with_tables(page, command) == page


def test_a_table_that_is_missing_is_noticed(command):
    with pytest.raises(SystemExit, match="under `### Listeners`"):
        options.with_tables(options.PAGE.read_text().replace("### Listeners", "###"), command)


def test_the_manual_page_has_every_option(binary, command):
    shown = subprocess.run([binary, "--help"], capture_output=True, text=True, check=True).stdout
    flags = re.findall(r"^  (?:-\w, )?(--[a-z-]+)", shown, re.MULTILINE)
    page = options.manual(command).replace("\\-", "-")
    assert re.findall(r"(?m)^(?:\\fB-\w\\fR, )?\\fB(--[a-z-]+)\\fR", page) == flags
    # A line that begins with a dot is an instruction to the formatter.
    assert set(re.findall(r"(?m)^[.'][A-Z]*", page)) <= {".TH", ".SH", ".SS", ".TP", ".PP", ".B"}


@pytest.mark.parametrize(("words", "offered"), [
    (["--max-conn"], ["--max-connections", "--max-connections-per-ip"]),
    (["--tls-min", ""], ["1.2", "1.3"]),
    (["--target", ""], ["node", "ip", "service", "wan", "lan"]),
    (["-S", "--proxy-protocol", "v"], ["v1", "v2"]),
])
def test_a_shell_completes_them(binary, words, offered):
    script = subprocess.run(
        [binary, "--generate-completion-script", "bash"], capture_output=True, text=True,
        check=True)
    ask = """
COMP_WORDS=(vault-redirector "$@") COMP_CWORD=$# COMP_LINE="${COMP_WORDS[*]}" \
COMP_POINT=${#COMP_LINE}
_vault-redirector vault-redirector "${COMP_WORDS[-1]}" "${COMP_WORDS[-2]}"
printf '%s\\n' "${COMPREPLY[@]}"
"""
    done = subprocess.run(
        ["bash", "--norc", "-c", script.stdout + ask, "bash", *words], capture_output=True,
        text=True)
    assert (done.stdout.split(), done.stderr) == (offered, "")


@pytest.mark.parametrize("shell", ["bash", "zsh", "fish"])
def test_there_is_a_script_for_each_shell(binary, shell):
    script = subprocess.run(
        [binary, "--generate-completion-script", shell], capture_output=True, text=True, check=True)
    assert "ticket-key-file" in script.stdout

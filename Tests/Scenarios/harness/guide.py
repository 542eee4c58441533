"""Runs the blocks of the guide's pages, and keeps track of those that have not run yet."""

import shlex
from typing import NamedTuple

from . import handbook, terminal
from .systemd import Systemd

DIRECTORY_FILE, STATUS_FILE = "/run/shell-directory", "/run/shell-status"


class Result(NamedTuple):
    status: int
    printed: str


class Shell:
    """Root's interactive shell: it keeps its directory, and goes on after a failed command."""

    def __init__(self, system: Systemd, **variables: str):
        self._terminal = terminal.Terminal(system)
        self._exports = "".join(
            f"export {name}={shlex.quote(value)}\n" for name, value in variables.items())
        self._terminal.type(f"pwd >{DIRECTORY_FILE}")

    def attempt(self, commands: str) -> Result:
        printed = self._terminal.type(
            f'cd "$(cat {DIRECTORY_FILE})"\n'
            f"trap 'echo $? >{STATUS_FILE}; pwd >{DIRECTORY_FILE}' EXIT\n"
            f"{self._exports}set +e\n{commands}", check=False)
        return Result(int(self._terminal.type(f"cat {STATUS_FILE}")), printed)

    def run(self, commands: str) -> str:
        """Returns what the commands print. The last one must succeed."""
        status, printed = self.attempt(commands)
        assert status == 0, f"{commands}\nexits with {status}, and prints\n{printed}"
        return printed


class Command:
    """A block `sh`, and the block `text` after it, if there is one."""

    def __init__(self, step: terminal.Step):
        self.typed, self.shown = step
        self.has_run = False

    def run(self, shell: Shell, edits: dict[str, str] | None = None, shown: str | None = None):
        """Runs it once, without a retry, and compares its output with the page's.

        `edits` are the replacements that the page's prose asks for. Without a block `text`, the
        command must print `shown`, or else nothing.
        """
        typed = self.edited(edits or {})
        printed = shell.run(typed)
        expected = self.shown or shown
        is_as_shown = terminal.has_lines(printed, expected) if expected else printed == ""
        assert is_as_shown, f"{typed}\nprints\n{printed}\nand not\n{expected or 'nothing'}"
        self.has_run = True
        return printed

    def edited(self, edits: dict[str, str]) -> str:
        typed = self.typed
        for old, new in edits.items():
            assert typed.count(old) == 1, f"{old!r} must occur once in\n{typed}"
            typed = typed.replace(old, new)
        return typed


class Page:
    """`page[section]` is the list of that section's commands."""

    def __init__(self, name: str):
        self._name = name
        self._commands = {
            section: [Command(step) for step in steps]
            for section, steps in terminal.steps(name).items()}

    def __getitem__(self, section: str) -> list[Command]:
        return self._commands[section]

    def untested(self) -> list[handbook.Block]:
        """The blocks, of any language, that belong to no command that has run."""
        blocks = handbook.all_blocks(self._name)
        for section, commands in self._commands.items():
            for command in commands:
                if command.has_run:
                    blocks.remove(handbook.Block(section, "sh", command.typed))
                if command.has_run and command.shown:
                    blocks.remove(handbook.Block(section, "text", command.shown))
        return blocks

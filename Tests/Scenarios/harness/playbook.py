"""Runs the playbook of setup.md with the real Ansible, against fresh hosts."""

import os
import pathlib
import re
import subprocess
import sys
from typing import NamedTuple

from . import handbook
from .systemd import FreshSystem

TOOLS = handbook.REPOSITORY / ".tools/ansible"
# Takes the place of ssh, whose last argument is the command.
SSH = """#!/bin/bash
exec nsenter --target {pid} --all env -i HOME=/root PATH=/usr/sbin:/usr/bin sh -c "${{@: -1}}"
"""


class Play(NamedTuple):
    status: int
    printed: str

    def recap(self, counter: str) -> list[int]:
        """Each host's number of tasks that are `changed`, or `failed`."""
        counts = re.findall(rf"(?m)^\S+ +: ok=.* {counter}=(\d+)", self.printed)
        return [int(count) for count in counts]


class Playbook:
    """Its inputs are in `directory`/files. A test may edit `text` between runs."""

    def __init__(self, directory: pathlib.Path, hosts: dict[str, FreshSystem]):
        (self.text,) = handbook.blocks("setup", "Ansible", "yaml")
        self._directory = directory
        inventory = "[redirectors]\n"
        for name, system in hosts.items():
            ssh = directory / f"ssh-{name}"
            ssh.write_text(SSH.format(pid=system.pid))
            ssh.chmod(0o755)
            inventory += f"{name} ansible_ssh_executable={ssh}\n"
        (directory / "hosts").write_text(inventory)

    def edit(self, old: str, new: str) -> None:
        assert self.text.count(old) == 1, f"{old!r} must occur once in\n{self.text}"
        self.text = self.text.replace(old, new)

    def attempt(self, *options: str) -> Play:
        (self._directory / "site.yml").write_text(self.text)
        done = subprocess.run(
            [sys.executable, "-m", "ansible", "playbook", "-i", "hosts", "site.yml", *options],
            cwd=self._directory, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT, text=True, check=False,
            env={"PATH": os.environ["PATH"], "PYTHONPATH": TOOLS, "HOME": self._directory,
                 "LANG": "C.UTF-8", "ANSIBLE_SSH_TRANSFER_METHOD": "piped",
                 "ANSIBLE_REMOTE_USER": "root"})
        assert "PRIVATE KEY" not in done.stdout
        return Play(done.returncode, done.stdout)

    def changes(self, *options: str) -> int:
        """The play must succeed. Returns the number of changed tasks, on all hosts together."""
        play = self.attempt(*options)
        assert play.status == 0 and play.recap("changed"), play.printed
        return sum(play.recap("changed"))

"""An /etc/hosts that a test can change at any time; the machine's own resolver reads it."""

import pathlib

from . import rights

NAME = "vault.test"


class Hosts:
    """Replaces /etc/hosts for the program that is started with `prefix`.

    The program keeps the process ID that it is started with.
    """

    def __init__(self, file: pathlib.Path):
        self._file = file
        self.prefix = (
            *rights.own_mounts(), "sh", "-c", 'mount --bind "$0" /etc/hosts && exec "$@"',
            str(file))
        self.say()

    def say(self, *addresses: str, **names: str):
        """Gives `vault.test` these addresses.

        With `a="127.0.0.2"`, that address is also called `a.vault.test`.
        """
        called = {address: name.replace("_", "-") + "." + NAME for name, address in names.items()}
        lines = [f"{address} {called.get(address, '')} {NAME}\n" for address in addresses]
        # Written in place: the binary would not see a new file, because this one is mounted.
        self._file.write_text("127.0.0.1 localhost\n" + "".join(lines))

    def ask(self, server: str):
        """Sends queries for all other names to `server`. Call it before a binary starts."""
        servers = self._file.with_name("resolv.conf")
        servers.write_text(f"nameserver {server}\n")
        self.prefix = (
            *rights.own_mounts(), "sh", "-c",
            'mount --bind "$0" /etc/hosts && mount --bind "$1" /etc/resolv.conf '
            '&& shift && exec "$@"',
            str(self._file), str(servers))

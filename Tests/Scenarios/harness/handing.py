"""The service manager's end of socket activation (sd_listen_fds(3))."""

import fcntl
import os
import pathlib
import socket

FIRST = 3  # SD_LISTEN_FDS_START


class Handed:
    """Named sockets that this process keeps open, and hands to each run that it starts.

        with Handed(("https", listening())) as handed:
            redirector(..., **handed.options)

    `prefix` and `descriptors` do the same for a run without the harness.
    """

    def __init__(self, *sockets: tuple[str, socket.socket]):
        self.sockets = [each for _, each in sockets]
        # These numbers are far from those that the run gets.
        self.descriptors = tuple(
            fcntl.fcntl(each, fcntl.F_DUPFD_CLOEXEC, 100) for each in self.sockets)
        moves = [
            f"{FIRST + index}<&{number} {number}<&-"
            for index, number in enumerate(self.descriptors)]
        names = ":".join(name for name, _ in sockets)
        script = (
            f"exec {' '.join(moves)}; export LISTEN_PID=$$ LISTEN_FDS={len(sockets)} "
            f"LISTEN_FDNAMES='{names}'; exec \"$@\"")
        self.prefix = ("bash", "-c", script, "bash")

    @property
    def options(self) -> dict:
        """For `Redirector`; a port of its own would contradict the sockets."""
        return {
            "prefix": self.prefix, "descriptors": self.descriptors, "port_from_environment": True}

    def __enter__(self) -> "Handed":
        return self

    def __exit__(self, *_):
        for each in self.sockets:
            each.close()
        for number in self.descriptors:
            os.close(number)


def listening(address: str = "127.0.0.1") -> socket.socket:
    """A socket that listens on a free port, as systemd makes one."""
    family = socket.AF_INET6 if ":" in address else socket.AF_INET
    return socket.create_server((address, 0), family=family, backlog=4096)


def listening_at(path: pathlib.Path) -> socket.socket:
    """A Unix socket that listens at `path`."""
    found = socket.socket(socket.AF_UNIX)
    found.bind(str(path))
    found.listen()
    return found

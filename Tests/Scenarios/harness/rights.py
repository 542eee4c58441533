"""What the tests may do on this machine. Each question is settled by trying it, once.

A user ID settles none of them: root in a container can make no namespace, and an ordinary user
often can. No probe involves the program under test, so a fault of that program cannot cause a skip.

    @rights.CHOWN.mark               skips a test, or one case with `pytest.param(…, marks=…)`
    rights.CHOWN.require()           skips from a fixture or a helper
    if rights.CHOWN.is_available:    leaves out a check that is incidental to its test

scripts/lib/count.py counts the skips by how their reasons begin.
"""

import errno
import functools
import os
import pathlib
import shutil
import socket
import subprocess
import sys
import tempfile
from collections.abc import Callable

from .boot import FIRST_ID

NOBODY = 65534
AS_NOBODY = ("setpriv", "--reuid", str(NOBODY), "--regid", str(NOBODY), "--clear-groups")
WITHOUT_FILE_OVERRIDE = ("setpriv", "--bounding-set", "-dac_override,-dac_read_search")
_IN_BUBBLEWRAP = ("bwrap", "--bind", "/", "/", "--dev-bind", "/dev", "/dev")
_NOT_DUMPABLE = """
import ctypes, os, sys
PR_SET_DUMPABLE = 4
assert ctypes.CDLL(None).prctl(PR_SET_DUMPABLE, ctypes.c_ulong(0)) == 0
print(os.getpid(), flush=True)
sys.stdin.read()
"""


class Refused(Exception):
    """The machine has refused what a probe tried."""


class Right:
    """`probe` raises `Refused` or `PermissionError` for a no. Any other error fails the test."""

    def __init__(self, name: str, probe: Callable[[], object]) -> None:
        self._name = name
        self._probe = probe

    @functools.cached_property
    def obstacle(self) -> str | None:
        """The reason for a skip; None if the probe has succeeded."""
        try:
            self._probe()
        except (Refused, PermissionError) as error:
            return f"platform lacks {self._name}: {error}"
        return None

    @property
    def is_available(self) -> bool:
        return self.obstacle is None

    @property
    def mark(self):
        import pytest  # Not at the top: scripts/demo uses the harness without pytest.

        return pytest.mark.skipif(not self.is_available, reason=str(self.obstacle))

    def require(self) -> None:
        import pytest

        if not self.is_available:
            pytest.skip(self.obstacle)


def _program(name: str) -> str:
    """For a command inside another, where a missing program would look like a refusal."""
    path = shutil.which(name)
    assert path, f"needs {name}"
    return path


def _run(*command: str) -> None:
    done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True)
    if done.returncode != 0:
        raise Refused(done.stderr.strip())


def _inspect(read: Callable[[pathlib.Path], object], prefix: tuple[str, ...] = ()) -> None:
    """Calls `read` with /proc/PID of a child that is not dumpable, like the daemon."""
    command = [*prefix, sys.executable, "-I", "-c", _NOT_DUMPABLE]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as child:
        read(pathlib.Path(f"/proc/{int(child.stdout.readline())}"))


def _open_memory(process: pathlib.Path) -> None:
    (process / "mem").open("rb").close()


def _inspect_in_bubblewrap() -> None:
    """An ordinary user owns the user namespace that bubblewrap makes, and so may look into it."""
    _run(*_IN_BUBBLEWRAP, "true")
    _inspect(lambda process: (process / "maps").read_text(), _IN_BUBBLEWRAP)


def _chown() -> None:
    with tempfile.TemporaryDirectory() as directory:
        file = pathlib.Path(directory, "file")
        file.touch()
        _run("chown", f"{os.geteuid() + 1}:{os.getegid() + 1}", str(file))


def _override_file_mode() -> None:
    with tempfile.NamedTemporaryFile() as file:
        os.chmod(file.name, 0)
        pathlib.Path(file.name).read_bytes()


def _bind_low_port() -> None:
    with socket.socket() as probe:
        try:
            probe.bind(("127.0.0.1", 53))
        except OSError as error:
            # The kernel checks the right before it looks for another socket.
            if error.errno != errno.EADDRINUSE:
                raise


def _bind_ipv6(address: str) -> None:
    try:
        socket.create_server((address, 0), family=socket.AF_INET6).close()
    except OSError as error:
        if error.errno not in (errno.EADDRNOTAVAIL, errno.EAFNOSUPPORT):
            raise
        raise Refused(os.strerror(error.errno)) from None


@functools.cache
def _unshare_mounts() -> tuple[str, ...]:
    """Adds a user namespace only where there is no other way."""
    prefix = ("unshare", "--mount")
    mount = (_program("mount"), "-t", "tmpfs", "tmpfs", "/tmp")
    try:
        _run(*prefix, *mount)
    except Refused:
        prefix += ("--map-root-user",)
        _run(*prefix, *mount)
    return prefix


def _make_sandbox() -> None:
    _run("unshare", "--mount", "--net", *AS_NOBODY,
         _program("bwrap"), "--unshare-user", "--ro-bind", "/", "/", "true")


def _make_container() -> None:
    _run("unshare", "--mount", "--propagation", "private", "sh", "-ec", f"""
        mount -t overlay -o lowerdir=/etc:/usr overlay /mnt
        mount -t cgroup2 cgroup2 /mnt
        mount -t sysfs sysfs /mnt
        {_program("setpriv")} --reuid {FIRST_ID} --clear-groups true
        unshare --user --map-root-user --cgroup --net --pid --fork --mount-proc true""")


INSPECT = Right(
    "the right to inspect a process that is not dumpable", lambda: _inspect(_open_memory))
INSPECT_IN_BUBBLEWRAP = Right(
    "the right to inspect a process in bubblewrap", _inspect_in_bubblewrap)
COUNT_DESCRIPTORS = Right(
    "the right to list the descriptors of a process that is not dumpable",
    lambda: _inspect(lambda process: os.listdir(process / "fd")))

CHOWN = Right("the right to give a file to another user", _chown)
SWITCH_USER = Right("the right to become another user", lambda: _run(*AS_NOBODY, "true"))
FILE_OVERRIDE = Right("the right to ignore a file's mode", _override_file_mode)

LOW_PORT = Right("the right to bind a port below 1024", _bind_low_port)
IPV6 = Right("IPv6 on loopback", lambda: _bind_ipv6("::1"))
IPV6_SOCKETS = Right("IPv6 in its kernel", lambda: _bind_ipv6("::"))

MOUNT_NAMESPACE = Right("the right to make a mount namespace", _unshare_mounts)
PID_NAMESPACE = Right(
    "the right to make a PID namespace",
    lambda: _run(*_unshare_mounts(), "--pid", "--fork", "true"))
UTS_NAMESPACE = Right(
    "the right to make a UTS namespace", lambda: _run(*_unshare_mounts(), "--uts", "true"))
NETWORK_NAMESPACE = Right(
    "the right to make a network namespace",
    lambda: _run("unshare", "--net", _program("ip"), "link", "set", "lo", "up"))
NETWORK_SYSCTL = Right(
    "the right to change a network namespace's sysctls",
    lambda: _run("unshare", "--net", "sh", "-c", "echo 1 >/proc/sys/net/ipv4/ip_nonlocal_bind"))
BUBBLEWRAP = Right("the right to run bubblewrap", lambda: _run(*_IN_BUBBLEWRAP, "true"))
SANDBOX = Right("the right to make the unit's sandbox", _make_sandbox)
CONTAINER = Right("the right to make a container", _make_container)


def own_mounts() -> tuple[str, ...]:
    """The prefix for a command in a mount namespace; more options of unshare(1) may follow.

    Skips the test if there can be no such namespace.
    """
    MOUNT_NAMESPACE.require()
    return _unshare_mounts()


def second_loopback() -> str:
    """An address beside 127.0.0.1, for a test to which its family is incidental."""
    return "::1" if IPV6.is_available else "127.0.0.3"


def wildcard() -> str:
    """The address of a listener on all addresses. `::` can be bound even without `::1`."""
    return "::" if IPV6_SOCKETS.is_available else "0.0.0.0"

"""Runs a command, and then ends every process that the command has left behind.

    supervise.py COMMAND...

Scenarios start servers in sessions of their own, which a Ctrl-C does not reach, and an interrupted
pytest does not stop them all. This process is a subreaper, so it inherits each such orphan.
The command finds this process's ID in the variable `supervisor`.
"""

import contextlib
import ctypes
import os
import pathlib
import signal
import subprocess
import sys
import time

PR_SET_CHILD_SUBREAPER = 36
# After SIGINT, an orphan has this long to clean up, for example to remove a container's cgroup.
GRACE_SECONDS = 10


def children() -> list[int]:
    found = []
    for status in pathlib.Path("/proc").glob("[0-9]*/status"):
        with contextlib.suppress(OSError):  # The process has ended.
            if b"\nPPid:\t%d\n" % os.getpid() in status.read_bytes():
                found.append(int(status.parent.name))
    return found


def run(command: list[str]) -> int:
    """Returns the command's exit code, or the negative number of the signal that ended it."""
    environment = os.environ | {"supervisor": str(os.getpid())}
    process = subprocess.Popen(command, env=environment, close_fds=False)
    signal.signal(signal.SIGQUIT, lambda *_: process.terminate())  # bash ignores SIGQUIT.
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, lambda received, _: process.send_signal(received))
    while True:
        pid, status = os.wait()  # This also reaps the orphans that end meanwhile.
        if pid == process.pid:
            process.returncode = os.waitstatus_to_exitcode(status)
            return process.returncode


def end_orphans() -> None:
    """The children of an orphan that ends become orphans, so this repeats until none is left."""
    deadline = time.monotonic() + GRACE_SECONDS
    interrupted: set[int] = set()
    out_of_reach: set[int] = set()
    while orphans := set(children()) - out_of_reach:
        for pid in orphans:
            try:
                if time.monotonic() > deadline:
                    os.kill(pid, signal.SIGKILL)
                elif pid not in interrupted:
                    os.kill(pid, signal.SIGINT)
                    interrupted.add(pid)
            except PermissionError:
                print(f"process {pid} belongs to another user, and still runs", file=sys.stderr)
                out_of_reach.add(pid)
            os.waitpid(pid, os.WNOHANG)
        time.sleep(0.05)


def main() -> int:
    if ctypes.CDLL(None, use_errno=True).prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0) != 0:
        raise OSError(ctypes.get_errno(), "cannot become a subreaper")
    code = run(sys.argv[1:])
    end_orphans()
    if code == -signal.SIGINT:
        # A shell stops its own script or loop only if its child has died of the Ctrl-C.
        signal.signal(signal.SIGINT, signal.SIG_DFL)
        signal.raise_signal(signal.SIGINT)
    return code if code >= 0 else 128 - code


if __name__ == "__main__":
    sys.exit(main())

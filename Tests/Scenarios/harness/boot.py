"""Boots systemd as the first process of a container, until standard input ends.

    unshare --mount --propagation private python3 -B -m harness.boot ETC USR...
    unshare --mount --propagation private python3 -B -m harness.boot --system DIRECTORY...

ETC is the container's /etc. Its /usr is the machine's, with the files of each USR in front, the
first one foremost. Both are read-only, and everything else is in memory. DIRECTORY has a whole
system of its own: the container may change everything, in memory. Several are laid over each other,
the first one foremost. Prints systemd's process ID.

A line on standard input is the reset button: it kills the container, boots it again with its files
as they are, and prints the new process ID.

Standard input ends with the process that holds its other end, however that ends. So nothing of the
container outlives a test, not even after a SIGKILL.

The container cannot change the machine. Its root is an unprivileged user of the machine, and sees
no control group but its own. That one is in the unified hierarchy, and no other hierarchy is
mounted: systemd would make groups there, too.
"""

import contextlib
import json
import os
import pathlib
import stat
import subprocess
import sys

from .polling import wait_until

STAGE = pathlib.Path("/mnt")  # Only this process and its children see what is mounted there.
# The container's users and groups from 0 to 65535 are these on the machine, where nobody has them.
FIRST_ID = 0x6D000000


def stage(etc: str, *usr: str):
    """Mounts what the container's root can reach nowhere else."""
    _mount("-t", "tmpfs", "-o", "mode=755", "tmpfs", STAGE)
    for name in ("etc", "usr", "sys", "groups"):
        (STAGE / name).mkdir()
    _mount("--bind", etc, STAGE / "etc")
    _mount("-t", "overlay", "-o", f"lowerdir={':'.join([*usr, '/usr'])}", "overlay", STAGE / "usr")
    _mount("-t", "sysfs", "sysfs", STAGE / "sys")
    _mount("-t", "cgroup2", "cgroup2", STAGE / "groups")


def stage_system(*directories: str):
    """Mounts a copy of a whole system, whose files belong to the container's users."""
    for directory in directories:
        give(pathlib.Path(directory))
    _mount("-t", "tmpfs", "-o", "mode=755", "tmpfs", STAGE)
    for name in ("system", "changes", "work", "sys", "groups"):
        (STAGE / name).mkdir()
    os.chown(STAGE / "changes", FIRST_ID, FIRST_ID)
    lower = ":".join(directories)
    layers = f"lowerdir={lower},upperdir={STAGE / 'changes'},workdir={STAGE / 'work'}"
    _mount("-t", "overlay", "-o", layers, "overlay", STAGE / "system")
    _mount("-t", "sysfs", "sysfs", STAGE / "sys")
    _mount("-t", "cgroup2", "cgroup2", STAGE / "groups")


def give(directory: pathlib.Path):
    """Gives all files that belong to the machine's users to the same ones of the container."""
    for parent, directories, files in os.walk(directory):
        for path in [parent, *(os.path.join(parent, name) for name in directories + files)]:
            status = os.lstat(path)
            if status.st_uid < FIRST_ID:
                os.lchown(path, FIRST_ID + status.st_uid, FIRST_ID + status.st_gid)
                if not stat.S_ISLNK(status.st_mode):
                    os.chmod(path, stat.S_IMODE(status.st_mode))  # chown(2) clears set-user-ID.


def _mount(*words: object):
    subprocess.run(["mount", *map(str, words)], check=True)


@contextlib.contextmanager
def control_group():
    """A control group that belongs to the container's root. At the end, its processes are
    killed."""
    lines = pathlib.Path("/proc/self/cgroup").read_text().splitlines()
    own = next(line for line in lines if line.startswith("0::/")).removeprefix("0::/")
    group = STAGE / "groups" / own / f"vault-redirector-test-{os.getpid()}"
    group.mkdir()
    try:
        os.chown(group, FIRST_ID, FIRST_ID)
        for name in ("procs", "threads", "subtree_control"):
            os.chown(group / f"cgroup.{name}", FIRST_ID, FIRST_ID)
        yield group
    finally:
        (group / "cgroup.kill").write_text("1")
        wait_until("its end", lambda: "populated 0" in (group / "cgroup.events").read_text())
        for path, _, _ in os.walk(group, topdown=False):
            os.rmdir(path)


def container(group: pathlib.Path, told: int) -> list[str]:
    """The command that makes the container, and runs systemd in it; `told` gets its process ID."""
    words = ["bwrap", "--as-pid-1", "--die-with-parent", "--cap-add", "ALL", "--info-fd", told]
    words += ["--unshare-pid", "--unshare-net", "--unshare-uts", "--unshare-ipc"]
    if (STAGE / "system").exists():
        words += ["--bind", STAGE / "system", "/", "--ro-bind", STAGE / "sys", "/sys"]
        words += ["--tmpfs", "/run", "--tmpfs", "/tmp"]
    else:
        for name in ("etc", "usr", "sys"):
            words += ["--ro-bind", STAGE / name, f"/{name}"]
        for name in ("bin", "sbin", "lib", "lib64"):
            words += ["--symlink", f"usr/{name}", f"/{name}"]
        for name in ("run", "tmp", "var", "root", "home"):
            words += ["--tmpfs", f"/{name}"]
    words += ["--bind", group, "/sys/fs/cgroup", "--proc", "/proc", "--dev", "/dev"]
    words += ["--clearenv", "--setenv", "container", "test"]
    words += ["/usr/lib/systemd/systemd", "--unit=basic.target", "--show-status=no"]
    return list(map(str, words))


def boot(group: pathlib.Path) -> int:
    """Starts systemd in the control group, and returns its process ID."""
    reader, writer = os.pipe()
    # A user namespace has no root until a process outside says who that is. `read` waits for it.
    become_root = 'echo; read _; exec setpriv --reuid 0 --regid 0 --clear-groups "$@"'
    enter = 'echo 0 >"$0/cgroup.procs"; exec unshare --user --keep-caps --cgroup sh -c "$@"'
    started = subprocess.Popen(
        ["sh", "-c", enter, group, become_root, "sh", *container(group, writer)],
        pass_fds=[writer], stdin=subprocess.PIPE, stdout=subprocess.PIPE)
    os.close(writer)
    started.stdout.readline()
    for name in ("uid_map", "gid_map"):
        pathlib.Path(f"/proc/{started.pid}/{name}").write_text(f"0 {FIRST_ID} 65536")
    started.stdin.close()
    with open(reader) as told:
        return json.load(told)["child-pid"]


if __name__ == "__main__":
    if sys.argv[1] == "--system":
        stage_system(*sys.argv[2:])
    else:
        stage(*sys.argv[1:])
    while True:
        with control_group() as group:
            print(boot(group), flush=True)
            if not sys.stdin.readline():
                break

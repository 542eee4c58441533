"""A real systemd that runs the repository's own unit, in a container with a network of its own."""

import contextlib
import ctypes
import functools
import os
import pathlib
import shutil
import subprocess
import sys

from . import rights
from .boot import FIRST_ID
from .certs import REPOSITORY, Certificates
from .environment import FOR_DOWNLOADS
from .polling import wait_until

FILES = REPOSITORY / "scripts/deploy/systemd"
UNIT = "vault-redirector.service"
FOLLOW_SERVICE, FOLLOW_TIMER = "vault-redirector-follow.service", "vault-redirector-follow.timer"
KEY_GROUP = 101
# Each poll starts programs in the container, which take CPU time from what is awaited.
POLL_SECONDS = 0.2
# From systemd 253 on, `Type=notify-reload` exists. scripts/test unpacks one here if the machine's
# own is older.
NEWER = REPOSITORY / ".tools/systemd"


class Systemd:
    """Boots systemd for a `with` block. The unit is installed, but not started.

    In the block, the sockets of this thread, and of threads that it starts, are in the container's
    network, where no port is taken. `newest` is for a systemd that knows `Type=notify-reload`.
    """

    port = 8080  # The unit's.

    def __init__(
        self, folder: pathlib.Path, binary: str, certificates: Certificates, newest: bool = False
    ):
        etc, usr = folder / "etc", folder / "usr"
        self._usr = [usr, *([NEWER] if newest and NEWER.exists() and _own_version() < 253 else [])]
        self._etc, self._drop_ins = etc, etc / f"systemd/system/{UNIT}.d"
        self.files = etc / "vault-redirector"
        for directory in (self._drop_ins, self.files, usr / "local/bin"):
            directory.mkdir(parents=True)
        shutil.copy(binary, usr / "local/bin/vault-redirector")
        shutil.copy(FILES / "vault-redirector-diagnose", usr / "local/bin")
        hook = "lib/vault-redirector/install-certificate"
        (usr / "local" / hook).parent.mkdir(parents=True)
        shutil.copy(REPOSITORY / "scripts/packaging/debian/install-certificate", usr / "local" / hook)
        (usr / "local/bin/vault-redirector-install-certificate").symlink_to(f"../{hook}")
        for unit in (UNIT, FOLLOW_SERVICE, FOLLOW_TIMER):
            self.install(unit)
        (etc / "group").write_text(f"root:x:0:\nssl-cert:x:{KEY_GROUP}:\n")
        (etc / "passwd").write_text("root:x:0:0::/root:/bin/sh\n")
        (etc / "machine-id").write_text(32 * "1")
        # Each daemon-reload would run the machine's generators, which find nothing to do here.
        (etc / "systemd/system-generators").mkdir()
        for generator in pathlib.Path("/usr/lib/systemd/system-generators").glob("*"):
            (etc / "systemd/system-generators" / generator.name).symlink_to(os.devnull)
        self.replace(chain=certificates.chain, key=certificates.key)

    def install(self, name: str):
        """Copies a unit of the repository to where systemd looks for it at the first use."""
        shutil.copy(FILES / name, self._drop_ins.parent)

    def replace(self, **files: pathlib.Path):
        """Replaces `chain` or `key` by a copy of another file, which only the unit's group may
        read."""
        for name, source in files.items():
            new = self.files / f"{name}.new"
            shutil.copy(source, new)
            os.chown(new, FIRST_ID, FIRST_ID + KEY_GROUP)
            new.chmod(0o640)
            new.rename(new.with_suffix(".pem"))

    def add(self, text: str):
        """Adds a drop-in."""
        number = len(list(self._drop_ins.iterdir()))
        (self._drop_ins / f"{number}.conf").write_text(text)
        self.run("systemctl", "daemon-reload")

    def __enter__(self) -> "Systemd":
        with contextlib.ExitStack() as stack:
            self._process = stack.enter_context(self._boot())
            stack.enter_context(_network_of(self._process))
            self._wait_for_start()
            self._end = stack.pop_all().close
        return self

    def __exit__(self, *_):
        self._end()

    @property
    def pid(self) -> int:
        """Of its systemd, on the machine."""
        return self._process

    def _wait_for_start(self):
        wait_until("systemd's start", lambda: self.run(
            "systemctl", "is-system-running", check=False).strip() in ("running", "degraded"),
            interval=POLL_SECONDS)

    def _contents(self) -> list[object]:
        """What the container has, as arguments for harness.boot."""
        return [self._etc, *self._usr]

    @contextlib.contextmanager
    def _boot(self):
        """Yields the process ID of systemd."""
        booted = subprocess.Popen(
            ["unshare", "--mount", "--propagation", "private", sys.executable, "-B", "-m",
             "harness.boot", *self._contents()], cwd=pathlib.Path(__file__).parents[1],
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, start_new_session=True)
        self._booted = booted
        try:
            yield int(booted.stdout.readline())
        finally:
            booted.stdin.close()
            assert booted.wait(60) == 0

    def run(self, *words: str, check: bool = True) -> str:
        """Runs a command in the container; with `check` it must succeed. Returns all that it
        prints."""
        done = subprocess.run(
            ["nsenter", "--target", str(self._process), "--all", *words], stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=300)
        assert done.returncode == 0 or not check, f"{words}: {done.stdout}\n{self.journal()}"
        return done.stdout

    def systemctl(self, verb: str, *words: str, **options) -> str:
        """`systemctl VERB … vault-redirector`, which returns when the job is done."""
        return self.run("systemctl", verb, *words, UNIT, **options)

    def show(self, *names: str) -> list[str]:
        """Properties of the unit; `systemctl show vault-redirector` lists them all."""
        return [self.systemctl("show", "--value", f"--property={name}").strip() for name in names]

    def journal(self) -> str:
        """What the unit has logged, and systemd about it."""
        return self.run("journalctl", "--no-pager", f"--unit={UNIT}", check=False)

    def wait_for_line(self, words: str):
        """Waits until the journal has a line with these words."""
        wait_until(words, lambda: words in self.journal(), interval=POLL_SECONDS)

    def wait_for_event(self, name: str):
        self.wait_for_line(f"event={name} ")


class FreshSystem(Systemd):
    """A whole system of its own, without the program: everything in it may be changed.

    Units and files come from packages, or with `put`, and not from `install`, `replace` and `add`.
    The files of `layers` are added to it, and take no memory as those of `put` do.
    """

    def __init__(self, directory: str, *layers: pathlib.Path):
        self._directories = [*layers, directory]

    def _contents(self) -> list[object]:
        return ["--system", *self._directories]

    def put(self, source: pathlib.Path | str, path: str):
        """Copies a file of the machine into the container, whose root then owns it."""
        copy = f"/proc/{self._process}/root{path}"
        shutil.copy(source, copy)
        os.chown(copy, FIRST_ID, FIRST_ID)

    def shut_down(self):
        """Returns when systemd has stopped every unit, and has ended."""
        self.run("systemctl", "start", "--no-block", "--job-mode=replace-irreversibly",
                 "reboot.target")
        wait_until("the shutdown", lambda: not os.path.exists(f"/proc/{self._process}"), 120)

    def reset(self):
        """Kills what still runs, and boots to basic.target with the same disk. The system has a
        new network, which this thread does not enter."""
        print(file=self._booted.stdin, flush=True)
        self._process = int(self._booted.stdout.readline())
        self._wait_for_start()


def fill_apt_cache(directory: str, packages: str):
    """Downloads these into a system before it boots: a `FreshSystem` has no network."""
    download = f"apt-get install --yes --download-only {packages}"
    # Parallel tests share the system, and apt does not wait for its own locks.
    subprocess.run(
        ["flock", directory,
         "chroot", directory, "sh", "-c", f"{download} || {{ apt-get update && {download}; }}"],
        env=FOR_DOWNLOADS, check=True, stdout=subprocess.DEVNULL)


def _own_version() -> int:
    """Of the machine's systemd."""
    return int(subprocess.check_output(["systemctl", "--version"]).split()[1])


@contextlib.contextmanager
def _network_of(process: int):
    """Puts this thread into the network of another process."""
    library = ctypes.CDLL(None, use_errno=True)  # Python has os.setns from 3.12 on.

    def enter(namespace):
        if library.setns(namespace.fileno(), 0) != 0:
            raise OSError(ctypes.get_errno(), "setns")

    with open("/proc/thread-self/ns/net") as own, open(f"/proc/{process}/ns/net") as theirs:
        enter(theirs)
        try:
            yield
        finally:
            enter(own)


@functools.cache
def obstacle() -> str | None:
    """Why this machine cannot run such a container; None if it can."""
    if not rights.CONTAINER.is_available:
        return rights.CONTAINER.obstacle
    for program in ("bwrap", "setpriv", "unshare", "nsenter", "/usr/lib/systemd/systemd"):
        if not shutil.which(program):
            return f"needs {program}"
    return None

"""The sandbox that the unit file asks for, without systemd: bubblewrap, procfs and seccomp.

    sandbox = Sandbox(Unit(UNIT), folder, binary, certificates)
    run = Sandboxed(sandbox, *sandbox.unit.words(consul=address), binary=binary, log=…)

Every directive of [Service] must be known here; any other is an error. `_DIRECTIVES` says what each
directive does when it is switched on, `_VALUES` and `_EMPTY` which value others must have, and
`_WRITTEN` which ones are taken as written. `_OF_THE_SUPERVISOR` are about starting and stopping,
and `NOT_HAD` gives the reason why a directive cannot be applied here.

The sandbox needs root, as systemd does: to mount a procfs of its own and to change to another user.
"""

import dataclasses
import functools
import json
import os
import pathlib
import re
import resource
import shlex
import shutil

from . import rights
from .certs import REPOSITORY
from .polling import wait_until
from .redirector import Redirector
from .seccomp import Filters

UNIT_FILE = REPOSITORY / "scripts/deploy/systemd/vault-redirector.service"
UNIT = UNIT_FILE.read_text()
USER, KEY_GROUP = 61184, 61185  # The first ID of DynamicUser='s range, and a group next to it.
STAGE = "/mnt"
FILES, PROGRAM = f"{STAGE}/etc", f"{STAGE}/bin/vault-redirector"
RUNTIME, STATE = f"{STAGE}/run", f"{STAGE}/state"

NOT_HAD = {
    "RemoveIPC":
        "what System V IPC a user left is removed when the unit stops: the program makes none",
    "KeyringMode": "systemd joins a new session keyring before it executes: the program uses none",
    "OOMScoreAdjust":
        "needs CAP_SYS_RESOURCE, which the root of a container lacks; it changes nothing within",
    "MemoryMax":
        "the kernel's part needs a control group to itself; the program is shown the file that "
        "tells of it",
}
_OF_THE_SUPERVISOR = {
    "Type", "Environment", "EnvironmentFile", "ExecStartPre", "ExecStart", "ExecReload", "Restart",
    "RestartSec", "RestartPreventExitStatus", "SuccessExitStatus", "TimeoutStopSec",
    "RuntimeDirectoryPreserve", "WatchdogSec", "TimeoutAbortSec", "ExecStop"}


@dataclasses.dataclass(frozen=True)
class Means:
    """What a directive does when it is switched on.

    `options` are for bubblewrap; an option for a directory that does not exist here is left out.
    `calls` are system calls that are forbidden. `rule` is a method of `Filters`. `otherwise` says
    what has the same effect without any of these.
    """

    options: tuple[tuple[str, ...], ...] = ()
    calls: tuple[str, ...] = ()
    rule: str = ""
    otherwise: str = ""


_EMPTY = {"CapabilityBoundingSet": "bubblewrap leaves none, in no set"}
_DIRECTIVES = {
    "DynamicUser": Means(otherwise="setpriv makes it another user"),
    "PrivateUsers": Means((("--unshare-user",),)),
    "NoNewPrivileges": Means(otherwise="bubblewrap sets it, always"),
    "PrivateMounts": Means(otherwise="bubblewrap has mounts of its own, always"),
    "ProtectHome": Means((("--tmpfs", "/home"), ("--tmpfs", "/root"))),
    "PrivateTmp": Means((("--tmpfs", "/tmp"), ("--tmpfs", "/var/tmp"))),
    "PrivateDevices": Means((("--dev", "/dev"),), calls=("@raw-io",)),
    "ProtectClock": Means(calls=("@clock",)),
    "ProtectKernelLogs": Means(calls=("syslog",)),
    "ProtectKernelModules": Means((("--tmpfs", "/usr/lib/modules"),), calls=("@module",)),
    "ProtectKernelTunables": Means((("--ro-bind", "/proc/sys", "/proc/sys"),)),
    "ProtectControlGroups": Means(otherwise="mounted read-only"),
    "RestrictNamespaces": Means(rule="restrict_namespaces"),
    "RestrictRealtime": Means(rule="restrict_realtime"),
    "RestrictSUIDSGID": Means(rule="restrict_suid_sgid"),
    "LockPersonality": Means(rule="lock_personality"),
    "MemoryDenyWriteExecute": Means(rule="memory_deny_write_execute"),
}
_VALUES = {  # The only values that the sandbox supports.
    "ProtectSystem": "strict", "ProtectProc": "invisible",
    "SystemCallArchitectures": "native", "RuntimeDirectory": "vault-redirector",
    "StateDirectory": "vault-redirector"}
_WRITTEN = {
    "SystemCallFilter", "SystemCallErrorNumber", "RestrictAddressFamilies", "LimitNOFILE",
    "LimitCORE", "UMask", "SupplementaryGroups", "MemoryMax"}


class Unit:
    """The [Service] section of a unit; every directive and value in it must be known here."""

    def __init__(self, text: str):
        self.values: dict[str, list[str]] = {}
        service = text.partition("[Service]\n")[2].partition("\n[")[0]
        for line in service.splitlines():
            if line.strip() and not line.startswith(("#", ";")):
                name, equals, value = line.partition("=")
                assert equals, f"no directive: {line}"
                self.values.setdefault(name, []).append(value)
        for name, values in self.values.items():
            self._judge(name, values)

    def _judge(self, name: str, values: list[str]):
        if name in _EMPTY:
            assert values == [""], f"{name}={values}: only an empty one is made here"
        elif name in _DIRECTIVES:
            assert values == ["yes"], f"{name}={values}: only yes is made here"
        elif name in _VALUES:
            assert values == [_VALUES[name]], f"{name}={values}: only {_VALUES[name]} is made here"
        else:
            known = _OF_THE_SUPERVISOR | _WRITTEN | NOT_HAD.keys()
            assert name in known, f"{name}: not known to the test's sandbox: add what it amounts to"

    def __contains__(self, name: str) -> bool:
        return name in self.values

    def __getitem__(self, name: str) -> str:
        [value] = self.values[name]
        return value

    def words(self, consul: str) -> list[str]:
        """The arguments in ExecStart=, with Consul at that address; the harness adds `-v`."""
        options = re.fullmatch(r'"OPTIONS=(.*)"', self["Environment"])[1]
        words = shlex.split(self["ExecStart"].replace("$OPTIONS", options))[1:]
        for place, stand_in in (("/etc", FILES), ("/run", RUNTIME)):
            words = [word.replace(f"{place}/vault-redirector", stand_in) for word in words]
        words.remove("-v")
        return [consul if word == "127.0.0.1:8500" else word for word in words]


class Sandbox:
    """Makes the sandbox's files in `folder`; the unit's user sees only those that are mounted.

    `certificates` is the directory that stands for /etc/vault-redirector, `runtime` the one for
    RuntimeDirectory=, and `state` the one for StateDirectory=. With `kills`, a system call that a
    filter refuses ends the process.
    """

    def __init__(
        self, unit: Unit, folder: pathlib.Path, binary: str, certificates: pathlib.Path,
        kills: bool = False,
    ):
        self.unit, self.folder = unit, folder
        folder.mkdir()
        self._info = folder / "info.json"
        self._binary, self._certificates = binary, certificates
        self._filters = self._make_filters(kills).write(folder)
        self._groups = folder / "cgroup"
        self._make_groups()
        self.runtime, self.state = folder / "run", folder / "state"
        for directory in (self.runtime, self.state):
            directory.mkdir()
            os.chown(directory, USER, USER)

    def process(self) -> int:
        """The program's process ID outside the sandbox."""
        return wait_until("bubblewrap's word", self._told)

    def _told(self) -> int | None:
        text = self._info.read_text() if self._info.exists() else ""
        return json.loads(text)["child-pid"] if text.rstrip().endswith("}") else None

    def prefix(self, program: str = "") -> tuple[str, ...]:
        """The start of a command line that runs the binary, or another `program`, as installed.

        The path of the program and its arguments must follow.
        """
        return (
            "unshare", "--mount", "--propagation", "private", "bash", "-c", self._script(program),
            "sandbox")

    def _script(self, program: str) -> str:
        unit, q = self.unit, lambda path: shlex.quote(str(path))
        lines = [
            "set -e",
            f"mount -t tmpfs -o mode=755 tmpfs {STAGE}",
            f"mkdir {STAGE}/proc {STAGE}/etc {STAGE}/bin {STAGE}/cgroup {RUNTIME} {STATE}",
            f"touch {PROGRAM}",
            f"mount -t proc -o {self._proc_options()} proc {STAGE}/proc",
            f"mount --bind {q(self._certificates)} {STAGE}/etc",
            f"mount --bind {q(self._groups)} {STAGE}/cgroup",
            f"mount --bind {q(self.runtime)} {RUNTIME}",
            f"mount --bind {q(self.state)} {STATE}",
            f"mount --bind {q(program or self._binary)} {PROGRAM}",
            f"exec 3<{q(self._filters[0])} 4<{q(self._filters[1])} 5>{q(self._info)}",
            f"umask {unit['UMask']}",
            "cd /",
            "shift",  # Drops the program's own path: the mount replaces it.
            f"exec prlimit --nofile={self.descriptors} --core={unit['LimitCORE']}"
            f" setpriv --reuid {USER} --regid {USER} --groups {KEY_GROUP}"
            f" --inh-caps=-all --bounding-set=-all {self._bubblewrap()} -- {PROGRAM} \"$@\"",
        ]
        return "\n".join(lines)

    def _proc_options(self) -> str:
        unit, options = self.unit, []
        if "ProtectProc" in unit:
            options.append("hidepid=invisible")
        return ",".join([*options, "nosuid"])

    def _bubblewrap(self) -> str:
        words = ["bwrap", "--die-with-parent"]
        words += ["--ro-bind" if "ProtectSystem" in self.unit else "--bind", "/", "/"]
        words += ["--bind", f"{STAGE}/proc", "/proc"]
        for means in self._means():
            for name, *places in means.options:
                if all(map(os.path.isdir, places)):
                    words += [name, *places]
        words += ["--ro-bind", f"{STAGE}/cgroup", "/sys/fs/cgroup"]
        if "RuntimeDirectory" in self.unit:
            words += ["--bind", RUNTIME, RUNTIME]
        if "StateDirectory" in self.unit:
            words += ["--bind", STATE, STATE, "--setenv", "STATE_DIRECTORY", STATE]
        words += ["--add-seccomp-fd", "3", "--add-seccomp-fd", "4", "--info-fd", "5"]
        return shlex.join(words)

    def _means(self) -> list[Means]:
        return [means for name, means in _DIRECTIVES.items() if name in self.unit]

    def _make_filters(self, kills: bool) -> Filters:
        unit = self.unit
        filters = Filters(unit["SystemCallErrorNumber"], kills)
        filters.system_call_filter(unit.values["SystemCallFilter"])
        filters.restrict_address_families(unit["RestrictAddressFamilies"])
        for means in self._means():
            if means.rule:
                getattr(filters, means.rule)()
            if means.calls:
                filters.forbid(*means.calls)
        return filters

    def _make_groups(self):
        """Makes the control groups that this process is in; MemoryMax= limits the innermost one."""
        lines = pathlib.Path("/proc/self/cgroup").read_text().splitlines()
        path = next((line[3:] for line in lines if line.startswith("0::")), "/")
        group = self._groups / path.strip("/")
        group.mkdir(parents=True)
        (group / "memory.max").write_text(f"{self.memory_max}\n")
        for path in (self.folder, *self._groups.rglob("*"), self._groups):
            path.chmod(0o755)

    @property
    def descriptors(self) -> int:
        """LimitNOFILE=, or this process's hard limit if that is lower."""
        return min(int(self.unit["LimitNOFILE"]), resource.getrlimit(resource.RLIMIT_NOFILE)[1])

    @property
    def memory_max(self) -> int:
        """MemoryMax= in bytes."""
        number, unit = re.fullmatch(r"(\d+)([KMGT])", self.unit["MemoryMax"]).groups()
        return int(number) << {"K": 10, "M": 20, "G": 30, "T": 40}[unit]


class Sandboxed(Redirector):
    """A run of the binary in a sandbox; `pid` and signals are the program's, not bubblewrap's."""

    def __init__(
        self, sandbox: Sandbox, *arguments: object, binary: str, log: pathlib.Path, **options
    ):
        super().__init__(*arguments, binary=binary, log=log, prefix=sandbox.prefix(), **options)
        self.pid = sandbox.process()

    def signal(self, number: int):
        os.kill(self.pid, number)


@functools.cache
def obstacle() -> str | None:
    """Why this machine cannot make such a sandbox; None if it can."""
    if not rights.SANDBOX.is_available:
        return rights.SANDBOX.obstacle
    for program in ("bwrap", "systemd-analyze", "setpriv", "unshare"):
        if not shutil.which(program):
            return f"needs {program}"
    return None

"""The real binary as a subprocess: its ports, its log lines, its memory, its exit code."""

import dataclasses
import functools
import os
import pathlib
import re
import shlex
import signal
import subprocess
from collections.abc import Callable

from . import rights
from .polling import wait_until

# As logfmt and as JSON.
LISTENING = re.compile(
    r'\bevent(?:=|":")listening\b.*\baddress(?:=|":")(\S+):(\d+)\b'
    r'.*\blistener(?:=|":")(\w+)\b.*\btransport(?:=|":")(\w+)')

EVENT = re.compile(r'\bevent(?:=|":")(\w+)')
CRASHES = {
    signal.SIGILL, signal.SIGTRAP, signal.SIGABRT, signal.SIGBUS, signal.SIGFPE, signal.SIGSEGV}


@dataclasses.dataclass(frozen=True)
class Listener:
    address: str
    port: int
    name: str
    transport: str


def event_of(line: str) -> str | None:
    match = EVENT.search(line)
    return match and match[1]


def is_asleep(stat: pathlib.Path) -> bool:
    """For a thread's file in /proc. One that has ended counts too, as libcurl's resolvers do."""
    try:
        return stat.read_text().rpartition(") ")[2].startswith("S")
    except (FileNotFoundError, ProcessLookupError):
        return True


class Redirector:
    """One run of the binary, with `-v`, a free port and no hold, unless the test asks for others.

    The run gets `-P 0` unless `arguments` or `environment` name a port. It gets `--hold 0`, so that
    it answers at once, unless they name `--hold` or `holds` asks for the default.

    Its standard error goes to the file `log`. The constructor returns when the run has `listeners`
    listeners; 0 is for a run that is to fail. The run inherits `descriptors`.

    The program is not dumpable: fd, maps, mem and smaps_rollup under its /proc/PID need
    capabilities, and tests that read them are skipped without those. Its own user can still
    read stat, status, task and net.
    """

    def __init__(
        self, *arguments: object, binary: str, log: pathlib.Path,
        environment: dict[str, str] | None = None, listeners: int = 1, prefix: tuple[str, ...] = (),
        port_from_environment: bool = False, holds: bool = False, descriptors: tuple[int, ...] = (),
    ):
        words = [str(argument) for argument in arguments]
        if not port_from_environment and not {"-P", "--port"} & set(words):
            words = ["-P", "0", *words]
        if (not holds and "--hold" not in words
                and "VAULT_REDIRECTOR_HOLD" not in (environment or {})):
            words = ["--hold", "0", *words]
        self.log = log
        with log.open("wb") as file:
            self.process = subprocess.Popen(
                [*prefix, binary, "-v", *words], env={**os.environ, **(environment or {})},
                stdin=subprocess.DEVNULL, stderr=file, start_new_session=True, pass_fds=descriptors,
            )
        self.pid = self.process.pid
        try:
            self._wait(lambda: len(self.listeners) >= listeners, f"{listeners} × event=listening", 60)
        except BaseException:
            self.kill()
            raise

    @property
    def lines(self) -> list[str]:
        """The complete lines that it has logged so far, without the first one.

        That one repeats all options, so that it would match whatever a test looks for.
        """
        return [
            line for line in self._all_lines
            if "starting" not in line or event_of(line) != "starting"]

    @property
    def settings(self) -> str:
        """The line that repeats all options; empty if the log is off."""
        return next((line for line in self._all_lines if event_of(line) == "starting"), "")

    @property
    def _all_lines(self) -> list[str]:
        text = self.log.read_text(errors="backslashreplace")
        return text[: text.rfind("\n") + 1].splitlines()

    @property
    def listeners(self) -> list[Listener]:
        """The listeners that it has logged, in that order."""
        lines = [line for line in self.lines if "listening" in line]
        found = [match.groups() for match in map(LISTENING.search, lines) if match]
        return [
            Listener(host.strip('"[]'), int(port), name, how) for host, port, name, how in found]

    @functools.cached_property
    def first_listener(self) -> Listener:
        """Cached, because tests connect thousands of times, and the log may be long."""
        return self.listeners[0]

    @property
    def port(self) -> int:
        """The first listener's port."""
        return self.first_listener.port

    @functools.cached_property
    def admin_port(self) -> int:
        """The port of /metrics, for a run with `--admin`."""
        return self._port_of("admin")

    @property
    def health_port(self) -> int:
        """The port of `--health-listen`."""
        return self._port_of("health")

    @property
    def passthrough_port(self) -> int:
        """The port of `--passthrough-listen`."""
        return self._port_of("passthrough")

    def _port_of(self, name: str) -> int:
        return next(listener.port for listener in self.listeners if listener.name == name)

    def wait_for_line(
        self, predicate: str | Callable[[str], bool], seconds: float = 60, after: int = 0
    ) -> str:
        """The first log line, from index `after` on, that contains or satisfies `predicate`."""
        matches = predicate if callable(predicate) else lambda line: predicate in line
        find = lambda: next(filter(matches, self.lines[after:]), None)
        return self._wait(find, "such a line", seconds)

    def wait_for_event(self, name: str, seconds: float = 60, after: int = 0) -> str:
        """The first log line with this `event`, from index `after` on, in either format."""
        return self.wait_for_line(lambda line: event_of(line) == name, seconds, after)

    def wait_for_main_thread(self):
        """Returns when that thread has handled a signal. This turns the log on."""
        seen = len(self.lines)
        self.signal(signal.SIGUSR1)
        self.wait_for_event("logging_enabled", after=seen)

    def wait_for_start(self):
        """Returns when the start's warnings are logged, and each thread waits for work.

        Discovery starts first, so `active_node_changed` may be logged before any of that.
        """
        self.wait_for_main_thread()
        for stat in pathlib.Path(f"/proc/{self.pid}/task").glob("*/stat"):
            self._wait(functools.partial(is_asleep, stat), "waiting thread", 60)

    def signal(self, number: int):
        self.process.send_signal(number)

    def wait(self, seconds: float = 60) -> int:
        """Waits until the process ends by itself, and returns its exit code."""
        return self.process.wait(seconds)

    def stop(self, seconds: float = 60) -> int:
        """Sends SIGTERM, and returns the exit code."""
        self.signal(signal.SIGTERM)
        return self.wait(seconds)

    def kill(self):
        if self.process.poll() is None:
            self.process.kill()
        self.wait()

    def end(self):
        """Kills it after its test, which fails if the run has crashed or logged an internal error.

        Prints the end of the log, which pytest shows if the test has failed.
        """
        self.kill()
        print(*self._all_lines[-40:], sep="\n")
        code = self.process.returncode
        # A shell or a sandbox in front of the program returns 128 + the signal's number.
        assert not {-code, code - 128} & CRASHES, f"the program crashed: {code}"
        assert not [line for line in self._all_lines if event_of(line) == "internal_error"]

    def memory(self) -> dict[str, int]:
        """Bytes by the kernel's names, such as `Rss`, `Anonymous` and `Private_Dirty`."""
        rights.INSPECT.require()
        rollup = pathlib.Path(f"/proc/{self.pid}/smaps_rollup").read_text()
        return {name: int(kib) * 1024 for name, kib in re.findall(r"(\w+): +(\d+) kB", rollup)}

    def descriptors(self) -> int:
        """The number of its open file descriptors."""
        rights.COUNT_DESCRIPTORS.require()
        return len(os.listdir(f"/proc/{self.pid}/fd"))

    def connections(self) -> int:
        """The number of its clients' IPv4 connections in the kernel, half-closed ones included."""
        ports = {f"{listener.port:04X}" for listener in self.listeners}
        rows = pathlib.Path(f"/proc/{self.pid}/net/tcp").read_text().splitlines()[1:]
        fields = [row.split() for row in rows]
        established, close_wait = "01", "08"
        return sum(
            field[1].split(":")[1] in ports and field[3] in (established, close_wait)
            for field in fields)

    def threads(self) -> int:
        return len(os.listdir(f"/proc/{self.pid}/task"))

    def command_line(self) -> str:
        return shlex.join(self.process.args)

    def _wait(self, probe: Callable, what: str, seconds: float):
        def probe_while_it_runs():
            ended = self.process.poll() is not None
            result = probe()
            if ended and not result:
                raise AssertionError(f"it exited {self.process.returncode}")
            return result

        try:
            return wait_until(what, probe_while_it_runs, seconds)
        except (AssertionError, TimeoutError) as error:
            raise AssertionError("\n".join([f"no {what}: {error}", *self.lines])) from None

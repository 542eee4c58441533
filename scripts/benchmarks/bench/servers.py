"""The servers that are compared: each redirects to one target, on a plain and on a TLS port."""

import contextlib
import dataclasses
import io
import os
import pathlib
import re
import signal
import subprocess
import time

from harness.certs import Certificates
from harness.http import Connection
from harness.polling import wait_until
from harness.ports import Port

HERE = pathlib.Path(__file__).parent
TARGET = "/v1/secret/data/bench?version=3"
CLASSICAL = "X25519"  # the group for the key exchange


@dataclasses.dataclass(frozen=True)
class Setting:
    """What all servers of a scenario share."""

    scratch: pathlib.Path
    certificates: Certificates
    target: str  # the active node's address
    cores: tuple[int, ...]
    key_type: str = "ecdsa"
    workers: int = 1
    tls_only: bool = False  # no second process for the plain port

    @property
    def groups(self) -> str:
        """The list for nginx and HAProxy. P-256 is for the certificate."""
        return f"{CLASSICAL}:P-256"

    @property
    def chain(self) -> pathlib.Path:
        return self.certificates.rsa_chain if self.key_type == "rsa" else self.certificates.chain

    @property
    def key(self) -> pathlib.Path:
        return self.certificates.rsa_key if self.key_type == "rsa" else self.certificates.key


class Server:
    """One server, pinned to cores: one process for both ports, or one for each of them."""

    name = ""
    environment: dict[str, str] = {}

    def __init__(self, setting: Setting):
        self.setting = setting
        kind = f"{setting.key_type}-{setting.workers}"
        self.directory = setting.scratch / f"{self.name}-{kind}"
        self.directory.mkdir(exist_ok=True)
        self.processes: list[subprocess.Popen] = []
        self._ports = Port(), Port()
        self.plain_port, self.tls_port = (port.number for port in self._ports)

    def commands(self) -> list[list[object]]:
        """The command lines; the last one listens on the TLS port."""
        raise NotImplementedError

    def __enter__(self) -> "Server":
        try:
            for command in self.commands():
                self._start(command)
            for tls in (True,) if self.setting.tls_only else (False, True):
                wait_until(f"{self.name} to answer right", lambda: self._answers(tls), 20)
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_):
        for process in self.processes:
            process.terminate()
        for process in self.processes:
            try:
                process.wait(10)
            except subprocess.TimeoutExpired:
                os.killpg(process.pid, signal.SIGKILL)
                process.wait()
        self.processes.clear()

    def open_log(self) -> io.FileIO:
        """What the processes get as standard output and standard error."""
        return (self.directory / "log").open("ab", buffering=0)

    def surroundings(self) -> dict[str, str]:
        return {**os.environ, **self.environment}

    def _start(self, command: list[object]):
        cores = ",".join(map(str, self.setting.cores))
        # setpriv ends the server when this process ends, for whatever reason.
        pinned = ["setpriv", "--pdeathsig", "TERM", "taskset", "-c", cores, *map(str, command)]
        with self.open_log() as log:
            self.processes.append(subprocess.Popen(
                pinned, env=self.surroundings(), stdin=subprocess.DEVNULL, stdout=log, stderr=log,
                start_new_session=True))

    def fill(self, template: str, **values: object) -> pathlib.Path:
        path = self.directory / template
        path.write_text((HERE / template).read_text().format(
            directory=self.directory, target=self.setting.target, workers=self.setting.workers,
            plain_port=self.plain_port, tls_port=self.tls_port, backlog=self.backlog,
            connections=self.connections, groups=self.setting.groups, **values))
        return path

    def pids(self) -> list[int]:
        found = [process.pid for process in self.processes]
        for pid in found:
            for children in pathlib.Path(f"/proc/{pid}/task").glob("*/children"):
                found.extend(map(int, children.read_text().split()))
        return found

    def cpu_ns(self) -> int:
        """Nanoseconds that its processes have run.

        This is the kernel's CPU clock of each process, whose ID clock_getcpuclockid(3) makes from
        the pid. It is the sum of the first fields of /proc/PID/task/*/schedstat, and includes
        threads that have ended.
        """
        return sum(time.clock_gettime_ns((~pid << 3) | 2) for pid in self.pids())

    def descriptors(self) -> int:
        return sum(len(os.listdir(f"/proc/{pid}/fd")) for pid in self.pids())

    def memory(self, kind: str = "Pss") -> int:
        """Bytes. `Pss` counts shared memory in proportion, `Rss` in full for each process."""
        pattern = re.compile(rf"^{kind}: +(\d+) kB", re.MULTILINE)
        return sum(
            int(pattern.search(pathlib.Path(f"/proc/{pid}/smaps_rollup").read_text())[1]) * 1024
            for pid in self.pids())

    def _answers(self, tls: bool) -> bool:
        for process in self.processes:
            if process.poll() is not None:
                raise RuntimeError(f"{self.name} ended: {(self.directory / 'log').read_text()}")
        port = self.tls_port if tls else self.plain_port
        context = self.setting.certificates.client_context() if tls else None
        if context:
            context.set_ecdh_curve(CLASSICAL)  # The memory at rest depends on this handshake.
        with contextlib.suppress(ConnectionRefusedError), Connection(port, tls=context) as client:
            response = client.request("GET", TARGET)
            return response.status == 307 and response["Location"] == self.setting.target + TARGET
        return False


# As under the systemd unit, and in the pod.
WITHOUT_CAPABILITIES = (
    ["setpriv", "--bounding-set=-all", "--inh-caps=-all", "--pdeathsig", "keep"]
    if os.geteuid() == 0 else [])


class Ours(Server):
    name = "ours"

    @property
    def binary(self) -> str:
        return os.environ["REDIRECTOR_BINARY"]

    def commands(self) -> list[list[object]]:
        setting = self.setting
        source = ["--vault-cacert", setting.certificates.ca, "--vault-addr", setting.target]
        run = [
            *WITHOUT_CAPABILITIES, self.binary, "--bind", "127.0.0.1", "--workers", setting.workers,
            # By default the first answers wait for the node. Here they show when the program can
            # answer.
            "--keep-alive-timeout", 300, "--hold", 0]
        tls = [*run, "-P", self.tls_port, "-c", setting.chain, "-k", setting.key, *source]
        return [tls] if setting.tls_only else [[*run, "-P", self.plain_port, *source], tls]


def name_of_before(number: int) -> str:
    return f"before-{number}" if number > 1 else "before"


def before(name: str, binary: pathlib.Path) -> type[Ours]:
    """Another binary of ours, to show what a change gained."""
    return type("Before", (Ours,), {"name": name, "binary": str(binary.resolve(strict=True))})


class Nginx(Server):
    name = "nginx"
    backlog, connections, multi_accept = 4096, 32768, "on"

    def commands(self) -> list[list[object]]:
        path = self.fill(
            "nginx.conf", chain=self.setting.chain, key=self.setting.key,
            multi_accept=self.multi_accept)
        return [["nginx", "-p", self.directory, "-c", path, "-e", self.directory / "error.log"]]


class DefaultNginx(Nginx):
    """As Debian sets it up. Room for more connections costs memory."""

    backlog, connections, multi_accept = 511, 768, "off"


class HAProxy(Server):
    name = "haproxy"
    environment = {"OPENSSL_CONF": str(HERE / "haproxy-openssl.cnf")}
    backlog, connections = 4096, 20000

    def commands(self) -> list[list[object]]:
        bundle = self.directory / "bundle.pem"
        bundle.write_text(self.setting.chain.read_text() + self.setting.key.read_text())
        return [["haproxy", "-db", "-f", self.fill("haproxy.cfg", bundle=bundle)]]


ALL = {server.name: server for server in (Ours, Nginx, HAProxy)}

"""The programs that are compared. Each listens on a TLS port, in front of the same three nodes."""

import contextlib
import os
import pathlib
import re
import shutil
import string

from benchmarks.bench import servers
from harness.authority import join
from harness.certs import REPOSITORY, Certificates
from harness.http import Connection

HERE = pathlib.Path(__file__).parent
RIVALS = REPOSITORY / ".tools" / "rivals"
BEFORE = "before"  # the name of the contender of --before
HOLD = 10  # seconds; ours ignores it, and keeps its defaults


def unpacked(program: str) -> list[object]:
    """The command for a program of Debian unstable, with its own loader and libraries."""
    loader = next(RIVALS.glob("lib/*/ld-linux*"))
    return [loader, "--library-path", loader.parent, RIVALS / "sbin" / program]


class Contender(servers.Server):
    """Runs in a directory of its own, on all cores. `ports` are those of the nodes."""

    files: tuple[str, ...] = ()  # from this directory, with `${NAME}` filled in
    version_flag = "-v"

    def __init__(
        self, scratch: pathlib.Path, certificates: Certificates, ports: list[int], hold: int = HOLD
    ):
        self.hold = hold
        cores = tuple(os.sched_getaffinity(0))
        super().__init__(servers.Setting(scratch, certificates, "", cores, tls_only=True))
        self.nodes = [f"127.0.0.1:{port}" for port in ports]
        self.environment = {"LISTEN": f"127.0.0.1:{self.tls_port}"}
        for letter, port in zip("ABC", ports):
            self.environment |= {f"NODE_{letter}": f"127.0.0.1:{port}", f"PORT_{letter}": str(port)}
        shutil.copy(certificates.ca, self.directory)
        join(self.directory / "bundle.pem", certificates.chain, certificates.key).chmod(0o600)
        self.write_files()

    @staticmethod
    def program() -> list[object]:
        raise NotImplementedError

    def arguments(self) -> list[object]:
        raise NotImplementedError

    def announce_stop(self) -> None:
        """Called before a planned stop of the active node. The alternatives are not told."""

    def write_files(self, **values: object):
        for name in self.files:
            template = string.Template((HERE / name).read_text())
            (self.directory / name).write_text(template.substitute(self.environment, **values))

    def commands(self) -> list[list[object]]:
        return [["env", "-C", self.directory, *self.program(), *self.arguments()]]

    def _answers(self, tls: bool) -> bool:
        """Whether it serves. Whether it is right is for the trials to say."""
        if self.processes[0].poll() is not None:
            raise RuntimeError(f"{self.name} ended: {(self.directory / 'log').read_text()}")
        context = self.setting.certificates.client_context()
        with contextlib.suppress(OSError), Connection(self.tls_port, tls=context) as client:
            return client.request("GET", "/v1/sys/health").status < 500
        return False


class Ours(Contender):
    """With its defaults, and an admin port."""

    name, version_flag = "vault-redirector", "-V"

    @staticmethod
    def program():
        return [os.path.abspath(os.environ["REDIRECTOR_BINARY"])]

    def arguments(self):
        nodes = [word for node in self.nodes for word in ("--vault-addr", f"https://{node}")]
        return [
            "--bind", "127.0.0.1", "-P", self.tls_port, "-c", "bundle.pem", "-k", "bundle.pem",
            "--vault-cacert", "ca.pem", "--admin", f"127.0.0.1:{self.plain_port}", *nodes]

    def announce_stop(self) -> None:
        with Connection(self.plain_port) as admin:
            status = admin.request("POST", "/pause").status
        if status != 200:
            raise RuntimeError(f"{self.name} responded to POST /pause with {status}")

    def suspicions(self) -> int:
        with Connection(self.plain_port) as admin:
            metrics = admin.request("GET", "/metrics").body
        return int(re.search(rb"(?m)^\w+_active_node_suspicions_total (\d+)", metrics)[1])


def before(binary: pathlib.Path) -> type[Ours]:
    """Another binary of ours, to show what a change gained."""
    return type("Before", (Ours,), {"name": BEFORE, "program": staticmethod(lambda: [binary])})


class HAProxy(Contender):
    name, files = "HAProxy", ("haproxy.lua",)

    @staticmethod
    def program():
        return unpacked("haproxy")

    def arguments(self):
        return ["-db", "-f", HERE / "haproxy.cfg"]

    def write_files(self):
        self.environment["HOLD"] = str(self.hold)
        super().write_files()


class Nginx(Contender):
    name, files = "nginx", ("nginx.conf", "nginx.js")

    @staticmethod
    def program():
        return unpacked("nginx")

    def arguments(self):
        return ["-p", self.directory, "-c", "nginx.conf", "-e", "stderr"]

    def write_files(self):
        super().write_files(RIVALS=RIVALS, HOLD=self.hold)


class Envoy(Contender):
    name, files, version_flag = "Envoy", ("envoy.yaml", "envoy-secret.yaml"), "--version"

    @staticmethod
    def program():
        return [REPOSITORY / ".tools/envoy/envoy/_bin/envoy"]

    def arguments(self):
        return ["-c", "envoy.yaml", "--disable-hot-restart", "--log-level", "warn"]

    def write_files(self):
        super().write_files(
            DIRECTORY=self.directory, PORT=self.tls_port, INNER_PORT=self.plain_port,
            RETRIES=1000 * self.hold)


ALL = (Ours, HAProxy, Nginx, Envoy)

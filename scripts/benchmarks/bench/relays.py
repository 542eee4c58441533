"""The servers of the passthrough scenario: two TCP relays, and a fast node behind them."""

import contextlib
import http.client
import os
import pathlib
import re
import shutil
import string
import subprocess

from benchmarks.bench import servers

RIVALS = servers.HERE.parents[2] / ".tools" / "rivals"
MIB, GIB = 1 << 20, 1 << 30


class SinglePortServer(servers.Server):
    """Serves on `port` alone. It is ready when a health request there gets 200."""

    host = "127.0.0.1"  # what it listens on

    @property
    def port(self) -> int:
        return int(self.tls_port)

    def connect(self) -> http.client.HTTPConnection:
        return http.client.HTTPConnection("127.0.0.1", self.port, timeout=30)

    def _answers(self, tls: bool) -> bool:
        if self.processes[0].poll() is not None:
            raise RuntimeError(f"{self.name} exited: {(self.directory / 'log').read_text()}")
        with contextlib.suppress(OSError), contextlib.closing(self.connect()) as client:
            client.request("GET", "/v1/sys/health")
            return client.getresponse().status == 200
        return False


class FastNode(SinglePortServer):
    """nginx, with a small response under /v1/, and the sparse files /files/mib and /files/gib."""

    name = "node"
    backlog, connections = 4096, 16384

    def commands(self) -> list[list[object]]:
        files = self.directory / "files"
        files.mkdir(exist_ok=True)
        for name, size in ("mib", MIB), ("gib", GIB):
            with (files / name).open("wb") as file:
                file.truncate(size)
        path = self.fill("nginx-node.conf", host=self.host)
        return [["nginx", "-p", self.directory, "-c", path, "-e", self.directory / "error.log"]]


class Relay(SinglePortServer):
    """Relays to the setting's target, with one thread."""

    def kernel_memory(self) -> int:
        """The bytes that the kernel has charged to the queues of its connections."""
        sockets = subprocess.check_output(["ss", "-tmnpOH"], text=True, timeout=10)
        queues = re.findall(
            rf"pid={self.processes[0].pid},.*skmem:\(r(\d+),.*,w(\d+),", sockets)
        return sum(int(received) + int(unsent) for received, unsent in queues)


class Ours(Relay):
    name = "ours"

    @property
    def binary(self) -> str:
        return os.environ["REDIRECTOR_BINARY"]

    def commands(self) -> list[list[object]]:
        return [[
            *servers.WITHOUT_CAPABILITIES, self.binary, "--workers", 1,
            "--bind", "127.0.0.1", "-P", self.plain_port,
            "--passthrough-listen", f"{self.host}:{self.port}",
            "--passthrough-proxy-protocol", "off",
            "--vault-addr", self.setting.target]]


class HAProxy(Relay):
    """The HAProxy of scripts/compare: Debian 12's cannot keep the connections of its checks."""

    name = "haproxy"

    def commands(self) -> list[list[object]]:
        server = f"  server node {self.setting.target.removeprefix('http://')}"
        template = string.Template((servers.HERE / "haproxy-passthrough.cfg").read_text())
        (self.directory / "haproxy.cfg").write_text(template.substitute(
            LISTEN=f"{self.host}:{self.port}", SERVERS=f"{server} track checks/node",
            CHECKS=server))
        shutil.copy(servers.HERE / "haproxy-passthrough.lua", self.directory)
        loader = next(RIVALS.glob("lib/*/ld-linux*"))
        return [[
            "env", "-C", self.directory, loader, "--library-path", loader.parent,
            RIVALS / "sbin" / "haproxy", "-db", "-f", "haproxy.cfg"]]


def kinds(before: list[pathlib.Path]) -> list[type[Relay]]:
    """The relays to compare, with one for each binary of --before."""
    others = [
        type("Before", (Ours,), {"name": servers.name_of_before(number), "binary": str(binary)})
        for number, binary in enumerate(before, 1)]
    return [Ours, HAProxy, *others]

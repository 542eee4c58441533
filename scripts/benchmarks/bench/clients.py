"""The clients: wrk and the C programs of this folder, all of them on the client's core."""

import contextlib
import json
import pathlib
import subprocess
from collections.abc import Iterator

import servers

HEADERS = {
    "Host": "localhost", "User-Agent": "bench", "X-Vault-Request": "true",
    "X-Vault-Token": "s.0123456789abcdef01234567",
}
MARGIN = 60  # seconds that a client may take longer than it was told to run


class Gauge:
    """The speed of a core (gauge.c), for a key of this type."""

    def __init__(self, clients: "Clients", core: int, key_type: str):
        self._process = subprocess.Popen(
            ["taskset", "-c", str(core), clients.program("gauge"), key_type],
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0)

    def __enter__(self) -> "Gauge":
        return self

    def __exit__(self, *_):
        self._process.communicate()

    def read(self) -> float:
        """The mean speed since the last call, in signatures a second."""
        self._process.stdin.write(b"\n")
        return float(self._process.stdout.readline())


class Clients:
    def __init__(self, scratch: pathlib.Path):
        self._scratch = scratch
        self.request, self._last_request = scratch / "request", scratch / "last-request"
        fields = (f"{name}: {value}" for name, value in HEADERS.items())
        lines = [f"GET {servers.TARGET} HTTP/1.1", *fields]
        self.request.write_bytes("\r\n".join([*lines, "", ""]).encode())
        lines.append("Connection: close")
        self._last_request.write_bytes("\r\n".join([*lines, "", ""]).encode())
        for program in ("floor", "gauge", "connect", "idle", "probe", "storm", "delay"):
            source = servers.HERE / f"{program}.c"
            command = ["gcc", "-O2", "-o", scratch / program, source, "-lssl", "-lcrypto", "-lm"]
            subprocess.run(command, check=True)

    def program(self, name: str) -> pathlib.Path:
        return self._scratch / name

    def wrk(self, scheme: str, port: int, connections: int, seconds: float) -> dict[str, int]:
        """Persistent connections that ask again after each answer."""
        # wrk counts in whole seconds, and reports also if it is interrupted.
        short = ["timeout", "--preserve-status", "-sINT", str(seconds)] if seconds < 1 else []
        command = [
            "env", f"OPENSSL_CONF={servers.HERE / 'wrk-openssl.cnf'}",
            *short, "wrk", "-t1", f"-c{connections}", f"-d{max(1, round(seconds))}"]
        for name, value in HEADERS.items():
            command += ["-H", f"{name}: {value}"]
        url = f"{scheme}://127.0.0.1:{port}{servers.TARGET}"
        return self._run([*command, "-s", servers.HERE / "count.lua", url], seconds)

    def connect(
        self, port: int, kind: str, version: str, concurrency: int, seconds: float,
        group: str = servers.CLASSICAL,
    ) -> dict[str, int]:
        """Makes one connection for each request, `new` or `resumed`."""
        command = [
            self.program("connect"), str(port), self._last_request, kind, version,
            str(concurrency), str(seconds), group]
        return self._run(command, seconds)

    @contextlib.contextmanager
    def idle(self, port: int, connections: int) -> Iterator[int]:
        """Keeps TLS connections open during the block. Yields how many got no response."""
        command = [self.program("idle"), str(port), self.request, str(connections)]
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
            if not (line := process.stdout.readline()):
                raise RuntimeError("idle.c ended early; it says why above")
            yield int(line)

    def storm(
        self, port: int, kind: str, rate: float, patience: float, warm_up: float, seconds: float,
        health_port: int | None = None, hosts: int = 100,
    ) -> dict:
        """`rate` new connections a second, of a mode in storm.c; `closed`: at a time."""
        command = [
            self.program("storm"), port, self._last_request, kind, rate, patience, warm_up, seconds,
            hosts]
        if health_port:
            command.append(health_port)
        return self._run(list(map(str, command)), warm_up + seconds)

    @staticmethod
    def _run(command: list, seconds: float) -> dict[str, int]:
        done = subprocess.run(
            command, check=True, stdout=subprocess.PIPE, text=True, timeout=seconds + MARGIN)
        return json.loads(done.stdout.strip().splitlines()[-1])

"""The clients: wrk and the C programs of this folder, all of them on the client's core."""

import contextlib
import json
import pathlib
import subprocess
from collections.abc import Iterator

from benchmarks.bench import servers

HEADERS = {
    "Host": "localhost", "User-Agent": "bench", "X-Vault-Request": "true",
    "X-Vault-Token": "s.0123456789abcdef01234567",
}
MARGIN = 60  # seconds that a client may take longer than it was told to run


class Clients:
    def __init__(self, scratch: pathlib.Path):
        self._scratch = scratch
        self.request, self._last_request = scratch / "request", scratch / "last-request"
        fields = (f"{name}: {value}" for name, value in HEADERS.items())
        lines = [f"GET {servers.TARGET} HTTP/1.1", *fields]
        self.request.write_bytes("\r\n".join([*lines, "", ""]).encode())
        lines.append("Connection: close")
        self._last_request.write_bytes("\r\n".join([*lines, "", ""]).encode())
        for program in ("connect", "idle", "probe", "delay"):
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
        self, port: int, kind: str, version: str, concurrency: int, seconds: float
    ) -> dict[str, int]:
        """Makes one connection for each request, `new` or `resumed`."""
        command = [
            self.program("connect"), str(port), self._last_request, kind, version,
            str(concurrency), str(seconds), servers.CLASSICAL]
        return self._run(command, seconds)

    @contextlib.contextmanager
    def idle(self, port: int, connections: int) -> Iterator[int]:
        """Keeps TLS connections open during the block. Yields how many got no response."""
        command = [self.program("idle"), str(port), self.request, str(connections)]
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
            if not (line := process.stdout.readline()):
                raise RuntimeError("idle.c ended early; it says why above")
            yield int(line)

    @staticmethod
    def _run(command: list, seconds: float) -> dict[str, int]:
        done = subprocess.run(
            command, check=True, stdout=subprocess.PIPE, text=True, timeout=seconds + MARGIN)
        return json.loads(done.stdout.strip().splitlines()[-1])

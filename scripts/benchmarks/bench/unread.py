"""What a log costs that nobody reads: a line for each request, into a pipe that stays full."""

import contextlib
import io
import os
from collections.abc import Iterator

import servers
from figures import Row
from scenarios import Bench


class Logged(servers.Ours):
    """Writes a line for each request, to where it costs the least."""

    name, log = "logged", "/dev/null"

    def commands(self) -> list[list[object]]:
        return [[*command, "--access-log", "on"] for command in super().commands()]

    def open_log(self) -> io.FileIO:
        return open(os.devnull, "ab", buffering=0)


class Unread(Logged):
    """Writes the same lines into a full pipe."""

    name, log = "unread", "a full pipe"

    @contextlib.contextmanager
    def prepared(self) -> Iterator[None]:
        self._reading, self._writing = os.pipe()
        os.set_blocking(self._writing, False)
        with contextlib.suppress(BlockingIOError):
            while True:
                os.write(self._writing, bytes(4096))
        os.set_blocking(self._writing, True)
        try:
            yield
        finally:
            os.close(self._reading)
            os.close(self._writing)

    def open_log(self) -> io.FileIO:
        return open(os.dup(self._writing), "ab", buffering=0)


class UnreadLog:
    title = "TLS keep-alive, each request logged"

    def run(self, bench: Bench) -> list[Row]:
        setting = bench.setting(tls_only=True)
        with contextlib.ExitStack() as stack:
            groups, rows = [], {}
            for variant in (Logged, Unread):
                groups.append([])
                for kind in bench.own_kinds():
                    both = type(variant.__name__, (variant, kind), {})
                    server = stack.enter_context(both(setting))
                    rows[server] = bench.variant_row(self.title, f"to {variant.log}", kind)
                    groups[-1].append(server)
            bench.rounds_of_cpu(self.title, groups, lambda server: self._measure(
                bench, server, rows[server]))
        return list(rows.values())

    @staticmethod
    def _measure(bench: Bench, server: servers.Server, row: Row):
        before = server.cpu_ns()
        counts = bench.clients.wrk(
            "https", server.tls_port, bench.options.connections, bench.options.seconds)
        row.values.append((server.cpu_ns() - before) / counts["answered"] / 1000)
        row.rates.append(counts["answered"] / counts["seconds"])
        row.failed += counts["failed"]

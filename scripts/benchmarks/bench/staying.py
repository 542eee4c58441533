"""The memory of persistent connections."""

from benchmarks.bench import figures, servers
from benchmarks.bench.figures import Row
from benchmarks.bench.scenarios import Bench


class Idle:
    """The memory that each of many quiet TLS connections adds to a new server."""

    title = "memory per idle TLS connection"

    def run(self, bench: Bench) -> list[Row]:
        rows = [Row(self.title, kind.name, "KiB") for kind in bench.kinds()]
        for _ in range(1 if bench.options.rounds < 10 else 3):
            for kind, row in zip(bench.kinds(), rows):
                self._measure(bench, kind(bench.setting(tls_only=True)), row)
                figures.progress(f"{self.title}: {row.server}")
        return rows

    @staticmethod
    def _measure(bench: Bench, server: servers.Server, row: Row):
        many = bench.options.idle
        with server:
            before = server.memory()
            with bench.clients.idle(server.tls_port, many) as failed:
                row.values.append((server.memory() - before) / many / 1024)
                row.failed += failed

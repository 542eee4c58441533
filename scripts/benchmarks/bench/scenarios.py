"""What all scenarios work with, and the scenarios that measure the cost of a request."""

import concurrent.futures
import contextlib
import dataclasses
from collections.abc import Callable, Iterator

from benchmarks.bench import figures, servers
from benchmarks.bench.figures import Row


class Bench:
    """What the scenarios work with: options, machine, clients, and the chosen servers."""

    def __init__(self, options, machine, clients, base: servers.Setting, kinds: dict[str, type]):
        self.options, self.machine, self.clients = options, machine, clients
        self._base, self._kinds = base, kinds

    def setting(self, **changes: object) -> servers.Setting:
        return dataclasses.replace(self._base, **changes)

    def kinds(self) -> list[type]:
        return list(self._kinds.values())

    def rounds_of_cpu(self, title: str, groups: list[list], measure: Callable, rounds: int = 0):
        """Like `alternate`. With --together, a group runs at once: noise hits its items alike."""
        if not self.options.together:
            groups = [[item] for group in groups for item in group]
        with concurrent.futures.ThreadPoolExecutor(max(map(len, groups))) as threads:
            self.alternate(title, groups, lambda each: list(threads.map(measure, each)), rounds)

    def default_kinds(self) -> list[type]:
        """Like `kinds`, for scenarios in which nginx needs no room for many connections."""
        return [
            servers.DefaultNginx if kind is servers.Nginx else kind
            for kind in self.kinds()]

    @contextlib.contextmanager
    def running(self, setting: servers.Setting) -> Iterator[list[servers.Server]]:
        """Runs all servers at once, from start to end of the block."""
        with contextlib.ExitStack() as stack:
            yield [stack.enter_context(kind(setting)) for kind in self.kinds()]

    def alternate(self, title: str, items: list, measure: Callable, rounds: int | None = None):
        """Calls `measure` for each item in every round; each round starts with another one."""
        rounds = rounds or self.options.rounds
        for number in range(rounds):
            turn = number % len(items)
            for item in items[turn:] + items[:turn]:
                measure(item)
            figures.progress(f"{title}: round {number + 1} of {rounds}")


@dataclasses.dataclass(frozen=True)
class Cost:
    """CPU per request: wrk keeps its connections, connect.c makes a new one for each request."""

    title: str
    client: str
    tls: str = ""  # the version; empty for plain
    key_type: str = "ecdsa"

    def run(self, bench: Bench) -> list[Row]:
        with bench.running(bench.setting(key_type=self.key_type)) as running:
            rows = {server: Row(self.title, server.name, "µs") for server in running}
            for server in running:
                self._measure(bench, server, Row("", "", ""), 0.3)
            bench.rounds_of_cpu(self.title, [running], lambda server: self._measure(
                bench, server, rows[server], bench.options.seconds))
        return list(rows.values())

    def _measure(self, bench: Bench, server: servers.Server, row: Row, seconds: float):
        """Measures one round of one server."""
        before = server.cpu_ns()
        counts = self._ask(bench, server, seconds)
        spent = server.cpu_ns() - before
        if not counts["answered"]:
            raise RuntimeError(f"{self.title}: {server.name} answered nothing: {counts}")
        if self.client == "new" and counts["resumed"]:
            raise RuntimeError(f"{self.title}: {counts['resumed']} connections were resumed")
        if self.client == "resumed" and counts["resumed"] < counts["answered"] / 2:
            raise RuntimeError(f"{self.title}: {server.name} resumed {counts['resumed']} only")
        row.values.append(spent / counts["answered"] / 1000)
        row.rates.append(counts["answered"] / counts.get("seconds", seconds))
        row.failed += counts["failed"]

    def _ask(self, bench: Bench, server: servers.Server, seconds: float) -> dict[str, int]:
        connections = bench.options.connections
        if self.client == "wrk":
            scheme, port = ("https", server.tls_port) if self.tls else ("http", server.plain_port)
            return bench.clients.wrk(scheme, port, connections, seconds)
        return bench.clients.connect(
            server.tls_port, self.client, self.tls, min(connections, 16), seconds)

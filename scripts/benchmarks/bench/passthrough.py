"""The passthrough port beside HAProxy in TCP mode: CPU, memory, and speed on a long path."""

import contextlib
import functools
import json
import os
import subprocess
import sys
import time
from collections.abc import Callable

from benchmarks.bench import clients, long_path, relays, servers
from benchmarks.bench.figures import Row
from benchmarks.bench.relays import GIB, MIB, Relay
from benchmarks.bench.scenarios import Bench

ROUNDS_MAX = 3
IDLE_COUNTS = (500, 5000)
READER_RATE = 200 * MIB  # bytes a second, a fraction of what either relay can deliver

# By title: the path, further header fields, and the connections if not those of --connections.
LOADS: dict[str, tuple[str, dict[str, str], int | None]] = {
    "relayed request": (servers.TARGET, {}, None),
    "relayed connection": (servers.TARGET, {"Connection": "close"}, 16),
    "relayed MiB": ("/files/mib", {}, 4),
}


class Passthrough:
    title = "passthrough"

    def run(self, bench: Bench) -> list[Row]:
        return Measurement(bench).run()


class Measurement:
    """One run. The relay has the server's core, and the node shares the client's."""

    def __init__(self, bench: Bench):
        self._bench = bench
        self._rounds = min(bench.options.rounds, ROUNDS_MAX)
        self._rows: dict[str, dict[str, Row]] = {}

    def run(self) -> list[Row]:
        bench = self._bench
        node = relays.FastNode(
            bench.setting(target="", cores=(bench.machine.client_core,), tls_only=True))
        with node:
            setting = bench.setting(target=f"http://127.0.0.1:{node.port}", tls_only=True)
            compared = [kind(setting) for kind in relays.kinds(bench.options.before)]
            with contextlib.ExitStack() as stack:
                for relay in compared:
                    stack.enter_context(relay)
                for title in LOADS:
                    for relay in compared:  # in this order, whichever finishes first
                        self._row(title, relay.name, "µs")
                    cpu = functools.partial(self._cpu, title)
                    bench.rounds_of_cpu(title, [compared], cpu, self._rounds)
            # Each measurement starts a new process, whose heap has no free memory from the last.
            idle = [functools.partial(self._idle, count) for count in IDLE_COUNTS]
            measures: list[Callable[[Relay], None]] = [*idle, self._slow_reader]
            for measure in measures:
                bench.alternate(Passthrough.title, compared, measure, self._rounds)
        if os.geteuid() == 0:
            for title, name, rate in long_path.measure(bench, self._rounds):
                self._row(title, name, "MB/s").values.append(rate)
        else:
            print("without the long path: its network namespaces need root", file=sys.stderr)
        return [row for rows in self._rows.values() for row in rows.values()]

    def _row(self, title: str, name: str, unit: str) -> Row:
        return self._rows.setdefault(title, {}).setdefault(name, Row(title, name, unit))

    def _cpu(self, title: str, relay: Relay) -> None:
        path, fields, connections = LOADS[title]
        options, before = self._bench.options, relay.cpu_ns()
        counts = _wrk(relay, path, fields, connections or options.connections, options.seconds)
        spent = relay.cpu_ns() - before
        if not counts["answered"]:
            raise RuntimeError(f"{title}: no response through {relay.name}: {counts}")
        row = self._row(title, relay.name, "µs")
        row.values.append(spent / counts["answered"] / 1000)
        row.rates.append(counts["answered"] / counts["seconds"])
        row.failed += int(counts["failed"])

    def _idle(self, count: int, relay: Relay) -> None:
        """Resident memory per connection that has had one request; the kernel's is not counted."""
        with relay, contextlib.ExitStack() as stack:
            before = relay.memory("Rss")
            for _ in range(count):
                client = stack.enter_context(contextlib.closing(relay.connect()))
                client.request("GET", servers.TARGET)
                client.getresponse().read()
            growth = relay.memory("Rss") - before
            if relay.descriptors() < 2 * count:
                raise RuntimeError(f"{relay.name} has not kept {count} connections open")
        row = self._row(f"idle relayed connection, of {count:,}", relay.name, "KiB")
        row.values.append(growth / count / 1024)

    def _slow_reader(self, relay: Relay) -> None:
        """The peak growth of resident memory while the node sends faster than the client reads."""
        with relay, contextlib.closing(relay.connect()) as client:
            before = peak = relay.memory("Rss")
            client.request("GET", "/files/gib")
            response, block = client.getresponse(), bytearray(4 * MIB)
            received, queued, began = 0, 0, time.monotonic()
            while count := response.readinto(block):
                received += count
                time.sleep(max(0.002, began + received / READER_RATE - time.monotonic()))
                peak = max(peak, relay.memory("Rss"))
                if received % (128 * MIB) == 0:
                    queued = max(queued, relay.kernel_memory())
        if received != GIB:
            raise RuntimeError(f"{relay.name} has relayed {received} bytes of {GIB}")
        row = self._row("1 GiB to a slow reader, memory growth", relay.name, "KiB")
        row.values.append((peak - before) / 1024)
        row = self._row("1 GiB to a slow reader, socket buffers", relay.name, "KiB")
        row.values.append(queued / 1024)


def _wrk(
    relay: Relay, path: str, fields: dict[str, str], connections: int, seconds: float
) -> dict[str, float]:
    command = ["wrk", "-t1", f"-c{connections}", f"-d{max(1, round(seconds))}"]
    for name, value in (clients.HEADERS | fields).items():
        command += ["-H", f"{name}: {value}"]
    command += ["-s", str(servers.HERE / "count.lua"), f"http://127.0.0.1:{relay.port}{path}"]
    output = subprocess.check_output(command, text=True, timeout=seconds + clients.MARGIN)
    counts: dict[str, float] = json.loads(output.splitlines()[-1])
    return counts

"""Failed calls of busy clients per election of a real cluster, through each TCP relay."""

import contextlib
import dataclasses
import http.client
import json
import os
import select
import tempfile
import threading
import time
from collections.abc import Iterator

import outages
import relays
from figures import Row
from harness.elections import recover  # type: ignore[import-not-found]
from harness.openbao import Cluster  # type: ignore[import-not-found]
from load import Call
from scenarios import Bench

ROUNDS_MAX = 3  # A round has four elections, and takes over two minutes.
# Clients, and the seconds between the calls of each.
GROUPS = {"4 clients at 10/s": (4, 0.1), "1 client at 200/s": (1, 0.005)}


class Application(threading.Thread):
    """Reads or writes its secret at a fixed rate on a keep-alive connection, and never retries.

    Like urllib3 and Go, it replaces a connection that was closed while idle.
    """

    def __init__(self, relay: relays.Relay, token: str, period: float, phase: float, writes: bool):
        super().__init__(daemon=True)
        self.stopping = threading.Event()
        self._connection, self._token = relay.connect(), token
        self._period, self._phase, self._writes = period, phase, writes
        self._path = f"/v1/secret/data/{self.name.lower()}"
        self.calls: list[Call] = []
        if error := self._call(writes=True):
            log = (relay.directory / "log").read_text()[-2000:]
            raise RuntimeError(f"cannot write a secret through {relay.name}: {error}\n{log}")

    def run(self) -> None:
        with contextlib.closing(self._connection):
            while not self.stopping.wait((self._phase - time.time()) % self._period):
                began = time.time()
                error = self._call(self._writes)
                self.calls.append(Call(time.time() - began, error))

    def _call(self, writes: bool) -> str:
        """Returns the error, which is empty for a success."""
        connection = self._connection
        if connection.sock and select.select([connection.sock], [], [], 0)[0]:
            connection.close()
        body = json.dumps({"data": {"at": time.time()}}) if writes else None
        try:
            connection.request(
                "POST" if writes else "GET", self._path, body, {"X-Vault-Token": self._token})
            response = connection.getresponse()
            content = response.read()
        except (OSError, http.client.HTTPException) as error:
            connection.close()
            return repr(error)
        return "" if response.status == 200 else f"status {response.status}: {content!r}"


@contextlib.contextmanager
def _applications(
    relay: relays.Relay, token: str, count: int, period: float
) -> Iterator[list[Application]]:
    """Every fourth one writes. Their calls are spread evenly, and alike for each relay."""
    applications = [
        Application(relay, token, period, period * number / count, writes=number % 4 == 3)
        for number in range(count)]
    for each in applications:
        each.start()
    try:
        yield applications
    finally:
        for each in applications:
            each.stopping.set()
        for each in applications:
            each.join()


@dataclasses.dataclass(frozen=True)
class RelayFailover:
    """Both relays are loaded through the same elections, with Raft's default timing."""

    server: str  # of outages.SERVERS

    @property
    def title(self) -> str:
        return f"passthrough, {self.server}"

    def run(self, bench: Bench) -> list[Row]:
        rows: dict[tuple[str, ...], Row] = {}
        with contextlib.ExitStack() as stack:
            cluster, both = self._start(bench, stack)
            settle = outages.SETTLE_UNSEALED
            for fault in outages.FAULTS * min(bench.options.rounds, ROUNDS_MAX):
                time.sleep(settle)
                for (group, name), calls in _fail_over(cluster, fault, both).items():
                    title = f"{self.server}, {fault}, {group}"
                    for column, unit, value in (
                        ("failed", "calls", sum(bool(call.error) for call in calls)),
                        ("longest call", "s", max(call.seconds for call in calls)),
                    ):
                        row = Row(title, name, unit, column=column)
                        rows.setdefault((title, name, column), row).values.append(value)
                is_unsealed = fault in ("seal", "kill -9")
                settle = outages.SETTLE_UNSEALED if is_unsealed else outages.SETTLE
        return list(rows.values())

    def _start(
        self, bench: Bench, stack: contextlib.ExitStack
    ) -> tuple[Cluster, list[relays.Relay]]:
        base = bench.setting()
        # The cluster inherits the affinity, and three nodes need more than the client's core.
        stack.callback(os.sched_setaffinity, 0, os.sched_getaffinity(0))
        os.sched_setaffinity(0, bench.machine.cores)
        cluster = stack.enter_context(Cluster(
            tempfile.mkdtemp(dir=base.scratch), base.certificates,
            program=outages.program(self.server), tuned=False,
            autopilot_tick=outages.AUTOPILOT_TICK,
            settings="disable_mlock = true\n" if self.server == "Vault" else ""))
        cluster.serve()
        cluster.wait_until_whole()
        cluster.mount_kv()
        first, *others = (node.api for node in cluster.nodes)
        setting = bench.setting(
            target=first, standbys=tuple(others), cores=tuple(bench.machine.cores), tls_only=True)
        both: list[relays.Relay] = [kind(setting) for kind in relays.ALL]
        for relay in both:
            stack.enter_context(relay)
        return cluster, both


def _fail_over(
    cluster: Cluster, fault: str, both: list[relays.Relay]
) -> dict[tuple[str, str], list[Call]]:
    """Returns the calls of one election, by group of clients and relay."""
    active = cluster.wait_for_active()
    # The clients end first, so a frozen node stays frozen until their calls have ended.
    with contextlib.ExitStack() as undo, contextlib.ExitStack() as running:
        clients = {
            (group, relay.name): running.enter_context(
                _applications(relay, cluster.root_token, count, period))
            for group, (count, period) in GROUPS.items() for relay in both}
        outages.replace_active(cluster, fault, active, undo)
    recover(cluster, fault, active)
    return {key: [call for each in group for call in each.calls] for key, group in clients.items()}

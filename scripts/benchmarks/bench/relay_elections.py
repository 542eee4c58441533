"""Failed client calls per election of a real OpenBao cluster, through each TCP relay."""

import contextlib
import http.client
import json
import os
import random
import select
import tempfile
import threading
import time
from collections.abc import Iterator

import relays
from harness.elections import (  # type: ignore[import-not-found]
    KINDS,
    Prober,
    lose_and_replace,
    recover,
)
from harness.openbao import Cluster  # type: ignore[import-not-found]
from harness.polling import wait_until  # type: ignore[import-not-found]
from scenarios import Bench

# Clients, and the seconds between the calls of each. A connection of the second group is never
# quiet for long enough to be closed between two calls.
GROUPS = {"20 clients at 1/s": (20, 1.0), "4 clients at 10/s": (4, 0.1)}
AFTERMATH = 2  # seconds after an election that still count as part of it
RETIREMENT = 11  # seconds after which ours has closed all connections to the former leader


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
        self._calls: list[tuple[float, float, str]] = []  # start, end, error
        if error := self._call(writes=True):
            log = (relay.directory / "log").read_text()[-2000:]
            raise RuntimeError(f"cannot write a secret through {relay.name}: {error}\n{log}")

    def run(self) -> None:
        with contextlib.closing(self._connection):
            while not self.stopping.wait((self._phase - time.time()) % self._period):
                began = time.time()
                error = self._call(self._writes)
                self._calls.append((began, time.time(), error))

    def failures(self, begin: float, end: float) -> int:
        """Counts the failed calls that overlap this period, once they have ended."""
        wait_until("a later call", lambda: self._calls and self._calls[-1][1] > end)
        return sum(ended > begin and began < end for began, ended, error in self._calls if error)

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
        Application(relay, token, period, period * number / count, writes=number % 4 == 0)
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


def measure(bench: Bench, rounds: int) -> Iterator[tuple[str, str, int]]:
    """Yields a title, a relay's name and its failed calls. All relays see the same elections."""
    base = bench.setting()
    with contextlib.ExitStack() as stack:
        # The cluster inherits the affinity, and three nodes need more than the client's core.
        stack.callback(os.sched_setaffinity, 0, os.sched_getaffinity(0))
        os.sched_setaffinity(0, bench.machine.cores)
        cluster = stack.enter_context(
            Cluster(tempfile.mkdtemp(dir=base.scratch), base.certificates))
        cluster.serve()
        cluster.wait_until_whole()
        cluster.mount_kv()
        first, *others = (node.api for node in cluster.nodes)
        setting = bench.setting(
            target=first, standbys=tuple(others), cores=tuple(bench.machine.cores), tls_only=True)
        clients = {}
        for kind in relays.ALL:
            relay = kind(setting)
            stack.enter_context(relay)
            for group, (count, period) in GROUPS.items():
                clients[group, relay.name] = stack.enter_context(
                    _applications(relay, cluster.root_token, count, period))
        prober = stack.enter_context(Prober(cluster, interval=0.02))
        for way in KINDS * rounds:
            time.sleep(random.uniform(1, 2))  # Each relay is at some point between two checks.
            active = cluster.wait_for_active()
            began, elected, _ = lose_and_replace(cluster, prober, way, active)
            end = max(elected + AFTERMATH, began + (0 if way == "kill -9" else RETIREMENT))
            for (group, name), applications in clients.items():
                failures = sum(each.failures(began, end) for each in applications)
                yield f"{way}, {group}", name, failures
            recover(cluster, way, active)

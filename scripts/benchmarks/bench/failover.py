"""How soon clients are redirected to the new active node of a cluster of three.

Each server asks the nodes for their health, and learns of the change in no other way.
"""

import concurrent.futures
import contextlib
import pathlib
import random
import tempfile
import threading
import time

import figures
import servers
from figures import Row
from harness.http import Connection
from harness.polling import wait_until
from scenarios import Bench


class Seeded(servers.Ours):
    name = "ours, --vault-seed"


class Listed(servers.Ours):
    name = "ours, --vault-addr"


class Poller:
    """Repeats one request every 5 ms, and records when each (status, Location) first appeared.

    It sleeps between them, because it shares a core with the nodes.
    """

    def __init__(self, port: int, target: str, certificates):
        self.first: dict[tuple[int, str], float] = {}
        self._connection = Connection(port, tls=certificates.client_context())
        self._stopping = threading.Event()
        self._pool = concurrent.futures.ThreadPoolExecutor(1)
        self._polling = self._pool.submit(self._poll, target)

    def close(self):
        self._stopping.set()
        self._pool.shutdown()
        self._connection.socket.close()
        self._polling.result()

    def _poll(self, target: str):
        while not self._stopping.wait(0.005):
            response = self._connection.request("GET", target)
            location = response["Location"] if "Location" in response else ""
            self.first.setdefault((response.status, location), time.monotonic())


class RealFailover:
    """The time from a real node's first 200 to the first redirect to it, to within 5 ms.

    The redirectors restart before each failover, so that the seeded one knows no past leader. Its
    only seed is a standby.
    """

    EVENTS = ("step-down", "kill -9", "seal")

    def __init__(self, product: str):
        self.product = product
        self.title = f"failover of {product}"

    def run(self, bench: Bench) -> list[Row]:
        # Only these scenarios need OpenBao or Vault installed.
        from harness import openbao, real

        options = {}
        if self.product == "Vault":
            options = {"program": real.program("vault"), "settings": "disable_mlock = true\n"}
        setting = bench.setting()
        scratch = pathlib.Path(tempfile.mkdtemp(dir=setting.scratch))
        count, rows = max(1, bench.options.changes // len(self.EVENTS)), []
        with openbao.Cluster(scratch, setting.certificates, **options) as cluster:
            cluster.serve()
            for event in self.EVENTS:
                title = f"{self.title}, {event}"
                pair = [Row(title, kind.name, "ms") for kind in (Seeded, Listed)]
                while len(pair[0].values) < count:
                    for row, delay in zip(pair, self._measure(bench, cluster, event)):
                        row.values.append(delay * 1000)
                    figures.progress(f"{title}: {len(pair[0].values)} of {count}")
                rows += pair + [
                    Row(f"slowest of {count} such", row.server, "ms", [max(row.values)])
                    for row in pair]
        return rows

    @staticmethod
    def _measure(bench: Bench, cluster, event: str) -> list[float]:
        """Seconds for Seeded and for Listed; empty if the old node was elected again."""
        cluster.wait_until_whole()
        old = cluster.wait_for_active()
        standbys = [node for node in cluster.nodes if node is not old]
        common = {"tls_only": True, "target": old.api}
        with contextlib.ExitStack() as stack:

            def poll(port: int, target: str) -> Poller:
                poller = Poller(port, target, cluster.certificates)
                return stack.enter_context(contextlib.closing(poller))

            running = [stack.enter_context(server) for server in (
                Seeded(bench.setting(**common, vault_seed=random.choice(standbys).api)),
                Listed(bench.setting(**common, standbys=tuple(node.api for node in standbys))))]
            clients = [poll(server.tls_port, servers.TARGET) for server in running]
            health = {node: poll(node.port, "/v1/sys/health") for node in standbys}
            time.sleep(random.uniform(1, 2))  # anywhere between two probes of a standby
            if event == "step-down":
                cluster.step_down()
            else:
                (cluster.kill if event == "kill -9" else cluster.seal)(old)

            def elected():
                return next((node for node in standbys if (200, "") in health[node].first), None)

            try:
                new = wait_until("a new active node", elected, 30)
            except TimeoutError:
                if event == "step-down" and cluster.active() is old:
                    return []
                raise
            redirect = 307, new.api + servers.TARGET
            wait_until("the redirect", lambda: all(redirect in one.first for one in clients), 30)
            delays = [client.first[redirect] - health[new].first[200, ""] for client in clients]
        if event == "kill -9":
            cluster.restart(old)
        elif event == "seal":
            cluster.unseal(old)
        return delays

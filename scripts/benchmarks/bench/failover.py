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
from harness.vault import StandInVault
from publish import Watch
from scenarios import Bench


class Following(servers.HAProxy):
    """HAProxy, which redirects to the node that its checks find up.

    It checks each node four times a second, and ten times while a node changes its state.
    """

    def commands(self) -> list[list[object]]:
        bundle = self.directory / "bundle.pem"
        bundle.write_text(self.setting.chain.read_text() + self.setting.key.read_text())
        nodes = list(enumerate((self.setting.target, *self.setting.standbys)))
        rules = "\n".join(
            f"  http-request redirect prefix {origin} code 307 if {{ srv_is_up(vault/n{number}) }}"
            for number, origin in nodes)
        # One answer changes the state of a node. Certificates are not verified, which saves HAProxy
        # some work.
        checks = "\n".join(
            f"  server n{number} {origin.removeprefix('https://')} check ssl verify none"
            " inter 250 fastinter 100 rise 1 fall 1" for number, origin in nodes)
        path = self.fill("haproxy-following.cfg", bundle=bundle, rules=rules, checks=checks)
        return [["haproxy", "-db", "-f", path]]


class Failover:
    """The time from the new node's change to active to the first redirect to it.

    In one of the two scenarios, no node is active for 2.5 s before that.
    """

    title = "failover between nodes"

    def run(self, bench: Bench) -> list[Row]:
        changes = bench.options.changes
        return [
            *self._flips(bench, "failover without a gap", 0, changes),
            *self._flips(bench, "failover with 2.5 s of nobody", 2.5, max(1, changes // 3))]

    def _flips(self, bench: Bench, title: str, gap: float, changes: int) -> list[Row]:
        certificates = bench.setting().certificates
        with contextlib.ExitStack() as stack:
            nodes = [stack.enter_context(StandInVault(certificates, status=429)) for _ in range(3)]
            nodes[0].status = 200
            setting = bench.setting(
                tls_only=True, target=nodes[0].origin, standbys=[node.origin for node in nodes[1:]])
            kinds = [
                kind for kind in bench.kinds() if issubclass(kind, (servers.Ours, servers.HAProxy))]
            running = [
                stack.enter_context((Following if kind is servers.HAProxy else kind)(setting))
                for kind in kinds]
            rows = {server: Row(title, server.name, "ms") for server in running}
            watches = {
                server: stack.enter_context(Watch(bench.clients, server.tls_port))
                for server in running}
            for watch in watches.values():
                watch.wait_for(nodes[0].origin)
            old = nodes[0]
            for number in range(changes):
                # All servers are at rest again, each at some point between two checks.
                time.sleep(random.uniform(1, 1.6))
                new = random.choice([node for node in nodes if node is not old])
                old.status = 429
                if gap:
                    time.sleep(gap + random.uniform(0, 0.25))
                moment, new.status = time.monotonic(), 200
                for server, watch in watches.items():
                    rows[server].values.append((watch.wait_for(new.origin) - moment) * 1000)
                old = new
                figures.progress(f"{title}: {number + 1} of {changes}")
        slowest = [
            Row(f"slowest of {changes} such", row.server, "ms", [max(row.values)])
            for row in rows.values()]
        return [*rows.values(), *slowest]


class Seeded(servers.Ours):
    name = "ours, --vault-seed"


class Listed(servers.Ours):
    name = "ours, --vault-addr"


class Poller:
    """Repeats one request every 5 ms, and records when each (status, Location) first appeared.

    Unlike Watch it sleeps, because it shares a core with the nodes.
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

"""What the contenders are put through. Each trial yields (figure, contender, value) many times."""

import collections
import contextlib
import dataclasses
import datetime
import pathlib
import random
import ssl
import tempfile
import time
from collections.abc import Iterator

import contenders
from contenders import Contender
from harness.authority import Authority
from harness.certs import Certificates
from harness.clients import Place
from harness.elections import KINDS, Prober, lose_and_replace, recover
from harness.openbao import Cluster, Node
from harness.polling import wait_until
from harness.vault import StandInVault
from observers import EARLY, REFUSED, Application, Observer, running, wrong_redirects

CLIENTS = 20
AFTERMATH = 2  # seconds after a change that still count as part of it
LATENESS = 0.3  # seconds that the active node takes to answer at a cold start

Values = Iterator[tuple[str, str, object]]


@dataclasses.dataclass
class Stage:
    """What a trial works with. All that it starts ends with `stack`."""

    scratch: pathlib.Path
    certificates: Certificates
    stack: contextlib.ExitStack
    rounds: int
    kinds: tuple[type[Contender], ...] = contenders.REDIRECTING

    def make(self, kind: type[Contender], nodes: list, **options) -> Contender:
        return kind(self.scratch, self.certificates, [node.port for node in nodes], **options)

    def start(self, kind: type[Contender], nodes: list) -> Contender:
        return self.stack.enter_context(self.make(kind, nodes))

    def observe_all(self, nodes: list) -> dict[str, Observer]:
        ports = {kind.name: self.start(kind, nodes).tls_port for kind in self.kinds}
        return {
            name: self.stack.enter_context(Observer(port, self.certificates))
            for name, port in ports.items()}

    def cluster(self) -> Cluster:
        directory = tempfile.mkdtemp(dir=self.scratch)
        cluster = self.stack.enter_context(Cluster(directory, self.certificates))
        cluster.serve()
        cluster.wait_until_whole()
        return cluster

    def stand_ins(self, *statuses: int) -> list[StandInVault]:
        return [
            self.stack.enter_context(StandInVault(self.certificates, status))
            for status in statuses]


def elections(
    cluster: Cluster, prober: Prober, rounds: int
) -> Iterator[tuple[str, float, float, Node]]:
    """Yields how and when the active node was lost, and when which node succeeded it."""
    for way in KINDS * rounds:
        time.sleep(random.uniform(1, 2))  # Each contender is at some point between two checks.
        active = cluster.wait_for_active()
        began, elected, successor = lose_and_replace(cluster, prober, way, active)
        time.sleep(AFTERMATH)
        yield way, began, elected, successor
        recover(cluster, way, active)


def failover(stage: Stage) -> Values:
    """All contenders watch the same elections of a real cluster, which has no other load."""
    cluster = stage.cluster()
    prober = stage.stack.enter_context(Prober(cluster))
    observers = stage.observe_all(cluster.nodes)
    for way, began, elected, successor in elections(cluster, prober, 2 * stage.rounds):
        yield "election", way, (elected - began) * 1000
        for name, observer in observers.items():
            first = observer.first_redirect(successor.api, max(began, elected - EARLY))
            yield "delay", name, max(0, first - elected) * 1000
            yield "wrong", name, len(wrong_redirects(observer.between(began), prober.changes))
            observer.answers.clear()


def clients(stage: Stage) -> Values:
    """Each contender has its own clients through the same elections: with hold, then without."""
    cluster = stage.cluster()
    cluster.mount_kv()
    prober = stage.stack.enter_context(Prober(cluster, interval=0.02))
    for title, hold, kinds in (
        ("hold", contenders.HOLD, stage.kinds),
        ("no hold", 0, (*stage.kinds, contenders.RoundRobin)),
    ):
        with contextlib.ExitStack() as stack:
            crowds = {}
            for kind in kinds:
                port = stack.enter_context(stage.make(kind, cluster.nodes, hold=hold)).tls_port
                crowds[kind.name] = _crowd(Place(port, cluster.root_token, stage.certificates))
            stack.enter_context(running(sum(crowds.values(), [])))
            for way, began, elected, _ in elections(cluster, prober, stage.rounds):
                yield "election under load", f"{way}, {title}", (elected - began) * 1000
                for name, crowd in crowds.items():
                    errors = [each.errors(began, elected + AFTERMATH) for each in crowd]
                    yield f"{way}, {title}", name, collections.Counter(sum(errors, []))


def _crowd(place: Place) -> list[Application]:
    """Every fourth one writes. Their calls are spread evenly over each second."""
    offset = random.random()
    return [
        Application(f"app-{number}-{place.port}", place, offset + number / CLIENTS, number % 4 == 0)
        for number in range(CLIENTS)]


def split(stage: Stage) -> Values:
    """A node becomes active while the old one still says that it is, in both orders of the list."""
    nodes = stage.stand_ins(200, 429, 429)
    old, new, _ = nodes
    now = lambda: datetime.datetime.now(datetime.timezone.utc).isoformat()
    old.active_time = now()
    observers = stage.observe_all(nodes)
    for _ in range(2 * stage.rounds):
        for observer in observers.values():
            observer.first_redirect(old.origin, time.time())
        time.sleep(random.uniform(1, 2))
        began, new.active_time, new.status = time.time(), now(), 200
        time.sleep(AFTERMATH + 1)
        for name, observer in observers.items():
            later = began + AFTERMATH
            wait_until("a later answer", lambda: observer.between(later))
            for figure, span in (("split, at first", (began, later)), ("split, later", (later,))):
                missed = [each.origin != new.origin for each in observer.between(*span)]
                yield figure, name, 100 * sum(missed) / len(missed) if missed else 100
        old.status = 429
        old, new = new, old


class SlowActive(StandInVault):
    """An active node whose answers come after those of the standbys."""

    @property
    def status(self) -> int:
        time.sleep(LATENESS)
        return 200

    @status.setter
    def status(self, _):
        pass


def start(stage: Stage) -> Values:
    """One contender at a time starts under a client that already asks."""
    active = stage.stack.enter_context(SlowActive(stage.certificates))
    nodes = [*stage.stand_ins(429, 429), active]
    for kind in stage.kinds * stage.rounds:
        contender = stage.make(kind, nodes)
        with Observer(contender.tls_port, stage.certificates) as observer:
            began = time.time()
            with contender:
                first = observer.first_redirect(active.origin, began)
                time.sleep(LATENESS)
                answers = [each for each in observer.answers if each.status != REFUSED]
        yield "start", kind.name, (first - began) * 1000
        yield "start, wrong", kind.name, sum(each.origin != active.origin for each in answers)


def certificate(stage: Stage) -> Values:
    """It is replaced under a client that keeps its connection, and one that makes new ones."""
    nodes = stage.stand_ins(200, 429, 429)
    authority = Authority(stage.scratch / "renewals")
    with stage.certificates.ca.open("a") as trusted:
        trusted.write(authority.certificate.read_text())
    pairs = [authority.issue() for _ in range(2 * stage.rounds)]
    for kind in stage.kinds:
        with (
            stage.make(kind, nodes) as contender,
            Observer(contender.tls_port, stage.certificates) as staying,
            Observer(contender.tls_port, stage.certificates, keeps_alive=False) as coming,
        ):
            staying.first_redirect(nodes[0].origin, 0)
            for pair in pairs:
                wanted, began = ssl.PEM_cert_to_DER_cert(pair.certificate.read_text()), time.time()
                contender.replace_certificate(pair)
                shown = wait_until("the new certificate", lambda: coming.shown.get(wanted))
                time.sleep(0.5)
                answers = staying.between(began) + coming.between(began)
                failed = sum(each.origin != nodes[0].origin for each in answers)
                yield "certificate", kind.name, (shown - began) * 1000
                yield "certificate, failed", kind.name, failed


def checks(stage: Stage) -> Values:
    """What the health checks cost while no client asks. Each contender has nodes of its own."""
    watched = {}
    for kind in (*stage.kinds, contenders.RoundRobin):
        nodes = stage.stand_ins(200, 429, 429)
        watched[stage.start(kind, nodes)] = nodes

    def counters() -> dict[tuple[str, str], float]:
        found = {}
        for contender, nodes in watched.items():
            found["checks", contender.name] = sum(node.requests for node in nodes)
            found["handshakes", contender.name] = sum(node.connections for node in nodes)
            found["cpu", contender.name] = contender.cpu_ns() / 1e6
        return found

    time.sleep(AFTERMATH)
    for state, status, seconds in (("rest", 200, 3 * stage.rounds), ("election", 429, 3)):
        for nodes in watched.values():
            nodes[0].status = status
        began, before = time.time(), counters()
        time.sleep(seconds)
        took, after = time.time() - began, counters()
        for (what, name), count in after.items():
            yield f"{what}, {state}", name, (count - before[what, name]) / took


ALL = {trial.__name__: trial for trial in (failover, clients, split, start, certificate, checks)}

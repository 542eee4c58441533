"""What the contenders are put through. Each trial yields (figure, contender, value) many times."""

import contextlib
import dataclasses
import datetime
import pathlib
import random
import time
from collections.abc import Iterator

from benchmarks.compare import contenders, outages, steady
from benchmarks.compare.contenders import Contender
from benchmarks.compare.observers import Observer
from harness.certs import Certificates
from harness.polling import wait_until
from harness.vault import StandInVault

AFTERMATH = 2  # seconds after a change that still count as part of it

Values = Iterator[tuple[str, str, object]]


@dataclasses.dataclass
class Stage:
    """What a trial works with. All that it starts ends with `stack`."""

    scratch: pathlib.Path
    certificates: Certificates
    stack: contextlib.ExitStack
    rounds: int
    kinds: tuple[type[Contender], ...] = contenders.ALL
    causes: tuple[str, ...] = outages.CAUSES

    def start(self, kind: type[Contender], nodes: list) -> Contender:
        ports = [node.port for node in nodes]
        return self.stack.enter_context(kind(self.scratch, self.certificates, ports))

    def observe_all(self, nodes: list) -> dict[str, Observer]:
        ports = {kind.name: self.start(kind, nodes).tls_port for kind in self.kinds}
        return {
            name: self.stack.enter_context(Observer(port, self.certificates))
            for name, port in ports.items()}

    def stand_ins(self, *statuses: int) -> list[StandInVault]:
        return [
            self.stack.enter_context(StandInVault(self.certificates, status))
            for status in statuses]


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
            missed = [each.origin != new.origin for each in observer.between(later)]
            yield "split, later", name, 100 * sum(missed) / len(missed)
        old.status = 429
        old, new = new, old


def checks(stage: Stage) -> Values:
    """What the health checks cost while no client asks. Each contender has nodes of its own."""
    watched = {}
    for kind in stage.kinds:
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


ALL = {trial.__name__: trial for trial in (outages.failover, steady.steady, split, checks)}

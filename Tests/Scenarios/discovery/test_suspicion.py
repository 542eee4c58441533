"""New clients are held while a probe of the active node is overdue, and through an election."""

import contextlib
import datetime
import random
import socket

import pytest

from harness.consul import entry
from harness.discovery import logged, wait_for_node
from harness.http import Connection
from harness.metrics import scrape, wait_for_count
from harness.polling import wait_until
from harness.redirector import event_of
from harness.tcp import is_dropped, is_silent

TIMEOUT = 30
REQUEST = b"GET /v1/x HTTP/1.1\r\nHost: localhost\r\n\r\n"
SUSPICIONS = "active_node_suspicions_total"
PORTS = pytest.mark.parametrize("port", ["public", "passthrough"])


class Site:
    """A redirector with one worker and both ports, an active node and a standby."""

    def __init__(self, run, active, standby, stack):
        self.run, self.active, self.standby, self._stack = run, active, standby, stack

    def send(self, port: str) -> Connection:
        number = self.run.port if port == "public" else self.run.passthrough_port
        client = self._stack.enter_context(Connection(number, seconds=TIMEOUT))
        client.send(REQUEST)
        return client

    def held(self) -> float:
        metrics = scrape(self.run)
        passthrough = metrics("passthrough_connections_active", state="held")
        return metrics("http_requests_held") + passthrough

    def holds(self) -> float:
        metrics = scrape(self.run)
        return metrics("http_requests_held_total") + metrics("passthrough_holds_total")

    def suspect(self):
        """Blocks the active node's probes, and waits for a suspicion."""
        before = scrape(self.run)(SUSPICIONS)
        block_probes(self.active)
        wait_until("a suspicion", lambda: scrape(self.run)(SUSPICIONS) > before, TIMEOUT)

    def hold(self, port: str) -> Connection:
        """Returns a client that is held. Earlier ones may still be sent to the active node."""

        def attempt() -> Connection | None:
            client = self.send(port)
            wait_until("a hold or a response", lambda: self.held() or not is_silent(client.socket))
            if is_silent(client.socket):
                return client
            assert destination(client) == self.active.origin
            return None

        return wait_until("a held client", attempt, TIMEOUT)

    def health(self) -> int:
        with Connection(self.run.port) as client:
            return client.request("GET", "/vault-redirector-health").status

    def advance(self, clock, seconds: int):
        """Sets the clock this far ahead, and lets both ports handle their expired deadlines."""
        clock.move(datetime.timedelta(seconds=seconds), datetime.timedelta(seconds=seconds))
        # The first client wakes the event loop; the second is served in a later iteration.
        for _ in range(2):
            self.health()
            self._check_passthrough_port()

    def _check_passthrough_port(self):
        with Connection(self.run.passthrough_port, seconds=TIMEOUT) as client:
            client.socket.shutdown(socket.SHUT_WR)
            assert is_dropped(client.socket)


def block_probes(node):
    node.probe_gate.clear()
    wait_until("a blocked probe", lambda: node.blocked_probes)


def destination(client: Connection) -> str | None:
    """The origin of the node to which the client was redirected or relayed; None for a 503."""
    response = client.response()
    if response.status == 503:
        return None
    if response.status == 307:
        return response["Location"].removesuffix("/v1/x")
    return response["Node"]


@pytest.fixture
def stack():
    with contextlib.ExitStack() as stack:
        yield stack


@pytest.fixture
def start(redirector, fake_node, consul, certificates, stack):
    def start(*arguments, mode="direct", **options) -> Site:
        tls = mode == "verified"
        active, standby = fake_node(tls=tls), fake_node(429, tls=tls)
        for node in active, standby:
            node.headers, node.leader = {"Node": node.origin}, active.origin
            stack.callback(node.probe_gate.set)
        consul.set([
            entry("vault-a", "127.0.0.1", active.port),
            entry("vault-b", "127.0.0.1", standby.port, ("standby",))])
        discovery = {
            "direct": ["--vault-addr", active.origin, "--vault-addr", standby.origin],
            "seed": ["--vault-seed", standby.origin],
            "verified": [
                "-IS", "--verify-target", "--vault-cacert", certificates.ca, consul.address],
            "consul": ["-I", consul.address],
        }[mode]
        # No probe times out unless the test moves the clock.
        probes = [] if mode == "consul" else ["--probe-timeout", 120]
        run = redirector(
            "--bind", "127.0.0.1", "--admin", "127.0.0.1:0", "--passthrough-listen", "127.0.0.1:0",
            "--passthrough-proxy-protocol", "off",
            "--workers", 1, *discovery, *probes, *arguments, listeners=3, **options)
        run.wait_for_event("active_node_changed")
        if mode in ("direct", "verified"):
            wait_until("the standby's probe", lambda: scrape(run)("vault_nodes", state="standby"))
        return Site(run, active, standby, stack)

    return start


@pytest.mark.parametrize(
    ("mode", "port"),
    [("direct", "public"), ("direct", "passthrough"), ("seed", "public"), ("verified", "public")])
def test_held_until_the_node_responds(start, mode, port):
    site = start("--hold", 600, mode=mode)
    site.suspect()
    client = site.hold(port)
    site.active.probe_gate.set()
    assert destination(client) == site.active.origin


@PORTS
@pytest.mark.parametrize("old_node", ["steps down", "stays frozen"])
def test_held_until_the_successor_is_active(start, port, old_node):
    site = start("--hold", 600)
    site.suspect()
    client = site.hold(port)
    site.active.status, site.standby.status = 429, 200
    if old_node == "steps down":
        site.active.probe_gate.set()
    assert destination(client) == site.standby.origin


@PORTS
def test_expired_hold_goes_to_the_suspect_node(start, clock, port):
    site = start("--hold", 60, environment=clock.environment)
    site.suspect()
    client = site.hold(port)
    site.advance(clock, 61)
    assert destination(client) == site.active.origin


@PORTS
def test_full_hold_goes_to_the_suspect_node(start, port):
    site = start("--hold", 600, "--hold-max", 1)
    site.suspect()
    site.hold(port)
    assert destination(site.send(port)) == site.active.origin
    assert site.held() == 1


@PORTS
def test_hold_0_goes_to_the_suspect_node(start, port):
    site = start("--hold", 0)
    site.suspect()
    assert destination(site.send(port)) == site.active.origin
    assert site.holds() == 0


@PORTS
def test_cut_off_from_all_nodes_holds_only_until_the_probe_timeout(start, clock, port):
    site = start("--hold", 600, environment=clock.environment)
    block_probes(site.standby)
    site.suspect()
    client = site.hold(port)
    site.advance(clock, 121)
    assert destination(client) == site.active.origin

    # The next probe is overdue too, but holds nobody.
    wait_until("the next probe", lambda: site.active.blocked_probes > 1)
    site.advance(clock, 130)
    holds = site.holds()
    assert destination(site.send(port)) == site.active.origin
    assert site.holds() == holds


def test_suspicion_changes_no_state_and_logs_only_at_debug(start):
    site = start("--hold", 600, "--health-grace", 0, "-v")
    relayed = site.send("passthrough")
    assert destination(relayed) == site.active.origin
    before, seen = scrape(site.run), len(site.run.lines)

    site.suspect()
    client = site.hold("public")
    assert site.health() == 200
    assert scrape(site.run)("active_node_info", target=site.active.origin) == 1
    relayed.send(REQUEST)
    assert destination(relayed) == site.active.origin
    site.active.probe_gate.set()
    assert destination(client) == site.active.origin

    assert scrape(site.run)("active_node_changes_total") == before("active_node_changes_total")
    line = site.run.wait_for_event("active_node_suspect", after=seen)
    assert " node=" in line
    # The startup's lines about the nodes may be written after `seen` was read.
    lines = site.run.lines
    first = next(i for i in range(seen, len(lines)) if event_of(lines[i]) == "active_node_suspect")
    assert [line for line in lines[first:] if "level=debug" not in line] == []


@pytest.mark.parametrize("delays", [(0, 0.5), (0.1, 0.1)], ids=["erratic", "distant"])
def test_slow_node_fails_no_request(probing, fake_node, delays):
    node = fake_node(delay=delays[0])
    watching = probing("--vault-addr", node.origin, holds=True)
    wait_for_node(watching, node.origin, "active")
    generator, goal = random.Random(1), node.requests + 12

    def is_done() -> bool:
        node.delay = generator.uniform(*delays)
        assert watching.origin() == node.origin
        return node.requests >= goal

    wait_until("twelve probes", is_done)
    assert len(logged(watching, "active_node_changed")) == 1


def lose_active_node(site: Site, consul):
    site.active.status = 503
    consul.set([entry("vault-a", "127.0.0.1", site.active.port, ("standby",))])
    wait_for_count(site.run, "active_node_known", 0)


@PORTS
@pytest.mark.parametrize("mode", ["direct", "consul"])
def test_default_hold_outlasts_10_s_after_a_loss(start, consul, clock, mode, port):
    site = start(mode=mode, holds=True, environment=clock.environment)
    lose_active_node(site, consul)
    client = site.hold(port)
    site.advance(clock, 11)
    assert is_silent(client.socket)
    site.standby.status = 200
    consul.set([entry("vault-b", "127.0.0.1", site.standby.port)])
    assert destination(client) == site.standby.origin


@PORTS
def test_default_hold_for_a_suspect_node_is_extended_by_its_loss(start, consul, clock, port):
    site = start(holds=True, environment=clock.environment)
    site.suspect()
    client = site.hold(port)
    site.active.status = 503
    site.active.probe_gate.set()
    lose_active_node(site, consul)
    site.advance(clock, 11)
    assert is_silent(client.socket)
    site.standby.status = 200
    assert destination(client) == site.standby.origin


@pytest.mark.parametrize(
    ("arguments", "lost_for", "wait"),
    [(["--hold", 10], 0, 11), ([], 0, 29), ([], 60, 11)],
    ids=["explicit", "default", "default, long after the loss"])
def test_hold_expires_with_503(start, consul, clock, arguments, lost_for, wait):
    site = start(*arguments, holds=True, environment=clock.environment)
    lose_active_node(site, consul)
    site.advance(clock, lost_for)
    client = site.hold("public")
    site.advance(clock, lost_for + wait)
    assert not is_silent(client.socket)
    assert destination(client) is None


def test_default_hold_is_short_if_no_node_was_ever_active(probing, fake_node, clock):
    node = fake_node(503)
    watching = probing("--vault-addr", node.origin, holds=True, environment=clock.environment)
    wait_for_node(watching, node.origin, "sealed")
    with Connection(watching.run.port) as client:
        client.send(b"GET /v1/x HTTP/1.1\r\nHost: x\r\n\r\n")
        wait_for_count(watching.run, "http_requests_held", 1)
        clock.skip_to(11)
        assert client.response().status == 503
    metrics = wait_for_count(watching.run, "http_hold_duration_seconds_count", 1)
    assert metrics("http_hold_duration_seconds_sum") < 25


def test_default_health_grace_is_60_s(start, consul, clock):
    site = start(environment=clock.environment)
    lose_active_node(site, consul)
    site.advance(clock, 46)
    assert site.health() == 200
    site.advance(clock, 61)
    wait_until("health to fail", lambda: site.health() == 503, 10)

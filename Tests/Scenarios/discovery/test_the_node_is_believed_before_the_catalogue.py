"""Consul and the nodes disagree, or one of them is silent: which node is chosen.

These are the cases of `Selection.verdict` that operators meet.
"""

import contextlib
import signal
import socket
import subprocess
import threading

import pytest

from harness.certs import Certificates
from harness.consul import entry
from harness.http import Connection
from harness.metrics import scrape
from harness.polling import wait_until
from harness.vault import StandInVault

STANDBY = ("standby", "initialized")
AGENT_IS_DOWN = (("serfHealth", "critical"),)


@pytest.fixture
def a(certificates):
    with StandInVault(certificates) as vault:
        yield vault


@pytest.fixture
def b(certificates):
    """A standby node."""
    with StandInVault(certificates, status=429) as vault:
        yield vault


@pytest.fixture
def verifying(watch, certificates):
    def start(*arguments, **options):
        # A busy machine may keep the test's nodes from answering for seconds: they are not lost.
        words = ["--vault-cacert", certificates.ca, "--probe-timeout", "60"]
        return watch("-I", "--verify-target", *words, *arguments, **options)

    return start


@pytest.fixture
def asking(redirector, certificates):
    """Starts a run that asks the nodes themselves, and no Consul."""

    def start(*vaults, arguments=(), **options):
        addresses = [word for vault in vaults for word in ("--vault-addr", vault.origin)]
        return redirector(
            "--bind", "127.0.0.1", "--admin", "127.0.0.1:0", *addresses,
            "--vault-cacert", certificates.ca, *arguments, **{"listeners": 2, **options})

    return start


def at(vault: StandInVault, name: str, **options) -> dict:
    return entry(name, port=vault.port, **options)


def goes_to(watching, vault: StandInVault | None):
    origin = vault and vault.origin
    wait_until(f"the redirect to {origin}", lambda: watching.origin() == origin)


@contextlib.contextmanager
def under_load(run):
    """Four clients send requests without a pause; yields a set of (status, origin)."""
    seen, stopping = set(), threading.Event()

    def ask():
        try:
            with Connection(run.port) as connection:
                while not stopping.is_set():
                    response = connection.request("GET", "/v1/x")
                    location = dict(response.fields).get("Location", "")
                    seen.add((response.status, location.removesuffix("/v1/x")))
        except Exception as error:
            seen.add((0, repr(error)))

    clients = [threading.Thread(target=ask) for _ in range(4)]
    for client in clients:
        client.start()
    try:
        yield seen
    finally:
        stopping.set()
        for client in clients:
            client.join()


@pytest.mark.parametrize(("is_asked", "how"), [
    (True, "deregistered"), (True, "critical"),
    # If only Consul is asked, a critical check means a dead node.
    (False, "deregistered"),
])
def test_the_agents_restart_one_after_the_other_under_load(
    watch, verifying, consul, a, b, is_asked, how
):
    names = ["vault-a", "vault-b", "vault-c"]
    place = {"vault-a": a, "vault-b": b, "vault-c": b}
    tags = {name: STANDBY for name in names[1:]}

    def register(without: str | None = None) -> list[dict]:
        rest = [name for name in names if name != without]
        entries = [at(place[name], name, **({"tags": tags[name]} if name in tags else {}))
                   for name in rest]
        if without and how == "critical":
            entries.append(at(place[without], without, checks=AGENT_IS_DOWN))
        return entries

    consul.set(register())
    watching = verifying() if is_asked else watch("-I", "--vanish-grace", "60")
    goes_to(watching, a)
    with under_load(watching.run) as seen:
        for name in names * 2:
            watching.hear(consul.set, register(without=name))
            watching.hear(consul.set, register())
    assert seen == {(307, a.origin)}


def test_a_deregistered_node_is_given_up_after_its_grace(watch, consul):
    """DeregistrationTests has the rules."""
    consul.set([entry("vault-a")])
    watching = watch("--vanish-grace", "0.05")
    watching.follow("vault-a")
    consul.set([])
    watching.follow(None)


def test_a_new_active_node_that_is_not_allowed_keeps_no_dead_one(watch, consul):
    consul.set([entry("vault-a")])
    watching = watch("--allow-target", "vault-a")
    watching.follow("vault-a")
    consul.set([entry("evil", modify_index=20), entry("vault-a", tags=STANDBY)])
    watching.follow(None)
    node = watching.status()["nodes"][0]
    assert node["reason"] == "evil:8200 is outside --allow-target"


def test_health_fails_before_redirects_do(watch, consul):
    consul.set([entry("vault-a")])
    watching = watch("--health-stale", "0.5")
    watching.follow("vault-a")
    consul.refuse()
    wait_until("health to fail", lambda: watching.health()[0] == 503)
    document = watching.health()[1]
    assert (document["healthy"], document["stale"]) == (False, True)
    assert watching.node() == "vault-a"
    consul.start()
    wait_until("health to be back", lambda: watching.health()[0] == 200)


def test_a_node_that_is_not_trusted_is_told_of(watch, consul, a, tmp_path):
    other = Certificates.make(tmp_path / "other")
    consul.set([at(a, "vault-a")])
    watching = watch("-I", "--verify-target", "--vault-cacert", other.ca)
    line = watching.run.wait_for_event("node_unusable")
    assert "node=vault-a" in line and "untrusted" in line
    # The line comes a moment before /status says so.
    wait_until("/status", lambda: watching.status()["discovery"]["last_error"])
    shown = watching.status()
    assert shown["discovery"]["last_error"].startswith("no node can be used: untrusted")
    assert shown["nodes"][0]["reason"].startswith("untrusted")
    assert watching.metrics()("discovery_refusals_total", reason="tls") == 1


def test_one_late_answer_of_the_active_node_is_no_fact(asking, a, b):
    with SlowProxy(a) as slow:
        run = asking(slow, b, arguments=("--probe-timeout", "5"))  # Two late answers would be one.
        run.wait_for_event("active_node_changed")
        slow.drop_one()
        seen = b.requests
        wait_until("the standby to be asked meanwhile", lambda: b.requests >= seen + 5)
        wait_until("the active one to answer again", slow.has_served_since)
        assert len([line for line in run.lines if "event=active_node_changed" in line]) == 1


def test_a_node_that_refuses_is_gone_at_once(verifying, consul, certificates, b):
    with StandInVault(certificates, keeps_alive=False) as a:
        consul.set([at(a, "vault-a"), at(b, "vault-b", tags=STANDBY)])
        watching = verifying()
        goes_to(watching, a)
    # Its port refuses connections now, but Consul does not know that yet.
    goes_to(watching, None)
    b.status = 200
    goes_to(watching, b)


def test_a_reload_verifies_certificates_again(asking, a):
    run = asking(a)
    run.wait_for_event("active_node_changed")
    seen = a.requests
    wait_until("probes", lambda: a.requests >= seen + 5)
    before = a.connections
    run.signal(signal.SIGHUP)
    wait_until("another connection", lambda: a.connections > before)


def test_a_required_tag_keeps_another_clusters_nodes_out(watch, consul):
    consul.set([entry("dr", tags=("active",), modify_index=99),
                entry("vault-a", tags=("active", "primary"))])
    watching = watch("--require-tag", "primary")
    watching.follow("vault-a")
    assert "it has no tag primary" in [
        node["reason"] for node in watching.status()["nodes"]]


def test_by_default_a_request_waits_for_the_node(redirector, certificates, b):
    run = redirector(
        "--bind", "127.0.0.1", "--admin", "127.0.0.1:0", "--vault-addr", b.origin,
        "--vault-cacert", certificates.ca, listeners=2, holds=True)
    asked = subprocess.Popen(
        ["curl", "-s", "-o", "/dev/null", "-w", "%{http_code}",
         f"http://127.0.0.1:{run.port}/v1/x"], stdout=subprocess.PIPE, text=True)
    wait_until("the request to wait", lambda: _held(run) == 1)
    b.status = 200
    assert asked.communicate(timeout=60)[0] == "307"


def _held(run) -> float:
    return scrape(run)("http_requests_held")


class SlowProxy:
    """Stands before a node: forwards bytes, and can hold one answer back for ever."""

    def __init__(self, vault: StandInVault):
        self._vault = vault

    def __enter__(self) -> "SlowProxy":
        self._listener = socket.create_server(("127.0.0.1", 0))
        self.origin = f"https://127.0.0.1:{self._listener.getsockname()[1]}"
        self._dropping = threading.Event()
        self._dropped_at = 0
        threading.Thread(target=self._accept, daemon=True).start()
        return self

    def __exit__(self, *_):
        self._listener.close()

    def drop_one(self):
        """The open connection gets no more answers; the next connection does."""
        self._dropping.set()

    def has_served_since(self) -> bool:
        return not self._dropping.is_set() and self._vault.requests >= self._dropped_at + 5

    def _accept(self):
        with contextlib.suppress(OSError):
            while True:
                client, _ = self._listener.accept()
                node = socket.create_connection(("127.0.0.1", self._vault.port))
                for source, sink, is_answer in ((client, node, False), (node, client, True)):
                    threading.Thread(
                        target=self._pass, args=(source, sink, is_answer), daemon=True).start()

    def _pass(self, source, sink, is_answer: bool):
        with contextlib.suppress(OSError):
            while data := source.recv(65536):
                if is_answer and self._dropping.is_set():
                    self._dropped_at = self._vault.requests
                    self._dropping.clear()
                    return  # Nothing more comes, and neither side is told.
                sink.sendall(data)
            sink.close()

"""A listener on which nearly all connections fail for one cause is reported until that ends."""

import contextlib
import dataclasses
import itertools
import socket
import ssl
import subprocess
from collections.abc import Callable

import pytest

from harness import proxy
from harness.authority import Authority
from harness.consul import entry
from harness.http import Connection, ProtocolError
from harness.log import event
from harness.metrics import scrape
from harness.openbao import Cluster
from harness.polling import wait_until
from harness.redirector import Redirector
from harness.status import Page, ask, status
from harness.tcp import REQUEST, reset

HEALTH = "/vault-redirector-health"
BALANCER, OUTSIDER = "127.0.0.1", "127.0.0.9"
EXPECTS_HEADER = ("--proxy-protocol", "any", "--proxy-protocol-from", BALANCER)
# A problem expires this many seconds after the last connection.
MEMORY = 60


class Clients:
    """Clients of one listener. Those that make a request return whether it was served."""

    def __init__(self, run: Redirector, listener: str, ca, other_ca, stack: contextlib.ExitStack):
        found = next(each for each in run.listeners if each.name == listener)
        self._port, self._path = found.port, HEALTH if listener == "health" else "/v1/sys/health"
        self._uses_tls = found.transport == "tls" or listener == "passthrough"
        self._ca, self._other_ca, self._stack = ca, other_ca, stack
        self._slow: list[Connection] = []

    def request(self, header=b"", source=BALANCER, path="", **options) -> bool:
        try:
            with self._connect(header, source, **options) as connection:
                response = connection.request("GET", path or self._path, Connection="close")
                return response.status in (200, 307)
        except (ConnectionError, ssl.SSLError, ProtocolError):
            return False

    def curl(self, trusts=True) -> bool:
        done = subprocess.run(
            ["curl", "-q", "-s", "--cacert", self._ca if trusts else self._other_ca,
             f"https://127.0.0.1:{self._port}{self._path}"],
            capture_output=True, timeout=60, check=False)
        assert done.returncode in (0, 60)  # 60: the certificate failed verification.
        return done.returncode == 0

    def tcp_check(self, source=BALANCER, resets=False):
        with Connection(self._port, source=source) as connection:
            if resets:
                return reset(connection.socket)
            connection.socket.shutdown(socket.SHUT_WR)
            with contextlib.suppress(ConnectionError):
                connection.read_to_end()

    def fill(self, slots: int, more: bytes) -> bool:
        """Keeps all slots busy with unfinished requests, and adds a client to the backlog."""
        while len(self._slow) < slots:
            self._slow.append(self._stack.enter_context(self._connect(b"", BALANCER)))
            self._slow[-1].send(b"GET / HTTP/1.1\r\nX: ")
        for connection in list(self._slow):
            try:
                connection.send(more)
            except OSError:  # On a busy machine it may stall, and be evicted.
                self._slow.remove(connection)
        with Connection(self._port) as waiting:
            waiting.send(b"\x16")
        return False

    def release(self) -> bool:
        while self._slow:
            self._slow.pop().socket.close()
        return self.request()

    def _connect(self, header: bytes, source: str, tls=True, trusts=True) -> Connection:
        connection = Connection(self._port, source=source)
        connection.send(header)
        if tls and self._uses_tls:
            context = ssl.create_default_context(cafile=self._ca if trusts else self._other_ca)
            connection.socket = context.wrap_socket(connection.socket, server_hostname="localhost")
        return connection


@dataclasses.dataclass(frozen=True)
class Outage:
    listener: str
    cause: str
    # A part of the remedy.
    text: str
    failing: Callable[[Clients], bool]
    # The clients after the fix. With None, the traffic stops instead.
    fixed: Callable[[Clients], bool] | None = Clients.request
    options: tuple[str, ...] = ()
    tls: bool = True
    # Moving the clock would make the connections that fill the port look stalled.
    is_real_time: bool = False


def sending(header: bytes = b"", **options) -> Callable[[Clients], bool]:
    return lambda clients: clients.request(header, **options)


OUTAGES = {
    **{
        f"unexpected_{version.__name__}_{name}": Outage(
            listener, "unexpected_proxy_header", "PROXY header", sending(version()),
            tls=name != "plain")
        for name, listener in [
            ("tls", "public"), ("plain", "public"), ("health", "health"),
            ("passthrough", "passthrough")]
        for version in (proxy.v1, proxy.v2)},
    **{
        f"missing_header_{listener}": Outage(
            listener, "missing_proxy_header", "--proxy-protocol", sending(), sending(proxy.v2()),
            EXPECTS_HEADER)
        for listener in ("public", "passthrough")},
    **{
        f"untrusted_source_{listener}": Outage(
            listener, "untrusted_proxy_source", "--proxy-protocol-from",
            sending(proxy.v2(), source=OUTSIDER), sending(proxy.v2()), EXPECTS_HEADER)
        for listener in ("public", "passthrough")},
    **{
        f"node_rejects_our_{version}": Outage(
            "passthrough", "node_closed", "proxy_protocol_behavior", sending(), None,
            ("--passthrough-proxy-protocol", version))
        for version in ("v1", "v2")},
    "curl_rejects_certificate": Outage(
        "public", "certificate_rejected", "reject our certificate",
        lambda clients: clients.curl(trusts=False), Clients.curl),
    "python_rejects_certificate": Outage(
        "public", "certificate_rejected", "reject our certificate", sending(trusts=False)),
    "plain_http": Outage("public", "plain_http", "https://", sending(tls=False)),
    "plain_http_stops": Outage("public", "plain_http", "https://", sending(tls=False), None),
    "full_public": Outage(
        "public", "full", "--max-connections", lambda clients: clients.fill(4, b"x"),
        Clients.release, ("--max-connections", "4"), is_real_time=True),
    "full_passthrough": Outage(
        "passthrough", "full", "--max-connections", lambda clients: clients.fill(2, REQUEST),
        Clients.release, ("--max-connections", "4")),
}


@pytest.fixture(scope="module")
def node(tmp_path_factory, certificates):
    """A real node that does not expect a PROXY header."""
    with Cluster(tmp_path_factory.mktemp("openbao"), certificates, size=1) as cluster:
        yield cluster.serve()


@pytest.fixture(scope="module")
def other_ca(tmp_path_factory):
    return Authority(tmp_path_factory.mktemp("other") / "ca").certificate


@pytest.fixture
def start(redirector, node, certificates, other_ca, clock):
    """Starts the binary with all four listeners; returns it, and clients of one of them."""
    with contextlib.ExitStack() as stack:

        def run_with(listener: str, *options: str, tls=True) -> tuple[Redirector, Clients]:
            words = ["--bind", "127.0.0.1", "--vault-addr", node.api, "--probe-timeout", "60"]
            for flag in ("--admin", "--health-listen", "--passthrough-listen"):
                words += [flag, "127.0.0.1:0"]
            if "--passthrough-proxy-protocol" not in options:
                words += ["--passthrough-proxy-protocol", "off"]
            words += ["--vault-cacert", certificates.ca, "--workers", "2", *options]
            words += ["-c", certificates.chain, "-k", certificates.key] if tls else []
            run = redirector(*words, environment=clock.environment, listeners=4)
            run.wait_for_event("active_node_changed")
            return run, Clients(run, listener, certificates.ca, other_ca, stack)

        yield run_with


@pytest.fixture
def skip(clock):
    """Moves a run's clock on, and wakes its main thread, which checks outcomes once a second."""
    total = 0

    def seconds(run: Redirector, count: int = 1):
        nonlocal total
        total += count
        clock.skip_to(total)
        run.wait_for_main_thread()

    return seconds


def failing(run: Redirector) -> list[tuple[str, str]]:
    return [
        (labels["listener"], labels["cause"]) for name, labels, value in scrape(run).samples
        if name == "listener_failing" and value]


def problems(run: Redirector, text: str = "Nearly all connections") -> list[dict]:
    return [problem for problem in status(run)["problems"] if text in problem["text"]]


@pytest.mark.parametrize("outage", OUTAGES.values(), ids=OUTAGES)
def test_outage_is_reported_until_it_ends(outage, start, skip):
    run, clients = start(outage.listener, *outage.options, tls=outage.tls)
    listener, cause = f"listener={outage.listener}", f"cause={outage.cause}"

    def is_reported() -> list[dict]:
        for _ in range(5):
            assert not outage.failing(clients)
        if not outage.is_real_time:
            skip(run)
        return problems(run)

    [problem] = wait_until("the problem", is_reported, 20, interval=0.05)
    assert problem["severity"] == status(run)["severity"] == "alarm"
    assert f"the {outage.listener} port" in problem["text"] and outage.text in problem["text"]
    assert problem["text"] in Page(run).text
    assert failing(run) == [(outage.listener, outage.cause)]
    line = run.wait_for_line(event("listener_failing"))
    assert all(part in line for part in (listener, cause, outage.text))
    assert [ask(run, path).status for path in ("/livez", "/readyz")] == [200, 200]
    with Connection(run.health_port) as health:
        assert health.request("GET", HEALTH).status == 200

    def has_left() -> bool:
        assert not outage.fixed or outage.fixed(clients)
        skip(run, 1 if outage.fixed else MEMORY)
        return not problems(run)

    wait_until("the problem to leave", has_left, 20)
    run.wait_for_line(event("listener_recovered", listener))
    assert failing(run) == []
    assert len(list(filter(event("listener_failing", cause), run.lines))) == 1


def tcp_checks(clients: Clients):
    for source, resets in itertools.product((BALANCER, OUTSIDER), (False, True)):
        clients.tcp_check(source, resets)


def scanners(clients: Clients):
    """Ten failures for each client that works."""
    assert clients.request()
    for _ in range(10):
        assert not clients.request(proxy.v1())


@pytest.mark.parametrize("listener, options, traffic", [
    *((listener, (), traffic)
      for listener in ("public", "health", "passthrough") for traffic in (tcp_checks, scanners)),
    *((listener, EXPECTS_HEADER, tcp_checks) for listener in ("public", "passthrough")),
])
def test_harmless_traffic_raises_nothing(listener, options, traffic, start, skip):
    run, clients = start(listener, *options)
    for _ in range(5):
        traffic(clients)
        skip(run)
        assert problems(run) == failing(run) == []
    assert not any(map(event("listener_failing"), run.lines))


def health_checks(clients: Clients):
    assert clients.request(proxy.v2(), path=HEALTH)


@pytest.mark.parametrize("listener, checks", [
    ("public", health_checks), ("public", tcp_checks), ("passthrough", tcp_checks)])
def test_checks_do_not_hide_five_failing_clients(listener, checks, start, skip):
    run, clients = start(listener, *EXPECTS_HEADER)
    for _ in range(5):
        assert problems(run) == []
        assert not clients.request()
        checks(clients)
        skip(run)
    wait_until("the problem", lambda: problems(run), 20)
    assert failing(run) == [(listener, "missing_proxy_header")]


def test_unresolved_target_is_a_warning(watch, consul):
    # A label has at most 63 bytes, so the lookup fails without querying any name server.
    name = "a" * 64 + ".invalid"
    consul.set([entry(name)])
    run = watch().run
    run.wait_for_line(event("target_unresolved", f"name={name}"), 20)
    [problem] = wait_until("the warning", lambda: problems(run, "does not resolve"))
    assert problem["severity"] == "warning" and name in problem["text"]
    with Connection(run.port) as client:
        assert name in client.request("GET", "/v1/x")["Location"]
        assert client.request("GET", HEALTH).status == 200

    consul.set([entry("localhost")])
    wait_until("the new target", lambda: status(run)["active_node"] == "localhost")
    wait_until("the warning to leave", lambda: not problems(run, "does not resolve"))

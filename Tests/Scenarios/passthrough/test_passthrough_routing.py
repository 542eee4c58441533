"""The passthrough port dials the active node in every discovery mode, and only a permitted one."""

import contextlib
import socket
import threading

import pytest

from harness.consul import entry
from harness.handing import Handed, listening
from harness.hosts import NAME
from harness.http import Connection
from harness.log import event
from harness.metrics import scrape, wait_for_passthrough_closes
from harness.ports import Port
from harness.status import Page
from harness.tcp import HELLO, REQUEST, is_dropped, receive

HOLD = ("--hold", 60)


@pytest.mark.parametrize("mode", ["consul", "verify-target", "vault-addr", "vault-seed"])
def test_each_discovery_mode_follows_a_failover(passthrough, consul, fake_node, certificates, mode):
    nodes = [fake_node(429, headers={"X-Node": name}) for name in "ab"]
    probes = ["--vault-cacert", certificates.ca, "--probe-timeout", 60, "--probe-interval", 0.1]
    run = passthrough(*HOLD, *{
        "consul": ["-IS", consul.address],
        "verify-target": ["-IS", "--verify-target", *probes, consul.address],
        "vault-addr": ["--vault-addr", ",".join(node.origin for node in nodes), *probes],
        "vault-seed": ["--vault-seed", nodes[0].origin, *probes],
    }[mode])
    for active, standby in (nodes, nodes[::-1]):
        standby.status, standby.leader = 429, active.origin
        active.status, active.leader = 200, active.origin
        consul.set([
            entry(node.headers["X-Node"], port=node.port, tags=(tag,))
            for node, tag in ((active, "active"), (standby, "standby"))])
        run.wait_for_line(event("active_node_changed", f"to={active.origin}"))
        with Connection(run.passthrough_port, tls=certificates.client_context()) as client:
            assert client.request("GET", "/v1/sys/health")["X-Node"] == active.headers["X-Node"]


@pytest.mark.parametrize("allowed", [(), ("*.vault.test",)])
def test_a_node_name_is_resolved(passthrough, consul, tcp_node, connect, hosts, allowed):
    node = tcp_node("127.0.0.2")
    hosts.say(node.host, a=node.host)
    consul.set([entry(f"a.{NAME}", "127.0.0.3", node.port)])
    words = [word for each in allowed for word in ("--allow-target", each)]
    run = passthrough(*HOLD, *words, consul.address, prefix=hosts.prefix)
    node.serve(connect(run))


def test_each_address_of_a_name_is_tried(passthrough, consul, connect, hosts, stack):
    port = Port("127.0.0.2", "127.0.0.3")
    stack.callback(port.close)
    hosts.say("127.0.0.2", "127.0.0.3")
    consul.set([entry(NAME, "127.0.0.2", port.number)])
    run = passthrough(*HOLD, consul.address, prefix=hosts.prefix)
    for host in ("127.0.0.2", "127.0.0.3"):
        with socket.create_server((host, port.number)) as listener:
            listener.settimeout(30)
            connect(run)
            assert receive(stack.enter_context(listener.accept()[0]), len(REQUEST)) == REQUEST


def test_the_last_good_address_is_tried_first(passthrough, consul, tcp_node, connect, hosts):
    node = tcp_node("127.0.0.3")
    hosts.say("127.0.0.2", node.host)
    consul.set([node.entry(name=NAME)])
    run = passthrough(*HOLD, consul.address, prefix=hosts.prefix)
    for _ in range(4):
        node.serve(connect(run))
    assert scrape(run)("passthrough_connect_failures_total") == 1


def test_the_registered_address_follows_those_of_the_name(
    passthrough, consul, tcp_node, connect, hosts
):
    node = tcp_node("127.0.0.3")
    hosts.say("127.0.1.1")  # As Debian does for the host's own name.
    consul.set([node.entry(name=NAME)])
    run = passthrough(*HOLD, consul.address, prefix=hosts.prefix)
    node.serve(connect(run))
    run.wait_for_line(event("passthrough_connect_failed", "127.0.1.1"))


# A label has at most 63 bytes, so the lookup fails without querying any name server.
UNRESOLVABLE = 64 * "a"


def test_without_dns_the_registered_address_is_dialed(passthrough, consul, tcp_node, connect):
    node = tcp_node("127.0.0.2")
    consul.set([node.entry(name=UNRESOLVABLE)])
    node.serve(connect(passthrough(*HOLD, consul.address)))


def test_an_allowed_name_does_not_allow_the_registered_address(passthrough, consul, node, connect):
    consul.set([node.entry(name=UNRESOLVABLE)])
    run = passthrough("--allow-target", "a*", consul.address)
    assert "--allow-target" in run.wait_for_event("passthrough_unroutable")
    assert is_dropped(connect(run)) and node.is_untouched()
    assert "no address for the active node" in Page(run).text
    with Connection(run.port) as client:
        assert client.request("GET", "/v1/x").status == 307


def test_a_node_outside_allow_target_is_not_dialed(relaying, consul, tcp_node, connect):
    outside, inside = tcp_node("127.0.0.2"), tcp_node("127.0.0.3")
    run = relaying(None, *HOLD, "--allow-target", "127.0.0.3/32")
    client = connect(run)
    consul.set([outside.entry()])
    consul.wait_until_heard()
    consul.set([inside.entry()])
    inside.serve(client)
    assert outside.is_untouched()


@pytest.mark.parametrize("name", ["127.0.0.1", "localhost", UNRESOLVABLE])
@pytest.mark.parametrize("listener", ["port", "passthrough_port"])
def test_its_own_listeners_are_not_dialed(passthrough, consul, connect, name, listener):
    run = passthrough("--hold", "300ms", consul.address)
    consul.set([entry(name, port=getattr(run, listener))])
    consul.wait_until_heard()
    assert is_dropped(connect(run))
    metrics = wait_for_passthrough_closes(run, no_active_node=1)
    assert metrics("passthrough_connections_total") == 1
    assert metrics("connections_accepted_total", listener="public") == 0


def forward(source, destination):
    with contextlib.suppress(OSError):
        while data := source.recv(4096):
            destination.sendall(data)
    with contextlib.suppress(OSError):
        destination.shutdown(socket.SHUT_RDWR)


@pytest.mark.parametrize("version, log_event, reason, connections", [
    ("off", "passthrough_loop", "loop", 10),  # Of 32 slots.
    ("v2", "proxy_header_refused", "proxy_header", 2)])
def test_a_loop_through_a_balancer_is_bounded(
    relaying, node, connect, version, log_event, reason, connections
):
    run = relaying(
        node, "--max-connections", 64, "--handshake-timeout", "300ms",
        "--passthrough-proxy-protocol", version)

    def balance():
        with contextlib.suppress(OSError):
            while True:
                ends = node.accept(), connect(run, data=b"")
                for pair in (ends, ends[::-1]):
                    threading.Thread(target=forward, args=pair, daemon=True).start()

    threading.Thread(target=balance, daemon=True).start()
    assert is_dropped(connect(run, data=HELLO))
    run.wait_for_line(event(log_event, "back to"))
    metrics = scrape(run)
    assert metrics("passthrough_connections_closed_total", reason=reason) == 1
    assert metrics("passthrough_connections_total") <= connections


def test_slow_plain_requests_for_one_path_are_no_loop(relaying, tcp_node, connect):
    node = tcp_node(listens=False)
    node.listen(backlog=256)
    run = relaying(node, "--max-connections", 512, "--handshake-timeout", 2)
    for _ in range(200):
        connect(run)
    for _ in range(200):
        node.accept_request()
    assert scrape(run)("passthrough_connections_closed_total") == 0


def test_socket_activation(redirector, consul, node, connect):
    words = ("-I", *HOLD, "--passthrough-proxy-protocol", "off", consul.address)
    consul.set([node.entry()])
    with Handed(("http", listening()), ("passthrough", listening())) as handed:
        address = handed.sockets[1].getsockname()
        first = redirector(*words, listeners=2, **handed.options)
        assert first.passthrough_port == address[1]
        with connect(first) as client:
            node.serve(client)
        assert first.stop() == 0
        # The socket's backlog keeps this client for the next process.
        client = connect(first)
        redirector(*words, listeners=2, **handed.options)
        node.serve(client)

"""The passthrough port dials the active node in every discovery mode, and only a permitted one."""

import socket

import pytest

from harness.consul import entry
from harness.handing import Handed, listening
from harness.hosts import NAME
from harness.http import Connection
from harness.metrics import wait_for_passthrough_closes
from harness.ports import Port
from harness.status import Page
from harness.tcp import exchange, is_dropped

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
        run.wait_for_line(f"to={active.origin}")
        with Connection(run.passthrough_port, tls=certificates.client_context()) as client:
            assert client.request("GET", "/v1/sys/health")["X-Node"] == active.headers["X-Node"]


@pytest.mark.parametrize("allowed", [(), ("*.vault.test",)])
def test_a_node_name_is_resolved(passthrough, consul, tcp_node, connect, hosts, allowed):
    node = tcp_node("127.0.0.2")
    hosts.say(node.host, a=node.host)
    consul.set([entry(f"a.{NAME}", "127.0.0.3", node.port)])
    words = [word for each in allowed for word in ("--allow-target", each)]
    run = passthrough(*HOLD, *words, consul.address, prefix=hosts.prefix)
    exchange(connect(run), node.accept())


def test_each_address_of_a_name_is_tried(passthrough, consul, connect, hosts, stack):
    port = Port("127.0.0.2", "127.0.0.3")
    stack.callback(port.close)
    hosts.say("127.0.0.2", "127.0.0.3")
    consul.set([entry(NAME, "127.0.0.2", port.number)])
    run = passthrough(*HOLD, consul.address, prefix=hosts.prefix)
    for host in ("127.0.0.2", "127.0.0.3"):
        with socket.create_server((host, port.number)) as listener:
            listener.settimeout(30)
            exchange(connect(run), stack.enter_context(listener.accept()[0]))


# A label has at most 63 bytes, so the lookup fails without querying any name server.
UNRESOLVABLE = 64 * "a"


def test_without_dns_the_registered_address_is_dialed(passthrough, consul, tcp_node, connect):
    node = tcp_node("127.0.0.2")
    consul.set([node.entry(name=UNRESOLVABLE)])
    exchange(connect(passthrough(*HOLD, consul.address)), node.accept())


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
    exchange(client, inside.accept())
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


def test_socket_activation(redirector, consul, node, connect):
    consul.set([node.entry()])
    with Handed(("http", listening()), ("passthrough", listening())) as handed:
        address = handed.sockets[1].getsockname()
        first = redirector("-I", *HOLD, consul.address, listeners=2, **handed.options)
        assert first.passthrough_port == address[1]
        exchange(connect(first), node.accept())
        assert first.stop() == 0
        # The socket's backlog keeps this client for the next process.
        client = connect(first)
        redirector("-I", *HOLD, consul.address, listeners=2, **handed.options)
        exchange(client, node.accept())

"""Connections wait for an active node, and those to a former one are closed."""

import contextlib
import socket
import time

import pytest

from harness.consul import entry
from harness.http import Connection, ConnectionEnded
from harness.log import event
from harness.metrics import scrape, wait_for_count, wait_for_passthrough_closes
from harness.polling import wait_until
from harness.tcp import (
    HELLO, REQUEST, RESPONSE, exchange, is_dropped, is_silent, read_to_end, receive, reset,
    stays_open)

HOLD = ("--hold", 60)


def wait_for_held(run, count):
    return wait_for_count(run, "passthrough_connections_active", count, state="held")


def test_a_held_connection_goes_to_the_next_active_node(relaying, consul, node, connect):
    run = relaying(None, *HOLD)
    client = connect(run)
    wait_for_held(run, 1)
    consul.set([node.entry()])
    node.serve(client)
    assert wait_for_held(run, 0)("passthrough_holds_total") == 1


def test_a_client_that_resets_frees_its_hold(relaying, connect):
    run = relaying(None, *HOLD, "--hold-max", 1)
    client = connect(run)
    wait_for_held(run, 1)
    reset(client)
    wait_for_passthrough_closes(run, client_reset=1)
    connect(run)
    wait_for_count(run, "passthrough_holds_total", 2)


def test_a_client_that_gives_up_frees_its_hold_and_is_not_relayed(relaying, consul, node, connect):
    run = relaying(None, *HOLD, "--hold-max", 1)
    impatient = connect(run, data=b"PUT /v1/abandoned")
    wait_for_held(run, 1)
    impatient.close()
    wait_for_passthrough_closes(run, abandoned_hold=1)
    client = connect(run)
    wait_for_count(run, "passthrough_holds_total", 2)
    consul.set([node.entry()])
    node.serve(client)
    assert node.is_untouched()


def test_held_connections_with_the_same_request_are_no_loop(relaying, consul, node, connect):
    run = relaying(None, *HOLD, "--max-connections", 32, "--handshake-timeout", "200ms")
    for _ in range(12):
        connect(run, data=HELLO)
    wait_for_held(run, 12)
    consul.set([node.entry()])
    for _ in range(12):
        assert receive(node.accept(), len(HELLO)) == HELLO


def test_hold_max_is_shared_with_redirects(relaying, consul, node, connect):
    run = relaying(None, *HOLD, "--hold-max", 2)
    with Connection(run.port) as redirected, Connection(run.port) as surplus:
        redirected.send(b"GET /v1/x HTTP/1.1\r\nHost: x\r\n\r\n")
        wait_for_count(run, "http_requests_held", 1)
        client = connect(run)
        wait_for_held(run, 1)
        assert is_dropped(connect(run))
        wait_for_passthrough_closes(run, hold_limit=1)
        assert surplus.request("GET", "/v1/x").status == 503
        consul.set([node.entry()])
        assert redirected.response().status == 307
    node.serve(client)


@pytest.mark.parametrize("recovery", ["restart", "successor"])
def test_a_refused_dial_is_held(relaying, consul, tcp_node, connect, recovery):
    node = tcp_node(listens=False)
    run = relaying(node, *HOLD)
    client = connect(run)
    assert node.address in run.wait_for_event("passthrough_connect_failed")
    if recovery == "restart":
        node.listen()
    else:
        node = tcp_node()
        consul.set([node.entry()])
    node.serve(client)
    metrics = scrape(run)
    assert metrics("passthrough_holds_total") == 1
    assert metrics("passthrough_connect_failures_total") >= 1


@pytest.fixture
def dead_node(tcp_node, black_hole):
    node = tcp_node(listens=False)
    black_hole(node.host, node.port)
    return node


def test_a_dial_times_out(relaying, dead_node, connect):
    run = relaying(dead_node)
    assert is_dropped(connect(run))
    wait_for_passthrough_closes(run, connect_failed=1)


def test_a_pending_dial_moves_to_the_successor(relaying, consul, dead_node, node, connect):
    run = relaying(dead_node, *HOLD)
    client = connect(run)
    wait_for_count(run, "passthrough_connections_active", 1, state="connecting")
    consul.set([node.entry()])
    node.serve(client)


def test_an_unused_connection_goes_to_the_successor(relaying, consul, tcp_node, connect):
    old, new = tcp_node(), tcp_node()
    run = relaying(old, *HOLD)
    client = connect(run, data=b"")
    wait_for_count(run, "passthrough_connections_active", 1)
    consul.set([old.entry("standby"), new.entry()])
    run.wait_for_line(event("active_node_changed", f"to=http://{new.address}"))
    new.serve(connect(run))
    client.sendall(REQUEST)
    new.serve(client)
    assert old.is_untouched()


@pytest.mark.parametrize("has_successor", [True, False])
def test_an_idle_connection_to_the_old_node_is_closed(
    relaying, consul, tcp_node, node, served, has_successor
):
    run, new = relaying(node), tcp_node()
    client, server = served(run)
    consul.set([node.entry("standby"), new.entry("active" if has_successor else "standby")])
    assert (read_to_end(client), read_to_end(server)) == (b"", b"")
    wait_for_passthrough_closes(run, node_changed=1)
    assert new.is_untouched()


def test_a_busy_connection_to_the_old_node_is_closed(relaying, consul, tcp_node, node, served):
    run = relaying(node, "--workers", 1)
    (client, server), (idle, _) = served(run), served(run)
    consul.set([node.entry("standby"), tcp_node().entry()])
    late_requests = 0
    with contextlib.suppress(ConnectionError):
        while not late_requests:
            # The idle connection's end shows that the relay knows of the change.
            is_late = not is_silent(idle)
            client.sendall(REQUEST)
            if not receive(server, len(REQUEST)):
                break
            late_requests += is_late
            server.sendall(RESPONSE)
            receive(client, len(RESPONSE))
            time.sleep(0.005)
    assert late_requests == 0
    wait_for_passthrough_closes(run, node_changed=2)


def flapping(node) -> dict:
    """Its registration while Consul has lost sight of its host."""
    return entry(
        f"vault-{node.port}", node.host, node.port, checks=(("serfHealth", "critical"),))


def test_a_flap_of_serf_health_closes_nothing(relaying, consul, node, served):
    run = relaying(node)
    client, server = served(run)
    consul.set([flapping(node)])
    run.wait_for_line(event("active_node_changed", "to=none"))
    assert stays_open(client)
    consul.set([node.entry()])
    consul.wait_until_heard()
    exchange(client, server)


@pytest.fixture
def in_flight(relaying, consul, tcp_node, node, connect, served):
    """A run whose node is now a standby, and both ends of a request that it still has."""
    run = relaying(node, "--workers", 1)
    client, server = connect(run), node.accept_request()
    idle, _ = served(run)
    consul.set([node.entry("standby"), tcp_node().entry()])
    assert read_to_end(idle) == b""
    return run, client, server


def test_a_standby_may_still_respond(in_flight):
    run, client, server = in_flight
    server.sendall(RESPONSE)
    assert read_to_end(client) == RESPONSE
    wait_for_passthrough_closes(run, node_changed=2)


def test_a_sealed_node_may_respond_after_its_ticket(relaying, consul, tcp_node, node, connect):
    run = relaying(node)
    client = connect(run, data=HELLO)
    server = node.accept_tls_request(client)
    sealed = entry("sealed", node.host, node.port, checks=(("vault-sealed-check", "critical"),))
    consul.set([sealed, tcp_node().entry()])
    consul.wait_until_heard()
    assert stays_open(client)
    server.sendall(RESPONSE)
    assert read_to_end(client) == RESPONSE
    wait_for_passthrough_closes(run, node_changed=1)


def test_what_the_old_node_has_sent_reaches_a_slow_reader(relaying, consul, tcp_node, node, stack):
    run = relaying(node)
    client = stack.enter_context(socket.socket())
    client.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 2048)
    client.settimeout(30)
    client.connect(("127.0.0.1", run.passthrough_port))
    client.sendall(REQUEST)
    node.accept_request().sendall(bytes(20_000))
    wait_for_count(run, "passthrough_bytes_total", 20_000, direction="to_client")
    new = tcp_node()
    consul.set([node.entry("standby"), new.entry()])
    consul.wait_until_heard()
    assert read_to_end(client) == bytes(20_000)
    client.close()
    wait_for_passthrough_closes(run, node_changed=1)


def test_a_node_that_dies_mid_request_is_not_replaced(relaying, consul, tcp_node, connect):
    old, new = tcp_node(), tcp_node()
    run = relaying(old, *HOLD)
    client = connect(run)
    reset(old.accept_request())
    assert is_dropped(client)
    consul.set([new.entry()])
    consul.wait_until_heard()
    assert new.is_untouched()
    wait_for_passthrough_closes(run, node_reset=1)


def test_a_busy_connection_to_a_sealed_node_is_closed(passthrough, fake_node):
    node = fake_node(tls=False)
    run = passthrough(*HOLD, "--vault-addr", node.origin, "--probe-timeout", 60)
    with Connection(run.passthrough_port) as client:
        assert client.request("GET", "/v1/sys/health").status == 200
        node.status = 503
        with pytest.raises((ConnectionEnded, ConnectionError)):
            wait_until("a close", lambda: not client.request("GET", "/v1/x"), 30, interval=0)
    wait_for_passthrough_closes(run, node_changed=1)

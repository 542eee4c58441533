"""Connections wait for an active node, and those to a former one are closed."""

import select
import socket

import pytest

from harness.http import Connection, ConnectionEnded
from harness.metrics import scrape, wait_for_count, wait_for_passthrough_closes
from harness.polling import wait_until
from harness.tcp import exchange, is_dropped, is_silent, read_to_end, receive, reset, transfer

HOLD = ("--hold", 60)


def wait_for_held(run, count):
    return wait_for_count(run, "passthrough_connections_active", count, state="held")


def test_a_held_connection_goes_to_the_next_active_node(relaying, consul, node, connect):
    run = relaying(None, *HOLD)
    client = connect(run)
    client.sendall(b"request")
    client.shutdown(socket.SHUT_WR)
    wait_for_held(run, 1)
    consul.set([node.entry()])
    server = node.accept()
    assert read_to_end(server) == b"request"
    transfer(server, client, b"response")
    assert wait_for_held(run, 0)("passthrough_holds_total") == 1


@pytest.mark.parametrize("hold, holds", [(0, 0), ("200ms", 1)])
def test_it_is_closed_after_the_hold(relaying, connect, hold, holds):
    run = relaying(None, "--hold", hold)
    assert is_dropped(connect(run))
    assert wait_for_passthrough_closes(run, no_active_node=1)("passthrough_holds_total") == holds


@pytest.mark.parametrize("data, leave, reason", [
    (b"", socket.socket.close, "no_data"), (b"request", reset, "client_reset")])
def test_a_client_that_leaves_frees_its_hold(relaying, connect, data, leave, reason):
    run = relaying(None, *HOLD, "--hold-max", 1)
    client = connect(run)
    client.sendall(data)
    wait_for_held(run, 1)
    leave(client)
    wait_for_passthrough_closes(run, **{reason: 1})
    connect(run)
    wait_for_count(run, "passthrough_holds_total", 2)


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
    exchange(client, node.accept())


@pytest.mark.parametrize("recovery", ["restart", "successor"])
def test_a_refused_dial_is_held(relaying, consul, tcp_node, connect, recovery):
    node = tcp_node(listens=False)
    run = relaying(node, *HOLD)
    client = connect(run)
    client.sendall(b"early")
    assert node.address in run.wait_for_event("passthrough_connect_failed")
    if recovery == "restart":
        node.listen()
    else:
        node = tcp_node()
        consul.set([node.entry()])
    server = node.accept()
    assert receive(server, 5) == b"early"
    exchange(client, server)
    metrics = scrape(run)
    assert metrics("passthrough_holds_total") == 1
    assert metrics("passthrough_connect_failures_total") >= 1


def test_a_dial_that_keeps_failing_ends_with_the_hold(relaying, tcp_node, connect):
    run = relaying(tcp_node(listens=False), "--hold", "300ms")
    assert is_dropped(connect(run))
    wait_for_passthrough_closes(run, connect_failed=1)


@pytest.fixture
def black_hole(tcp_node, stack):
    """A node whose backlog is full, so that its kernel drops each SYN."""
    node = tcp_node(listens=False)
    node.listen(backlog=0)
    stack.enter_context(socket.create_connection((node.host, node.port)))
    return node


def test_a_dial_times_out(relaying, black_hole, connect):
    run = relaying(black_hole)
    assert is_dropped(connect(run))
    wait_for_passthrough_closes(run, connect_failed=1)


def test_a_pending_dial_moves_to_the_successor(relaying, consul, black_hole, node, connect):
    run = relaying(black_hole, *HOLD)
    client = connect(run)
    wait_for_count(run, "passthrough_connections_active", 1, state="connecting")
    consul.set([node.entry()])
    exchange(client, node.accept())


def test_an_unused_connection_moves_to_the_successor(relaying, consul, tcp_node, connect):
    old, new = tcp_node(), tcp_node()
    run = relaying(old, *HOLD)
    client, server = connect(run), old.accept()
    consul.set([old.entry("standby")])
    assert is_dropped(server)
    wait_for_held(run, 1)
    consul.set([old.entry("standby"), new.entry()])
    exchange(client, new.accept())


@pytest.mark.slow  # Queries to Consul are rate-limited.
def test_a_direct_change_leaves_no_gap_without_a_node(relaying, consul, tcp_node, connect):
    nodes = tcp_node(), tcp_node()
    run = relaying(nodes[0], *HOLD)
    client, server = connect(run), nodes[0].accept()
    for node in 15 * nodes[::-1]:
        consul.set([node.entry()])
        server = node.accept()
    exchange(client, server)
    assert scrape(run)("passthrough_holds_total") == 0


@pytest.mark.parametrize("has_successor", [True, False])
def test_a_quiet_connection_to_the_old_node_is_closed(
    relaying, consul, tcp_node, connect, has_successor
):
    old, new = tcp_node(), tcp_node()
    run = relaying(old)
    client, server = connect(run), old.accept()
    exchange(client, server)
    consul.set([old.entry("standby"), new.entry("active" if has_successor else "standby")])
    assert (read_to_end(client), read_to_end(server)) == (b"", b"")
    wait_for_passthrough_closes(run, node_changed=1)
    assert new.is_untouched()


@pytest.fixture
def in_flight(relaying, consul, tcp_node, node, connect):
    """A run whose node has changed, and both ends of a request that the old node still has."""
    run = relaying(node, "--workers", 1)
    client, server = connect(run), node.accept()
    transfer(client, server, b"request")
    quiet = connect(run)
    exchange(quiet, node.accept())
    consul.set([tcp_node().entry()])
    assert read_to_end(quiet) == b""
    return run, client, server


def test_a_request_in_flight_gets_its_response(in_flight):
    run, client, server = in_flight
    assert is_silent(client)
    server.sendall(b"response")
    assert read_to_end(client) == b"response"
    wait_for_passthrough_closes(run, node_changed=2)


def test_a_node_that_is_active_again_keeps_its_connections(in_flight, consul, node, connect):
    run, client, server = in_flight
    seen = len(run.lines)
    consul.set([node.entry()])
    run.wait_for_line(f"to=http://{node.address}", after=seen)
    exchange(connect(run), node.accept())
    transfer(server, client, b"response")
    # Longer than the quiet time, in which a retired connection would be closed.
    assert not select.select([client], [], [], 0.5)[0]
    exchange(client, server)


@pytest.mark.slow
def test_a_request_without_a_response_is_reset(in_flight):
    run, client, server = in_flight
    for end in (client, server):
        with pytest.raises(ConnectionResetError):
            end.recv(1)
    wait_for_passthrough_closes(run, node_changed=2)


@pytest.mark.slow
def test_a_connection_that_is_never_quiet_is_reset(in_flight):
    run, client, server = in_flight
    with pytest.raises(ConnectionError):
        wait_until("a reset", lambda: client.sendall(b".") or not server.recv(1), 30)
    wait_for_passthrough_closes(run, node_changed=2)


def test_a_node_that_dies_mid_request_is_not_replaced(relaying, consul, tcp_node, connect):
    old, new = tcp_node(), tcp_node()
    run = relaying(old, *HOLD)
    client, server = connect(run), old.accept()
    transfer(client, server, b"request")
    reset(server)
    consul.set([new.entry()])
    consul.wait_until_heard()
    assert is_dropped(client) and new.is_untouched()
    wait_for_passthrough_closes(run, node_reset=1)


def test_a_reset_before_the_first_byte_is_a_failed_dial(relaying, node, connect):
    run = relaying(node, *HOLD)
    client, server = connect(run), node.accept()
    wait_for_count(run, "passthrough_connections_active", 1, state="relaying")
    reset(server)
    exchange(client, node.accept())


def test_a_busy_connection_to_a_sealed_node_is_closed(passthrough, fake_node):
    node = fake_node(tls=False)
    run = passthrough(*HOLD, "--vault-addr", node.origin, "--probe-timeout", 60)
    with Connection(run.passthrough_port) as client:
        assert client.request("GET", "/v1/sys/health").status == 200
        node.status = 503
        with pytest.raises((ConnectionEnded, ConnectionError)):
            # Less than the ten seconds after which any retired connection is reset.
            wait_until("a close", lambda: not client.request("GET", "/v1/x"), 8, interval=0)
    wait_for_passthrough_closes(run, node_changed=1)

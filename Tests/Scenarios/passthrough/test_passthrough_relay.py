"""Bytes, half-closes and resets pass in both directions, within bounded buffers."""

import concurrent.futures
import os
import select
import socket

import pytest

from harness.metrics import scrape, wait_for_count, wait_for_passthrough_closes
from harness.polling import wait_until
from harness.tcp import REQUEST, exchange, is_dropped, read_to_end, reset, transfer

both_directions = pytest.mark.parametrize("side", ["client", "node"])


@pytest.fixture
def ends(connect, node):
    """The two ends of a new connection, that of `first` first. The client has spoken last."""

    def start(run, first="client"):
        pair = connect(run), node.accept_request()
        return pair if first == "client" else pair[::-1]

    return start


def send_all(connection, data):
    connection.sendall(data)
    connection.shutdown(socket.SHUT_WR)


def test_large_streams_cross_unchanged(relaying, node, ends):
    run = relaying(node)
    client, server = ends(run)
    up, down = os.urandom(8 << 20), os.urandom(9 << 20)
    with concurrent.futures.ThreadPoolExecutor(4) as pool:
        pool.submit(send_all, client, up)
        pool.submit(send_all, server, down)
        assert list(pool.map(read_to_end, (server, client))) == [up, down]
    metrics = wait_for_passthrough_closes(run, completed=1)
    assert metrics.nonzero("passthrough_bytes_total", "direction") == {
        "to_node": len(REQUEST + up), "to_client": len(down)}


@both_directions
def test_a_half_close_is_passed_on(relaying, node, ends, side):
    run = relaying(node)
    first, second = ends(run, side)
    send_all(first, b"question")
    assert read_to_end(second) == b"question"
    transfer(second, first, b"still open")
    second.close()
    assert read_to_end(first) == b""
    wait_for_passthrough_closes(run, completed=1)


@both_directions
def test_a_reset_is_passed_on(relaying, node, ends, side):
    run = relaying(node)
    first, second = ends(run, side)
    exchange(first, second)
    reset(first)
    with pytest.raises(ConnectionResetError):
        second.recv(1)
    wait_for_passthrough_closes(run, **{f"{side}_reset": 1})


@both_directions
def test_a_stalled_reader_stops_its_sender_and_no_one_else(relaying, node, ends, side):
    run = relaying(node, "--workers", 1)
    sender, reader = ends(run, side)
    sender.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 1 << 16)
    reader.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1 << 16)
    # How far the kernel grows the relay's receive buffer depends on scheduling.
    with open("/proc/sys/net/ipv4/tcp_rmem") as sizes:
        limit = int(sizes.read().split()[2]) + (2 << 20)
    data, sent = memoryview(os.urandom(limit + (1 << 14))), 0
    while select.select([], [sender], [], 0.2)[1]:
        sent += sender.send(data[sent:sent + (1 << 14)])
        assert sent < limit, "the relay keeps no more than one receive buffer"
    exchange(*ends(run))
    sender.shutdown(socket.SHUT_WR)
    assert read_to_end(reader) == data[:sent]


def test_a_silent_client_gets_the_handshake_timeout(relaying, node, connect):
    run = relaying(node, "--handshake-timeout", "200ms")
    assert is_dropped(connect(run, data=b"")) and node.is_untouched()
    wait_for_passthrough_closes(run, handshake_timeout=1)


def test_an_idle_connection_is_closed(relaying, node, ends):
    run = relaying(node, "--passthrough-idle-timeout", "300ms")
    client, server = ends(run)
    assert (read_to_end(client), read_to_end(server)) == (b"", b"")
    wait_for_passthrough_closes(run, idle_timeout=1)


@both_directions
def test_traffic_in_one_direction_is_not_idle(relaying, node, ends, side):
    run = relaying(node, "--passthrough-idle-timeout", "1s")
    sender, receiver = ends(run, side)
    exchange(sender, receiver)
    idle, _ = ends(run)
    # The younger connection serves as the clock.
    while not select.select([idle], [], [], 0.02)[0]:
        transfer(sender, receiver, b".")
    exchange(sender, receiver)
    wait_for_passthrough_closes(run, idle_timeout=1)


def test_a_client_that_ignores_the_end_is_closed(relaying, node, ends):
    run = relaying(node, "--linger-timeout", "200ms")
    client, server = ends(run)
    exchange(client, server)
    server.close()
    assert read_to_end(client) == b""
    wait_for_passthrough_closes(run, idle_timeout=1)


def test_a_complete_response_survives_the_linger_timeout(relaying, node, stack):
    run = relaying(node, "--linger-timeout", "200ms")
    client = stack.enter_context(socket.socket())
    # Most of the response then waits in the relay's send buffer.
    client.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 2048)
    client.settimeout(30)
    client.connect(("127.0.0.1", run.passthrough_port))
    client.sendall(REQUEST)
    with node.accept_request() as server:
        server.sendall(bytes(20_000))
    wait_for_passthrough_closes(run, idle_timeout=1)
    assert read_to_end(client) == bytes(20_000)


def test_http_timeouts_do_not_apply(relaying, node, ends):
    run = relaying(node, "--keep-alive-timeout", "200ms", "--head-timeout", "200ms")
    client, server = ends(run)
    with socket.create_connection(("127.0.0.1", run.port), 30) as redirected:
        assert is_dropped(redirected)
    exchange(client, server)


def test_closed_connections_leave_no_descriptor(relaying, node, ends):
    run = relaying(node)
    run.wait_for_start()
    before = run.descriptors()
    for end in 10 * [reset, socket.socket.close]:
        client, server = ends(run)
        exchange(client, server)
        end(client)
        assert is_dropped(server)
        server.close()
    wait_for_count(run, "passthrough_connections_active", 0)
    assert scrape(run)("passthrough_connections_total") == 20
    wait_until("the descriptors to be closed", lambda: run.descriptors() <= before)


def test_an_upload_that_a_timeout_cuts_short_is_reset(relaying, node, ends):
    client, server = ends(relaying(node, "--linger-timeout", "200ms"))
    transfer(client, server, b"part of an upload")
    server.shutdown(socket.SHUT_WR)
    with pytest.raises(ConnectionResetError):
        server.recv(1)

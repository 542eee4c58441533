"""A drain and a stop close passthrough connections between requests."""

import select
import signal
import socket

import pytest

from harness.metrics import wait_for_count, wait_for_passthrough_closes
from harness.tcp import exchange, is_dropped, is_silent, read_to_end, transfer

DRAIN, UNDRAIN = signal.SIGRTMIN + 1, signal.SIGRTMIN + 2


@pytest.fixture
def signalled(relaying, node, connect):
    """A run that has acted on a signal, and both ends of a request that is still in flight."""

    def start(number, *arguments):
        run = relaying(node, "--workers", 1, *arguments)
        client, server = connect(run), node.accept()
        transfer(client, server, b"request")
        quiet = connect(run)
        exchange(quiet, node.accept())
        run.signal(number)
        assert read_to_end(quiet) == b""
        return run, client, server

    return start


def stays_open(client) -> bool:
    """For longer than the quiet time, after which a retired connection is closed."""
    return not select.select([client], [], [], 0.5)[0]


def test_a_drain_retires_old_connections_and_keeps_new_ones(signalled, node, connect):
    run, client, server = signalled(DRAIN)
    late, late_server = connect(run), node.accept()
    exchange(late, late_server)
    server.sendall(b"response")
    assert read_to_end(client) == b"response"
    wait_for_passthrough_closes(run, shutdown=2)
    assert stays_open(late)
    exchange(late, late_server)
    assert run.stop() == 0
    assert read_to_end(late) == b""


def test_ending_a_drain_keeps_the_remaining_connections(signalled):
    run, client, server = signalled(DRAIN)
    run.signal(UNDRAIN)
    run.wait_for_event("drain_ended")
    transfer(server, client, b"response")
    assert stays_open(client)
    exchange(client, server)


def test_clients_are_served_during_the_drain_delay(signalled, node, connect):
    run, _, _ = signalled(signal.SIGTERM, "--drain-delay", 600)
    exchange(connect(run), node.accept())
    run.signal(signal.SIGTERM)
    assert run.wait() == 143


def test_a_stop_waits_for_the_response(signalled):
    run, client, server = signalled(signal.SIGTERM)
    with pytest.raises(ConnectionRefusedError):
        socket.create_connection(("127.0.0.1", run.passthrough_port))
    assert is_silent(client)
    server.sendall(b"response")
    assert read_to_end(client) == b"response"
    assert run.wait() == 0


def test_the_shutdown_timeout_resets_a_request(signalled):
    run, client, _ = signalled(signal.SIGTERM, "--shutdown-timeout", 1)
    with pytest.raises(ConnectionResetError):
        client.recv(1)
    assert run.wait() == 1
    run.wait_for_event("requests_dropped")


@pytest.mark.slow
def test_a_request_that_a_stop_resets_is_a_dropped_request(signalled):
    run, client, _ = signalled(signal.SIGTERM, "--shutdown-timeout", 600)
    with pytest.raises(ConnectionResetError):
        client.recv(1)
    assert run.wait() == 1


def test_an_unused_connection_does_not_fail_a_stop(relaying, node, connect):
    run = relaying(node)
    client, _ = connect(run), node.accept()
    assert run.stop() == 0
    assert read_to_end(client) == b""


def test_a_held_connection_is_served_during_a_stop(relaying, consul, node, connect):
    run = relaying(None, "--hold", 60)
    client = connect(run)
    client.sendall(b"request")
    wait_for_count(run, "passthrough_connections_active", 1, state="held")
    run.signal(signal.SIGTERM)
    run.wait_for_event("stopping")
    consul.set([node.entry()])
    server = node.accept()
    assert server.recv(7) == b"request"
    transfer(server, client, b"response")
    assert run.wait() == 0


def test_a_hold_does_not_outlast_the_shutdown_timeout(relaying, connect):
    run = relaying(None, "--hold", 3600, "--shutdown-timeout", "300ms")
    client = connect(run)
    client.sendall(b"request")
    wait_for_count(run, "passthrough_connections_active", 1, state="held")
    assert run.stop() == 1
    assert is_dropped(client)

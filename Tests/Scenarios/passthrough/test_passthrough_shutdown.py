"""A drain closes no relay, and a stop closes each between two requests."""

import signal
import socket
import time

import pytest

from harness.http import Connection
from harness.log import event
from harness.metrics import wait_for_count
from harness.polling import wait_until
from harness.tcp import (
    REQUEST, RESPONSE, exchange, is_dropped, is_silent, read_to_end, receive, stays_open, transfer)

DRAIN = signal.SIGRTMIN + 1
# The first byte of a TLS handshake record.
HELLO = b"\x16".ljust(500)


@pytest.fixture
def run(relaying, node):
    return relaying(node, "--workers", 1, "--access-log", "on", "--shutdown-timeout", 600)


def begin_stop(run):
    """Returns when the relay has acted on SIGTERM."""

    def is_refused() -> bool:
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", run.passthrough_port)) != 0

    run.signal(signal.SIGTERM)
    wait_until("the port to close", is_refused)


def pause():
    """Long enough that the client's next write is no part of the last exchange."""
    time.sleep(0.02)


@pytest.mark.parametrize("number", [DRAIN, signal.SIGTERM])
def test_a_drain_closes_nothing(relaying, node, served, number):
    run = relaying(node, "--drain-delay", 600)
    client, server = served(run)
    run.signal(number)
    wait_for_count(run, "draining", 1)
    served(run)
    assert stays_open(client)
    exchange(client, server)


def test_a_drain_applies_before_its_response(run):
    port = run.admin_port
    for _ in range(200):
        for path, code in ("/drain", 503), ("/undrain", 200):
            with Connection(port) as operator, Connection(port) as probe:
                assert operator.request("POST", path).status == 200
                assert probe.request("GET", "/readyz").status == code


def test_sigrtmin_3_leaves_a_drain_alone(run):
    run.signal(DRAIN)
    run.wait_for_event("drain_started")
    run.signal(signal.SIGRTMIN + 3)
    with open(f"/proc/{run.pid}/status") as status:
        wait_until("the signal to be read", lambda: (
            status.seek(0) or f"ShdPnd:\t{0:016}" in status.read()))
    run.signal(signal.SIGUSR1)
    run.wait_for_event("logging_enabled")
    with Connection(run.admin_port) as admin:
        assert admin.request("GET", "/readyz").status == 503


def test_a_stop_closes_an_idle_connection(run, served):
    client, server = served(run)
    assert run.stop() == 0
    assert (read_to_end(client), read_to_end(server)) == (b"", b"")
    run.wait_for_line(event("passthrough", "reason=shutdown "))


def test_a_stop_waits_for_the_response(run, node, connect):
    client, server = connect(run), node.accept_request()
    begin_stop(run)
    assert stays_open(client)
    server.sendall(RESPONSE)
    assert read_to_end(client) == RESPONSE
    assert run.wait() == 0


@pytest.mark.parametrize("parts", [4, pytest.param(40, marks=pytest.mark.slow)])
def test_a_stop_waits_for_a_response_that_pauses(run, served, parts):
    client, server = served(run)
    run.signal(signal.SIGTERM)
    for _ in range(parts):
        transfer(server, client, RESPONSE)
        time.sleep(0.3)
    transfer(server, client, RESPONSE)
    assert run.wait() == 0


def test_a_stop_does_not_forward_the_next_request(run, node, connect):
    client, server = connect(run), node.accept_request()
    begin_stop(run)
    transfer(server, client, RESPONSE)
    pause()
    client.sendall(REQUEST)
    assert is_dropped(client) and read_to_end(server) == b""
    assert run.wait() == 0
    run.wait_for_line(event("passthrough", "reason=request_refused"))


def test_a_handshake_and_control_frames_are_no_next_request(run, node, connect):
    client, server = connect(run, data=HELLO), node.accept()
    assert receive(server, len(HELLO)) == HELLO
    begin_stop(run)
    finished, window_update = bytes(100), bytes(35)
    for data in (finished, REQUEST, window_update, window_update):
        transfer(server, client, RESPONSE)
        pause()
        transfer(client, server, data)
    transfer(server, client, RESPONSE)
    pause()
    client.sendall(REQUEST)
    assert read_to_end(server) == b""
    assert run.wait() == 0


def test_a_stop_serves_the_backlog(relaying, node, connect):
    run = relaying(node, "--max-connections", 2, "--shutdown-timeout", 600)
    first, server = connect(run), node.accept_request()
    queued = [connect(run) for _ in range(3)]
    run.signal(signal.SIGTERM)
    run.wait_for_event("stopping")
    transfer(server, first, RESPONSE)
    first.close()
    for client in queued:
        node.serve(client)
        client.close()
    assert run.wait() == 0


def test_the_shutdown_timeout_resets_a_request(relaying, node, connect):
    run = relaying(node, "--shutdown-timeout", "300ms")
    client, _ = connect(run), node.accept_request()
    assert run.stop() == 1
    with pytest.raises(ConnectionResetError):
        client.recv(1)
    run.wait_for_event("requests_dropped")


@pytest.mark.parametrize("timeout", ["100ms", 600])
def test_an_unused_connection_does_not_fail_a_stop(relaying, node, connect, timeout):
    run = relaying(node, "--shutdown-timeout", timeout)
    client = connect(run, data=b"")
    assert run.stop() == 0
    assert read_to_end(client) == b"" and node.is_untouched()


def test_a_held_connection_is_served_during_a_stop(relaying, consul, node, connect):
    run = relaying(None, "--hold", 60)
    client = connect(run)
    wait_for_count(run, "passthrough_connections_active", 1, state="held")
    begin_stop(run)
    assert is_silent(client)
    consul.set([node.entry()])
    node.serve(client)
    assert run.wait() == 0


def test_a_hold_does_not_outlast_the_shutdown_timeout(relaying, connect):
    run = relaying(None, "--hold", 3600, "--shutdown-timeout", "300ms")
    client = connect(run)
    wait_for_count(run, "passthrough_connections_active", 1, state="held")
    assert run.stop() == 1
    assert is_dropped(client)

"""A drain closes no relay, and a stop keeps serving until its relays are quiet."""

import contextlib
import signal
import time

import pytest

from harness.http import Connection
from harness.log import event
from harness.metrics import wait_for_count
from harness.tcp import (
    HELLO, REQUEST, RESPONSE, exchange, is_dropped, is_silent, read_to_end, receive, stays_open,
    transfer)

DRAIN = signal.SIGRTMIN + 1


@pytest.fixture
def run(relaying, node):
    return relaying(node, "--workers", 1, "--access-log", "on", "--shutdown-timeout", 600)


def begin_stop(run):
    run.signal(signal.SIGTERM)
    run.wait_for_event("stopping")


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


def test_a_stop_without_relays_does_not_wait(run):
    assert run.stop() == 0


def test_a_stop_closes_a_quiet_connection(relaying, node, served):
    run = relaying(node, "--access-log", "on", "--shutdown-timeout", 2)
    client, server = served(run)
    assert run.stop() == 0
    assert (read_to_end(client), read_to_end(server)) == (b"", b"")
    run.wait_for_line(event("passthrough", "reason=shutdown "))
    run.wait_for_line(event("quiet_relays_closed", "connections=1"))


def test_a_stop_waits_for_a_first_response_after_a_ticket(run, node, connect):
    client = connect(run, data=HELLO)
    server = node.accept_tls_request(client)
    begin_stop(run)
    assert stays_open(client)
    transfer(server, client, RESPONSE)
    client.close()
    assert run.wait() == 0


def test_a_stop_waits_for_a_response_that_pauses(run, served):
    client, server = served(run)
    begin_stop(run)
    assert stays_open(client)
    transfer(server, client, RESPONSE)
    client.close()
    assert run.wait() == 0


def test_both_ports_serve_while_a_relay_remains(run, node, connect, served):
    client, server = connect(run), node.accept_request()
    begin_stop(run)
    assert stays_open(client)
    with Connection(run.port) as redirected:
        assert redirected.request("GET", "/v1/x").status == 307
    served(run)[0].close()
    transfer(server, client, RESPONSE)
    exchange(client, server)
    client.close()
    assert run.wait() == 0


def test_redirects_are_held_while_a_relay_remains(relaying, consul, node, connect):
    run = relaying(None, "--hold", 60, "--shutdown-timeout", 600)
    connect(run)
    wait_for_count(run, "passthrough_connections_active", 1, state="held")
    begin_stop(run)
    with Connection(run.port) as redirected:
        redirected.send(b"GET /v1/x HTTP/1.1\r\nHost: x\r\n\r\n")
        wait_for_count(run, "http_requests_held", 1)
        consul.set([node.entry()])
        assert redirected.response().status == 307


@pytest.mark.parametrize("size", [200, 20_000])
def test_a_polling_client_is_closed_between_two_requests(relaying, node, served, size):
    run = relaying(node, "--shutdown-timeout", 3)
    client, server = served(run)
    begin_stop(run)
    forwarded = responses = 0
    with contextlib.suppress(ConnectionError):
        while True:
            client.sendall(REQUEST)
            if not receive(server, len(REQUEST)):
                break
            forwarded += 1
            transfer(server, client, bytes(size))
            responses += 1
            time.sleep(0.1)
    assert forwarded == responses > 0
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
    client.close()
    assert run.wait() == 0


def test_a_hold_does_not_outlast_the_shutdown_timeout(relaying, connect):
    run = relaying(None, "--hold", 3600, "--shutdown-timeout", "300ms")
    client = connect(run)
    wait_for_count(run, "passthrough_connections_active", 1, state="held")
    assert run.stop() == 1
    assert is_dropped(client)

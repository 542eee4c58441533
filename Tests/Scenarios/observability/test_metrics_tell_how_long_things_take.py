"""Histograms have each handshake, hold and answer, and connections are counted by their state."""

import datetime

from harness.consul import entry
from harness.http import Connection
from harness.metrics import scrape, wait_for_count
from harness.polling import wait_until
from harness.preload import HANDSHAKES, Hold

MINUTE = datetime.timedelta(minutes=1)


def test_a_hold(watch, consul, clock):
    run = watch("--hold", "600", environment=clock.environment).run
    with Connection(run.port) as client:
        client.send(b"GET /v1/x HTTP/1.1\r\nHost: x\r\n\r\n")
        wait_for_count(run, "connections_active", 1, listener="public", state="held")
        clock.move(MINUTE, passed=MINUTE)
        consul.set([entry("vault-a")])
        assert client.response().status == 307
        metrics = wait_for_count(run, "connections_active", 1, listener="public", state="idle")
    assert metrics("http_hold_duration_seconds_count") == 1
    assert metrics("http_hold_duration_seconds_sum") >= 60
    assert metrics("discovery_request_duration_seconds_count", source="consul") >= 1


def test_a_handshake_and_its_answers(serving, certificates, clock):
    run = serving("--handshake-timeout", "600", environment=clock.environment)
    with Connection(run.port) as client:
        wait_for_count(run, "connections_active", 1, listener="public")
        clock.move(MINUTE, passed=MINUTE)
        client.socket = certificates.client_context().wrap_socket(
            client.socket, server_hostname="localhost")
        client.send(50 * b"GET /v1/x HTTP/1.1\r\nHost: x\r\n\r\n")
        assert {client.response().status for _ in range(50)} == {307}
        wait_for_count(run, "connections_active", 1, listener="public", state="idle")
    metrics = wait_for_count(run, "connections_active", 0, listener="public")
    assert metrics("tls_handshake_duration_seconds_count") == 1
    assert metrics("tls_handshake_duration_seconds_sum") >= 60
    assert 50 <= metrics("http_request_duration_seconds_count") <= metrics("http_requests_total")


def test_a_turn_in_which_the_worker_hangs(serving, tmp_path):
    hold = Hold(tmp_path, HANDSHAKES)
    run = serving(environment=hold.environment)
    hold.begin()
    with Connection(run.port) as client, Connection(run.admin_port) as operator:
        client.send(b"\x16\x03\x01")
        hold.wait()
        # This takes some seconds.
        wait_until("it to be noticed", lambda: operator.request("GET", "/livez").status == 503)
        hold.end()
        wait_until("the long turn", lambda: scrape(run)("event_loop_lag_seconds_sum") > 2)

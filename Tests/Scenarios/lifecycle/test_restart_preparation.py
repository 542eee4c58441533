"""Before a quick restart, responses close their connections. What happens meanwhile decides.

The test stands in for systemd: it holds the socket, and leaves the permit.
"""

import signal

import pytest

from harness.handing import Handed, listening
from harness.http import Connection
from harness.log import event
from harness.metrics import wait_for_count
from harness.polling import wait_until
from harness.vault import StandInVault

PREPARING = event("stopping", "preparing to restart")
RESTARTING = event("stopping", "restarting without a drain")


@pytest.fixture
def node(certificates):
    with StandInVault(certificates) as vault:
        yield vault


@pytest.fixture
def run(redirector, certificates, node, tmp_path):
    """A process that may restart without a drain. No test waits out its drain or its hold."""
    (tmp_path / "restart-permit-first").write_text("1 verified")
    with Handed(("https", listening())) as handed:
        run = redirector(
            "-c", certificates.chain, "-k", certificates.key, "--admin", "127.0.0.1:0",
            "--vault-addr", node.origin, "--vault-cacert", certificates.ca,
            "--probe-interval", "0.1", "--drain-delay", "1h", "--hold", "600",
            environment={"RUNTIME_DIRECTORY": str(tmp_path), "INVOCATION_ID": "first"},
            listeners=2, **handed.options)
        run.wait_for_event("active_node_changed")
        yield run


@pytest.fixture
def kept(run, dial):
    """A connection that was used just before the signal. The preparation has begun."""
    with dial(run) as connection:
        assert connection.request("GET", "/v1/a").status == 307
        run.signal(signal.SIGTERM)
        run.wait_for_line(PREPARING)
        yield connection


def admin(run, method, path):
    with Connection(run.admin_port) as connection:
        return connection.request(method, path).status


def expect_drain(run, reason):
    run.wait_for_line(event("stopping", "this restart is a plain stop and start", reason))
    assert admin(run, "GET", "/vault-redirector-health") == 503
    assert not any(map(RESTARTING, run.lines))


def test_kept_connection_is_closed_by_its_next_response(run, kept):
    assert admin(run, "GET", "/vault-redirector-health") == 200
    response = kept.request("POST", "/v1/a", b"{}")
    assert (response.status, response["Connection"]) == (307, "close")
    assert kept.read_to_end() == b""
    assert run.wait() == 0
    assert any(map(RESTARTING, run.lines))


def test_without_a_connection_nothing_is_prepared(run):
    assert run.stop() == 0
    assert any(map(RESTARTING, run.lines))
    assert not any(map(PREPARING, run.lines))


def test_failover_leads_to_a_drain_that_keeps_held_requests(run, kept, node):
    node.status = 429
    run.wait_for_line(event("active_node_changed", "to=none"))
    kept.send(b"GET /v1/a HTTP/1.1\r\nHost: localhost\r\n\r\n")
    wait_for_count(run, "http_requests_held", 1)
    expect_drain(run, "clients are waiting for a failover")
    node.status = 200
    assert kept.response().status == 307


def test_pause_leads_to_a_drain_and_is_not_forgotten(run, kept):
    assert admin(run, "POST", "/pause") == 200
    kept.send(b"GET /v1/a HTTP/1.1\r\nHost: localhost\r\n\r\n")
    wait_for_count(run, "http_requests_held", 1)
    expect_drain(run, "clients are waiting for a failover")
    assert kept.response().status == 307
    run.wait_for_event("pause_expired")


@pytest.mark.parametrize("by", ["signal", "request"])
def test_drain_is_finished(run, kept, dial, by):
    if by == "signal":
        run.signal(signal.SIGRTMIN + 1)
    else:
        assert admin(run, "POST", "/drain") == 200
    wait_until("a failed check", lambda: admin(run, "GET", "/vault-redirector-health") == 503)
    assert admin(run, "POST", "/undrain") == 409
    expect_drain(run, "a drain has already begun")
    with dial(run) as connection:
        assert connection.request("GET", "/v1/a").status == 307


def test_second_signal_exits_immediately(run, kept):
    assert run.stop() == 128 + signal.SIGTERM
    assert not any(map(RESTARTING, run.lines))

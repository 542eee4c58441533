"""What load balancers do as health checks, 50 times each: exact counts, only debug lines."""

import socket
import struct

import pytest

from harness.http import Connection
from harness.metrics import wait_for_count
from harness.proxy import LOCAL, UNSPEC, v2

TIMES = 50


def close_with_reset(connection):
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    connection.close()


def noise(run):
    """Stops the run, and returns its lines above debug since the node was known."""
    assert run.stop() == 0
    index = lambda words: next(at for at, line in enumerate(run.lines) if words in line)
    lines = run.lines[index("event=active_node_changed") + 1:index("event=stopping")]
    return [line for line in lines if "level=debug" not in line]


@pytest.fixture
def quiet(serving):
    """Starts a run. It must count TIMES connections without data, and log nothing for them."""
    runs = []

    def start(*arguments, tls):
        # A busy machine can keep the burst queued beyond the default, which is logged as overload.
        patience = ["--handshake-delay-target", "60"] if tls else []
        runs.append(serving(*arguments, *patience, tls=tls))
        return runs[-1]

    yield start
    [run] = runs
    wait_for_count(run, "connections_closed_total", TIMES, reason="no_data")
    metrics = wait_for_count(run, "connections_active", 1)
    assert metrics("connections_accepted_total", listener="public") == TIMES
    # The scrapes' connections end as `answered`.
    assert set(metrics.nonzero("connections_closed_total", "reason")) == {"no_data", "answered"}
    assert noise(run) == []


def test_connect_and_close(quiet, transport):
    run = quiet(tls=transport == "tls")
    for _ in range(TIMES):
        Connection(run.port).socket.close()


def test_connect_and_reset(quiet, transport):
    run = quiet(tls=transport == "tls")
    for _ in range(TIMES):
        close_with_reset(Connection(run.port).socket)


def test_handshake_and_close(quiet, certificates):
    run = quiet(tls=True)
    context = certificates.client_context()
    for _ in range(TIMES):
        Connection(run.port, tls=context).socket.close()
    wait_for_count(run, "tls_handshakes_total", TIMES, version="1.3")


def test_handshake_and_close_notify(quiet, certificates):
    run = quiet(tls=True)
    context = certificates.client_context()
    for _ in range(TIMES):
        with Connection(run.port, tls=context) as connection:
            connection.socket.unwrap().close()


def test_proxy_local_and_close(quiet, transport):
    run = quiet(
        "--proxy-protocol", "v2", "--proxy-protocol-from", "127.0.0.1", tls=transport == "tls")
    for _ in range(TIMES):
        with Connection(run.port) as connection:
            connection.send(v2(LOCAL, UNSPEC))
    wait_for_count(
        run, "proxy_protocol_headers_total", TIMES, version="2", command="local",
        result="accepted")

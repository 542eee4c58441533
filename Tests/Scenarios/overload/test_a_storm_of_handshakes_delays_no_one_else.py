"""While TLS handshakes wait for their turn, connected clients are served, and the wait is seen."""

import contextlib
import datetime
import select
import signal
import socket
import ssl
import struct

import pytest

from harness.http import Connection
from harness.metrics import check_format, scrape, wait_for_count
from harness.polling import wait_until
from harness.preload import HANDSHAKES, Hold
from harness.tls import client_hello

CROWDED = "event=overload_started"
SHED = "event=overload_started"
CALM = "event=overload_ended"


@pytest.fixture
def hold(tmp_path):
    """Holds the worker at the start of each handshake."""
    directory = tmp_path / "hold"
    directory.mkdir()
    return Hold(directory, HANDSHAKES)


@pytest.fixture
def greet(certificates):
    """Connects, and sends a client's first TLS message. The worker must not answer it meanwhile."""
    context = certificates.client_context()

    def greet(run, **options) -> Connection:
        connection = Connection(run.port, **options)
        connection.socket = context.wrap_socket(
            connection.socket, server_hostname="localhost", do_handshake_on_connect=False)
        connection.socket.setblocking(False)
        with pytest.raises(ssl.SSLWantReadError):
            connection.socket.do_handshake()
        connection.socket.settimeout(60)
        return connection

    return greet


def finish(connection: Connection):
    """Finishes the handshake, and makes a request."""
    connection.socket.do_handshake()
    assert connection.request("GET", "/v1/x").status == 307


def test_connected_clients_are_served_and_the_wait_is_seen(serving, dial, greet, hold):
    run = serving(
        "--workers", "1", "--handshake-delay-target", "0.005", environment=hold.environment)
    with contextlib.ExitStack() as stack:
        connected = stack.enter_context(dial(run, seconds=60))
        assert connected.request("GET", "/v1/x").status == 307
        hold.begin()
        waiting = [stack.enter_context(greet(run))]
        hold.wait()
        # The worker accepts these when the first handshake is begun. Then the second one is held.
        waiting += [stack.enter_context(greet(run)) for _ in range(7)]
        hold.step()
        for _ in range(3):
            connected.send(b"GET /v1/x HTTP/1.1\r\nHost: x\r\n\r\n")
            hold.step()
            assert connected.response().status == 307
        metrics = scrape(run)
        # The connected client is answered before the next handshake, and all others still wait.
        assert metrics("tls_handshakes_in_progress") == 8
        assert metrics("tls_handshakes_total") == 1

        # Four have an answer. Of the others, which leave, one is held and three have not begun.
        answered = lambda: [one for one in waiting if select.select([one.socket], [], [], 0)[0]]
        wait_until("four answers", lambda: len(answered()) == 4)
        staying = answered()
        for leaver in [one for one in waiting if one not in staying]:
            leaver.socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            leaver.socket.close()
        hold.end()
        for connection in staying:
            finish(connection)
        run.wait_for_line(CALM)
        metrics = wait_for_count(run, "tls_handshakes_in_progress", 0)
    check_format(metrics.text)
    assert metrics("tls_handshakes_total") == 5
    assert metrics("tls_handshakes_shed_total", reason="client_left") == 3
    assert metrics("tls_handshakes_shed_total", reason="overload") == 0
    assert metrics.closed("abandoned_handshake") == 3
    assert metrics("tls_handshake_wait_seconds_count") == 9
    assert metrics("tls_handshake_wait_seconds_bucket", le="+Inf") == 9
    assert metrics("tls_handshake_wait_seconds_bucket", le="0.005") < 9
    assert metrics("tls_handshake_wait_seconds_sum") > 0
    assert 0 <= metrics("event_loop_busy_ratio", thread="worker-0") <= 1
    for words in (CROWDED, CALM):
        [line] = [line for line in run.lines if words in line]
        assert "level=warning" in line


@pytest.mark.parametrize("path", ["/vault-redirector-health", "/v1/x"])
def test_who_has_asked_for_health_does_not_wait_behind_a_crowd(serving, dial, greet, hold, path):
    """Each client of the crowd has an address of its own, and so as little demand as the check."""
    run = serving(
        "--workers", "1", "--handshake-timeout", "600", environment=hold.environment)
    with dial(run, source="127.0.0.5", seconds=60) as earlier:
        # A balancer may keep its connection, so not only the first request counts.
        for target in ("/v1/x", path):
            earlier.request("GET", target)
    with contextlib.ExitStack() as stack:
        hold.begin()
        stack.enter_context(greet(run))
        hold.wait()
        # It is neither among the oldest nor among the newest.
        crowd = [f"127.0.1.{number}" for number in range(1, 13)]
        sources = [*crowd[:6], "127.0.0.5", *crowd[6:]]
        waiting = [stack.enter_context(greet(run, source=source)) for source in sources]
        for _ in range(5):
            hold.step()
        is_answered, _, _ = select.select([waiting[6].socket], [], [], 0)
        hold.end()
        assert bool(is_answered) == (path == "/vault-redirector-health")
        finish(waiting[6])


def test_handshakes_of_one_address(serving, dial, certificates):
    run = serving("--max-handshakes-per-ip", "2")
    hello = client_hello(certificates.client_context())
    with contextlib.ExitStack() as stack:
        for _ in range(2):
            unfinished = stack.enter_context(Connection(run.port, source="127.0.0.5"))
            unfinished.send(hello)
            assert unfinished.socket.recv(1)
        with pytest.raises((ssl.SSLError, ConnectionError)):
            dial(run, source="127.0.0.5")
        with dial(run, source="127.0.0.6") as other:
            assert other.request("GET", "/v1/x").status == 307
    wait_for_count(run, "tls_handshakes_in_progress", 0)
    with contextlib.ExitStack() as stack:
        # Connections count only until their handshake is finished.
        for _ in range(3):
            client = stack.enter_context(dial(run, source="127.0.0.5"))
            assert client.request("GET", "/v1/x").status == 307
    assert scrape(run)("connections_rejected_total", reason="address_limit") == 1


@pytest.mark.parametrize("end", ["calm", "stop"])
def test_shedding_is_told_though_nobody_waits(serving, dial, certificates, clock, end):
    run = serving(
        "--workers", "1", "--max-connections", "3", "--handshake-timeout", "600",
        "--handshake-delay-target", "60", environment=clock.environment)
    hello = client_hello(certificates.client_context())
    with contextlib.ExitStack() as stack:
        for _ in range(3 + 2):
            unfinished = stack.enter_context(Connection(run.port, seconds=60))
            unfinished.send(hello)
            assert unfinished.socket.recv(1)
        wait_for_count(run, "tls_handshakes_shed_total", 2, reason="overload")
    if end == "calm":
        clock.move(datetime.timedelta(seconds=10), datetime.timedelta(seconds=10))
        run.wait_for_line(CALM)
    run.stop()
    told = [line for line in run.lines if "TLS handshake" in line]
    assert len(told) == 2 and SHED in told[0] and CALM in told[1] and "clients_lost=2" in told[1]


@pytest.mark.parametrize("spread", [0, 3600])
def test_clients_of_a_stopped_server_come_back_over_time(serving, dial, greet, hold, clock, spread):
    """The clock stands for handshakes that take minutes, so that nothing here must be fast."""
    environment = {**hold.environment, **clock.environment}
    environment["LD_PRELOAD"] = ":".join(
        each.environment["LD_PRELOAD"] for each in (hold, clock))
    run = serving(
        "--workers", "1", "--close-spread", spread, "--shutdown-timeout", "7200",
        "--keep-alive-timeout", "86400", "--handshake-timeout", "86400", "--head-timeout", "86400",
        environment=environment)
    with contextlib.ExitStack() as stack:
        clients = [stack.enter_context(dial(run, seconds=60)) for _ in range(3)]
        hold.begin()
        clients.append(stack.enter_context(greet(run)))
        hold.wait()
        clock.move(datetime.timedelta(), datetime.timedelta(hours=1))
        hold.end()
        clients[3].socket.do_handshake()
        for client in clients:
            assert "Connection" not in client.request("GET", "/v1/x")
        run.signal(signal.SIGTERM)
        # The first one is closed at once in any case.
        assert clients[0].read_to_end() == b""
        if spread:
            # To close these now would bring their clients back, for one answer each time.
            with dial(run, seconds=60) as new:
                assert "Connection" not in new.request("GET", "/v1/x")
            assert "Connection" not in clients[3].request("GET", "/v1/x")
            clock.move(datetime.timedelta(), datetime.timedelta(hours=2.5))
            # The worker looks at the clock again.
            clients[3].socket.close()
        for client in clients[1:3]:
            assert client.read_to_end() == b""
            client.socket.close()
        if not spread:
            assert clients[3].read_to_end() == b""
    assert run.wait() == 0

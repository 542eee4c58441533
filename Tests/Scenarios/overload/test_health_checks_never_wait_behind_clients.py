"""--health-listen serves the health document alone, whatever clients and strangers do."""

import contextlib
import json
import pathlib
import re
import resource
import signal

import pytest

from harness.http import Connection, ProtocolError
from harness.metrics import scrape, wait_for_count
from harness.polling import wait_until
from harness.preload import HANDSHAKES, Hold

HEALTH = "/vault-redirector-health"
HALF = b"GET /v1/x HTTP/1.1\r\nHost: x\r\n"
KEPT = 16  # The connections that are kept for --admin and --health-listen together.


@pytest.fixture
def checked(serving):
    """Starts a run with --health-listen."""
    return lambda *arguments, **options: serving(
        "--health-listen", "127.0.0.1:0", *arguments, listeners=3, **options)


def check(run) -> int:
    """What a load balancer does: a request on a new connection; returns the status."""
    with Connection(run.health_port, seconds=60) as connection:
        return connection.request("GET", HEALTH, Connection="close").status


def test_it_is_what_the_public_port_says(checked, dial, transport):
    run = checked(tls=transport == "tls")
    with dial(run) as public, Connection(run.health_port) as connection:
        said = public.request("GET", HEALTH)
        for target in (HEALTH, HEALTH + "?from=lb"):
            response = connection.request("GET", target)
            assert (response.status, response["Content-Type"]) == (200, "application/json")
            document, expected = json.loads(response.body), json.loads(said.body)
            assert document.keys() == expected.keys()
            assert document["active_vault"] == expected["active_vault"]
        head = connection.request("HEAD", HEALTH)
        assert (head.status, head.body) == (200, b"")
    assert scrape(run)("connections_accepted_total", listener="health") == 1


def test_without_an_active_node_it_is_503(redirector):
    run = redirector(
        "--bind", "127.0.0.1", "--health-listen", "127.0.0.1:0", "127.0.0.1:1", listeners=2)
    assert check(run) == 503


def test_nothing_else_is_there(checked, vault):
    run = checked(tls=False)
    with Connection(run.health_port) as connection:
        for target in (
            "/", "/v1/x", "/metrics", HEALTH + "/", "/v1" + HEALTH, vault.origin + "/v1/x"
        ):
            for method in ("GET", "HEAD", "PUT", "LIST"):
                response = connection.request(method, target)
                assert response.status == 404 and "Location" not in response
        for method in ("POST", "DELETE", "OPTIONS"):
            response = connection.request(method, HEALTH)
            assert (response.status, response["Allow"]) == (405, "GET, HEAD")


def test_while_the_only_worker_is_in_a_handshake(checked, certificates, tmp_path):
    hold = Hold(tmp_path, HANDSHAKES)
    run = checked("--workers", "1", environment=hold.environment)
    hold.begin()
    with Connection(run.port, seconds=60) as client:
        client.send(b"\x16")
        hold.wait()
        assert check(run) == 200 or scrape(run)("draining") == 1
        assert scrape(run)("tls_handshakes_total") == 0
        # If that goes on, nobody is served, and load balancers must know.
        run.wait_for_event("worker_stuck")
        wait_until("the check to fail", lambda: check(run) == 503)
        hold.end()
    run.wait_for_event("worker_recovered")
    wait_until("the check to pass", lambda: check(run) == 200)
    with Connection(run.port, tls=certificates.client_context(), seconds=60) as client:
        assert client.request("GET", "/v1/x").status == 307


@pytest.mark.parametrize("is_known", [False, True])
def test_a_stop_ends_though_that_worker_hangs(checked, tmp_path, is_known):
    hold = Hold(tmp_path, HANDSHAKES)
    run = checked("--workers", "1", "--shutdown-timeout", "1", environment=hold.environment)
    hold.begin()
    with Connection(run.port, seconds=60) as client:
        client.send(b"\x16")
        hold.wait()
        if is_known:
            run.wait_for_event("worker_stuck")
        assert run.stop() == 1
    assert "event=thread_abandoned" in run.lines[-1]


def test_with_every_place_for_clients_taken(checked, dial, transport):
    run = checked("--max-connections", "4", "--head-timeout", "600", tls=transport == "tls")
    with contextlib.ExitStack() as stack:
        for _ in range(4):
            stack.enter_context(dial(run, seconds=60)).send(HALF)
        wait_for_count(run, "connections_accepted_total", 4, listener="public")
        for _ in range(2 * KEPT):
            assert check(run) == 200


def test_it_takes_no_place_of_a_client(checked, dial):
    run = checked("--max-connections", "1", "--max-connections-per-ip", "1", tls=False)
    with contextlib.ExitStack() as stack:
        client = stack.enter_context(dial(run, seconds=60))
        assert client.request("GET", "/v1/x").status == 307
        checks = []
        for _ in range(2 * KEPT):
            checks.append(stack.enter_context(Connection(run.health_port, seconds=60)))
            assert checks[-1].request("GET", HEALTH).status == 200
        # Those that have been idle for longest made room for the others.
        for connection in checks[:KEPT]:
            assert connection.read_to_end() == b""
        assert client.request("GET", "/v1/x").status == 307


@pytest.mark.parametrize("words", [b"", b"G", HALF, HALF + b"\r\nG"], ids=[
    "silent", "a letter", "half a head", "a second head begun"])
def test_strangers_that_stay_keep_nobody_out(checked, words):
    run = checked("--head-timeout", "600", tls=False)
    with contextlib.ExitStack() as stack:
        for _ in range(3 * KEPT):
            stack.enter_context(Connection(run.health_port, seconds=60)).send(words)
        for _ in range(5):
            assert check(run) == 200
            assert scrape(run)("active_node_known") == 1


def test_a_stop_refuses_it_at_once(checked, dial):
    """As on the public port, a load balancer finds nobody while open requests are finished."""
    run = checked(tls=False)

    def is_refused() -> bool:
        try:
            check(run)
        except ConnectionRefusedError:
            return True
        except (OSError, ProtocolError):
            pass  # The kernel had it when the port was closed.
        return False

    with dial(run, seconds=60) as client:
        client.send(HALF)
        wait_for_count(run, "connections_accepted_total", 1, listener="public")
        run.signal(signal.SIGTERM)
        wait_until("it to be refused", is_refused)
        client.send(b"\r\n")
        assert client.response().status == 307
    assert run.wait() == 0


@pytest.mark.parametrize("listener", [1, 2])
def test_a_head_that_is_no_text_is_little_work(checked, listener):
    """Compares the processor time for the same heads, which health ignores, on another path."""
    run = checked()

    def work(path: bytes) -> int:
        tasks = list(pathlib.Path(f"/proc/{run.pid}/task").glob("*/schedstat"))
        used = lambda: sum(int(task.read_text().split()[0]) for task in tasks)
        before = used()
        with Connection(run.listeners[listener].port) as client:
            for _ in range(30):
                client.send(
                    b"GET %s HTTP/1.1\r\nHost: localhost\r\nX: %s\r\n\r\n"
                    % (path, 32000 * b"\xff"))
                client.response()
        return used() - before

    # Alternating spreads a busy moment of the machine over both sums.
    other, health = zip(*((work(b"/x"), work(b"/vault-redirector-health")) for _ in range(10)))
    assert sum(other) < 10 * sum(health)


def test_the_table_of_descriptors_need_not_grow_in_a_storm(checked):
    """Each time, the thread that needs a descriptor would wait for all processors."""
    status = pathlib.Path(f"/proc/{checked().pid}/status").read_text()
    allowed = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    assert int(re.search(r"FDSize:\s+(\d+)", status)[1]) >= min(allowed, 65536)

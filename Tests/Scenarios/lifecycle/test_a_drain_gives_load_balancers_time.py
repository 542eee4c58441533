"""In a drain, health checks fail and every client is still served: load balancers need the time."""

import datetime
import json
import pathlib
import re
import signal
import threading

import pytest

from harness.http import Connection
from harness.metrics import scrape
from harness.polling import wait_until
from harness.status import status

HEALTH = "/vault-redirector-health"
DELAY = datetime.timedelta(seconds=600)
DRAIN, UNDRAIN = signal.SIGRTMIN + 1, signal.SIGRTMIN + 2


def post(run, path: str, **fields: str):
    with Connection(run.admin_port) as connection:
        return connection.request("POST", path, Connection="close", **fields)


@pytest.fixture
def healthy(dial):
    """Whether the public port's health check succeeds."""

    def ask(run) -> bool:
        with dial(run) as connection:
            response = connection.request("GET", HEALTH, Connection="close")
        document = json.loads(response.body)
        assert (response.status == 200) == document["healthy"] == ("stopping" not in document)
        return document["healthy"]

    return ask


@pytest.mark.parametrize("means", ["signal", "request"])
def test_it_can_be_begun_and_ended(serving, dial, healthy, transport, means):
    run = serving("--workers", "2", tls=transport == "tls")
    begin, end = {
        "signal": (lambda: run.signal(DRAIN), lambda: run.signal(UNDRAIN)),
        "request": (lambda: post(run, "/drain"), lambda: post(run, "/undrain")),
    }[means]
    with dial(run) as old:
        assert "Connection" not in old.request("GET", "/v1/x")
        begin()
        run.wait_for_event("drain_started")
        assert not any(healthy(run) for _ in range(10))
        assert old.request("GET", "/v1/x")["Connection"] == "close"
        assert old.read_to_end() == b""
    with dial(run) as new:
        response = new.request("GET", "/v1/x")
        assert (response.status, response["Connection"]) == (307, "close")
    end()
    run.wait_for_event("drain_ended")
    assert all(healthy(run) for _ in range(10))
    with dial(run) as new:
        assert "Connection" not in new.request("GET", "/v1/x")


CHUNKED = b"PUT /v1/x HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n"


@pytest.mark.parametrize("head, rest", [
    (b"PUT /v1/x HTTP/1.1\r\nHost: x\r\nContent-Length: 300000\r\n\r\n", 300_000 * b"x"),
    (CHUNKED, b"493e0\r\n" + 300_000 * b"x" + b"\r\n0\r\n\r\n"),
])
def test_clients_that_upload_are_told_to_leave(
    serving, dial, healthy, transport, clock, head, rest
):
    run = serving(
        "--workers", "1", "--body-timeout", "600", tls=transport == "tls",
        environment=clock.environment)
    with dial(run) as short, dial(run) as long:
        for client in (short, long):
            assert "Connection" not in client.request("GET", "/v1/x")
        run.signal(DRAIN)
        wait_until("health to fail", lambda: not healthy(run))
        # A request behind the body is answered, too, and only the last answer says so.
        body = b"5\r\nhello\r\n0\r\n\r\n"
        short.send(2 * (CHUNKED + body))
        assert "Connection" not in short.response()
        assert short.response()["Connection"] == "close"
        long.send(head + rest[:1000])
        answer = long.response()
        assert answer["Connection"] == "close"
        # The client may take its time, as without a drain.
        minute = datetime.timedelta(minutes=1)
        clock.move(minute, passed=minute)
        assert not healthy(run)
        long.send(rest[1000:])
        assert long.read_to_end() == b""


def wait_for_signals(run):
    """Waits until the process has handled all signals that it was sent."""
    process = pathlib.Path(f"/proc/{run.pid}/status")
    wait_until("all to be read", lambda: re.search(r"ShdPnd:\t0+\n", process.read_text()))
    run.wait_for_main_thread()


def test_the_last_request_decides(serving):
    run = serving(tls=False)
    both = b"".join(
        f"POST {path} HTTP/1.1\r\nHost: localhost\r\n\r\n".encode()
        for path in ("/undrain", "/drain"))
    for _ in range(10):
        with Connection(run.admin_port) as connection:
            connection.send(both)
            assert [connection.response().status for _ in range(2)] == [200, 200]
        wait_for_signals(run)
        assert status(run)["draining"]
        assert scrape(run)("draining") == 1
        assert post(run, "/undrain").status == 200
        wait_for_signals(run)
        assert scrape(run)("draining") == 0


def test_a_stop_begins_with_one(serving, dial, healthy, clock):
    run = serving("--drain-delay", "600", tls=False, environment=clock.environment)
    run.signal(signal.SIGTERM)
    wait_until("health to fail", lambda: not healthy(run))
    with dial(run) as new:
        assert new.request("GET", "/v1/x").status == 307
    # Nobody can end this one, and who tries is told so.
    assert [post(run, path).status for path in ("/undrain", "/drain")] == [409, 200]
    assert scrape(run)("http_requests_total", code="409") == 1
    clock.move(DELAY, passed=DELAY)
    assert run.wait() == 0


def ask_until(stopping: threading.Event, connect, failures: list[str]):
    """Sends requests, a few on each connection. Whatever goes wrong is a failure."""
    try:
        while not stopping.is_set():
            with connect() as connection:
                for _ in range(5):
                    response = connection.request("GET", "/v1/x")
                    assert response.status == 307
                    if "Connection" in response:
                        break
    except Exception as error:  # Any exception is a failure for the client's user.
        failures.append(repr(error))


@pytest.mark.parametrize("workers", [1, 3])
def test_nobody_fails_before_the_load_balancer_knows(
    serving, dial, healthy, clock, transport, workers
):
    run = serving(
        "--drain-delay", "600", "--workers", workers, tls=transport == "tls",
        environment=clock.environment)
    failures: list[str] = []
    balanced = threading.Event()
    clients = [
        threading.Thread(target=ask_until, args=(balanced, lambda: dial(run), failures))
        for _ in range(6)]
    with dial(run) as idle:
        idle.request("GET", "/v1/x")
        for client in clients:
            client.start()
        try:
            run.signal(signal.SIGTERM)
            wait_until("health to fail", lambda: not healthy(run))
        finally:
            # The load balancer now sends clients elsewhere.
            balanced.set()
            for client in clients:
                client.join()
        assert not failures
        clock.move(DELAY, passed=DELAY)
        # Over TLS, an end without close_notify is an error.
        assert idle.read_to_end() == b""
    assert run.wait() == 0


def test_an_earlier_drain_counts(serving, healthy, clock):
    run = serving("--drain-delay", "600", tls=False, environment=clock.environment)
    run.signal(DRAIN)
    wait_until("health to fail", lambda: not healthy(run))
    clock.move(DELAY, passed=DELAY)
    assert run.stop() == 0


def test_a_second_signal_ends_it(serving, healthy):
    run = serving("--drain-delay", "600", tls=False)
    run.signal(signal.SIGTERM)
    wait_until("health to fail", lambda: not healthy(run))
    run.signal(signal.SIGTERM)
    assert run.wait() == 128 + signal.SIGTERM


def test_other_machines_may_not(serving, healthy):
    run = serving("--admin-allow-remote", tls=False, admin="0.0.0.0:0")
    assert post(run, "/drain").status == 403
    assert healthy(run)


def test_web_pages_may_not(serving, healthy):
    run = serving(tls=False)
    assert post(run, "/drain", Origin="http://example.com").status == 403
    with Connection(run.admin_port) as connection:
        response = connection.request("GET", "/drain")
        assert (response.status, response["Allow"]) == (405, "POST")
    assert healthy(run)

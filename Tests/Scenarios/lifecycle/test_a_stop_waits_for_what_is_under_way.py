"""A stop waits for every client that has something to lose, and exits with 1 if it cannot."""

import datetime
import signal

import pytest

from harness.http import Connection
from harness.late import Narrow, server_end, wait_for_goodbye
from harness.metrics import wait_for_count
from harness.polling import wait_until

GET = b"GET /v1/x HTTP/1.1\r\nHost: x\r\n\r\n"
PUT = b"PUT /v1/x HTTP/1.1\r\nHost: x\r\nContent-Length: %d\r\n"
PATIENT = [
    "--workers=1", "--head-timeout=600", "--linger-timeout=600", "--body-timeout=600",
    "--shutdown-timeout=1200"]


def let_pass(clock, **duration: int):
    clock.move(datetime.timedelta(**duration), passed=datetime.timedelta(**duration))


def begin_stop(run, dial) -> Connection:
    """Returns when the worker drains, with a connection that has half a request."""
    witness = dial(run)
    witness.send(GET + GET[:10])
    witness.response()
    with dial(run) as idle:
        idle.request("GET", "/")
        run.signal(signal.SIGTERM)
        assert idle.read_to_end() == b""
    return witness


def let_a_minute_pass(clock, witness: Connection):
    """Returns when the worker has looked at its deadlines, which it does between two answers."""
    let_pass(clock, minutes=1)
    with witness:
        for piece in (GET[10:] + GET[:10], GET[10:] + GET[:10], GET[10:]):
            witness.send(piece)
            assert witness.response().status == 307


def test_answers_that_wait_in_the_kernel(serving, dial, certificates, clock, transport):
    run = serving(*PATIENT, tls=transport == "tls", environment=clock.environment)
    with Narrow(run, certificates.client_context() if transport == "tls" else None) as client:
        client.send(60 * GET)
        wait_for_count(run, "http_requests_total", 60, code="307")
        witness = begin_stop(run, dial)
        wait_for_goodbye(run, client.socket)
        let_a_minute_pass(clock, witness)
        client.send(GET)
        assert [client.response().status for _ in range(60)] == 60 * [307]
    assert run.wait() == 0


def test_a_body_that_follows_its_expectation(serving, dial, clock, transport):
    run = serving(*PATIENT, tls=transport == "tls", environment=clock.environment)
    with dial(run) as client:
        client.send(GET + PUT % 900_000)
        client.response()
        witness = begin_stop(run, dial)
        client.send(b"Expect: 100-continue\r\n\r\n")
        wait_for_goodbye(run, client.socket)
        let_a_minute_pass(clock, witness)
        for _ in range(100):
            client.send(9000 * b"x")
        assert client.response().status == 307
    assert run.wait() == 0


def test_the_body_of_a_held_request(watch, dial, clock):
    run = watch(*PATIENT, "--hold", "3000", environment=clock.environment).run
    with dial(run) as client, dial(run) as idle:
        client.send(PUT % 900_000 + b"\r\n")
        wait_for_count(run, "http_requests_held", 1)
        idle.request("GET", "/vault-redirector-health")
        run.signal(signal.SIGTERM)
        assert idle.read_to_end() == b""
        let_pass(clock, seconds=700)
        assert client.response().status == 503
        client.send(900_000 * b"x")
        assert client.read_to_end() == b""
    assert run.wait() == 0


@pytest.mark.parametrize(("tls", "beginning"), [
    pytest.param(False, PUT % 2_000_000 + b"\r\n", id="a body above --max-body"),
    pytest.param(True, b"\x16\x03\x01\x02\x00\x01", id="a handshake"),
])
def test_what_is_cut_counts(serving, tls, beginning):
    patient = "--handshake-timeout=600" if tls else "--linger-timeout=600"
    run = serving("--shutdown-timeout=1", patient, tls=tls)
    with Connection(run.port) as client:
        client.send(beginning)
        wait_until("the server to read it", lambda: not server_end(run, client.socket).unread)
        assert run.stop() == 1

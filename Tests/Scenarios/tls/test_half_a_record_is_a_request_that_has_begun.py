"""Over TLS, a request of which only a part of its record has come is as safe as one in clear
text."""

import signal

import pytest

from harness.http import Connection
from harness.late import wait_for_delivery
from harness.metrics import wait_for_count
from harness.records import RecordClient

REQUEST = b"GET /v1/second HTTP/1.1\r\nHost: x\r\n\r\n"


@pytest.fixture
def halves(certificates, transport):
    """Asks once, sends half of another request, and returns the client and the other half."""

    def begin(run):
        tls = certificates.client_context() if transport == "tls" else None
        client = RecordClient(run.port, tls)
        assert client.request("GET", "/v1/first").status == 307
        sealed = client.seal(REQUEST)
        client.send_sealed(sealed[:30])
        # The answer to a newer connection shows that the worker has read the half.
        with Connection(run.admin_port) as other:
            other.request("GET", "/metrics", Connection="close")
        wait_for_delivery(run, client.bare)
        with RecordClient(run.port, tls) as other:
            assert other.request("GET", "/v1/x", Connection="close").status == 307
        return client, sealed[30:]

    return begin


def test_in_a_drain(serving, halves, transport):
    run = serving("--workers", "1", tls=transport == "tls")
    client, rest = halves(run)
    run.signal(signal.SIGTERM)
    run.wait_for_event("stopping")
    client.send_sealed(rest)
    response = client.response()
    assert (response.status, response["Connection"]) == (307, "close")
    assert run.wait() == 0


def test_it_has_the_time_of_a_request_head(serving, halves, transport):
    run = serving(
        "--workers", "1", "--head-timeout", "0.5", "--keep-alive-timeout", "600",
        tls=transport == "tls")
    client, _ = halves(run)
    assert client.response().status == 408
    client.socket.close()
    wait_for_count(run, "connections_active", 1)

"""With --proxy-protocol, the health port accepts a check with or without a PROXY header."""

import pytest

from harness.http import Connection
from harness.metrics import scrape
from harness.proxy import LOCAL, v1, v2

CHECK = b"GET /vault-redirector-health HTTP/1.1\r\nHost: a\r\n\r\n"


@pytest.fixture
def run(serving):
    """The checks come from an address that may send the client port no header."""
    return serving(
        "--proxy-protocol", "v2", "--proxy-protocol-from", "192.0.2.0/24",
        "--health-listen", "127.0.0.1:0", listeners=3)


def test_any_header_or_none_is_accepted_at_every_split(run):
    for header in (b"", b"\r\n", v1(), v2(), v2(LOCAL, 0)):
        data = header + CHECK
        for split in range(len(header) + 2):
            with Connection(run.health_port) as connection:
                connection.send(data[:split])
                connection.send(data[split:])
                assert connection.response().status == 200, (header, split)
    metrics = scrape(run)
    assert not metrics.nonzero("proxy_protocol_headers_total", "result")
    assert metrics("listener_failures_total", listener="health") == 0


def test_a_method_that_begins_like_a_header_gets_its_response(run):
    with Connection(run.health_port) as connection:
        connection.send(b"P")
        connection.send(b"UT /vault-redirector-health HTTP/1.1\r\nHost: a\r\n\r\n")
        assert connection.response().status == 405


def test_the_header_does_not_name_the_client(serving):
    run = serving(
        "--proxy-protocol", "any", "--proxy-protocol-from", "127.0.0.1", "-vv",
        "--health-listen", "127.0.0.1:0", listeners=3)
    with Connection(run.health_port, source="127.0.0.7") as connection:
        connection.send(v2(source="192.0.2.77") + CHECK)
        assert connection.response().status == 200
    assert "192.0.2.77" not in run.wait_for_line(lambda line: "127.0.0.7:" in line)

"""/metrics in Prometheus' text format: `promtool check metrics` has no complaint."""

import socket

from harness.http import Connection
from harness.metrics import check_format, scrape, wait_for_count


def test_at_the_start_and_after_some_of_everything(serving, dial):
    run = serving("--proxy-protocol", "any", "--proxy-protocol-from", "127.0.0.1", tls=False)
    check_format(scrape(run).text)
    header = b"PROXY UNKNOWN\r\n"
    requests = [
        b"GET / HTTP/1.1\r\nHost: x\r\n\r\n", b"LIST / HTTP/1.1\r\nHost: x\r\n\r\n",
        b"GET /vault-redirector-health HTTP/1.1\r\nHost: x\r\n\r\n", b"GET / HTTP/9.0\r\n\r\n"]
    for data in (*(header + request for request in requests), b"", b"x" * 20, header):
        with Connection(run.port) as connection:
            connection.send(data)
            try:
                connection.socket.shutdown(socket.SHUT_WR)
                connection.read_to_end()
            except OSError:
                pass  # The server closes at once after a broken header.
    metrics = wait_for_count(run, "connections_active", 1)
    check_format(metrics.text)
    assert metrics("http_requests_total", code="307", method="GET") == 1
    assert metrics("http_requests_total", code="307", method="LIST") == 1
    assert metrics("http_requests_total", code="505") == 1
    assert metrics("proxy_protocol_headers_total", command="unknown") == 5


def test_its_labels_hold_nothing_of_a_client(serving, dial):
    run = serving()
    with dial(run) as connection:
        connection.request("SECRETMETHOD", "/v1/secret-path?token=secret-token")
    assert "secret" not in scrape(run).text.lower()
    assert scrape(run)("http_requests_total", method="other") == 1


def test_it_is_only_read(serving):
    run = serving()
    with Connection(run.admin_port) as connection:
        response = connection.request("GET", "/metrics")
        assert response["Content-Type"] == "text/plain; version=0.0.4"
        assert connection.request("HEAD", "/metrics").status == 200
        assert connection.request("GET", "/metrics?x").status == 200
        response = connection.request("POST", "/metrics")
        assert (response.status, response["Allow"]) == (405, "GET, HEAD")
        assert connection.request("GET", "/v1/x").status == 404
    with Connection(run.admin_port) as connection:
        connection.send(b"GET /metrics HTTP/1.1\r\n\r\n")
        assert connection.response().status == 400


def test_clients_do_not_get_them(serving, dial):
    run = serving()
    with dial(run) as connection:
        for method, path in (("GET", "/metrics"), ("POST", "/drain")):
            response = connection.request(method, path)
            assert (response.status, response["Location"][-len(path):]) == (307, path)


def test_many_listeners_are_counted_as_one(redirector):
    binds = [word for number in range(1, 251) for word in ("--bind", f"127.0.2.{number}")]
    run = redirector(
        "127.0.0.1:1", *binds, *3 * ("--bind", "127.0.1.1"), "--admin", "127.0.0.1:0",
        listeners=254)
    for listener in run.listeners[:-1]:
        with socket.create_connection((listener.address, listener.port)):
            pass
    metrics = wait_for_count(run, "connections_accepted_total", 253, listener="public")
    assert metrics("connections_accepted_total", listener="admin") > 0
    assert metrics("http_requests_held") == 0


def test_it_leaves_the_loopback_only_when_told_so(redirector):
    # test_wrong_use_is_one_line_that_names_the_flag has the refusal without --admin-allow-remote.
    run = redirector("127.0.0.1:1", "--admin", "0.0.0.0:0", "--admin-allow-remote", listeners=2)
    assert run.listeners[1].address == "0.0.0.0"
    assert scrape(run)("connections_active") == 1

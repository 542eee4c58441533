"""Passthrough connections share the limits, and starve neither redirects nor health checks."""

import select

from harness import proxy
from harness.http import Connection
from harness.log import event
from harness.metrics import scrape, wait_for_count, wait_for_passthrough_closes
from harness.polling import wait_until
from harness.status import Page, status
from harness.tcp import (
    HELLO, REQUEST, RESPONSE, exchange, is_dropped, read_to_end, reset, stays_open, transfer)

HEALTH = "/vault-redirector-health"


def test_it_takes_half_of_the_slots(relaying, node, connect):
    run = relaying(node, "--max-connections", 8, "--health-listen", "127.0.0.1:0", listeners=4)
    busy = [(connect(run), node.accept_request()) for _ in range(4)]
    queued = [connect(run) for _ in range(8)]
    for port, path, code in [
        (run.port, "/v1/x", 307), (run.port, HEALTH, 200), (run.health_port, HEALTH, 200),
    ]:
        with Connection(port) as client:
            assert client.request("GET", path).status == code
    assert scrape(run)("passthrough_connections_total") == 4 and node.is_untouched()
    reset(busy[0][0])
    node.serve(queued[0])


def test_the_limit_is_reported(relaying, node, connect):
    run = relaying(node, "--max-connections", 4)
    for _ in range(3):
        connect(run)
    run.wait_for_line(event("connection_limit_reached", "listener=passthrough", "connections=2"))
    metrics = scrape(run)
    assert metrics("connections_rejected_total", reason="limit") and metrics("accept_pauses_total")
    wait_until("the warning", lambda: "passthrough port's connection limit" in Page(run).text)
    assert status(run)["passthrough"].items() >= {"open": 2, "max": 2}.items()


def test_a_slow_first_request_is_not_evicted_for_its_ticket(relaying, node, connect):
    run = relaying(node, "--max-connections", 2)
    client = connect(run, data=HELLO)
    server = node.accept_tls_request(client)
    queued = connect(run)
    assert stays_open(client)
    transfer(server, client, RESPONSE)
    client.close()
    node.serve(queued)


def test_any_loop_evicts_for_a_new_client_without_a_warning(relaying, node, served):
    run = relaying(node, "--max-connections", 2, "--workers", 16)
    idle, _ = served(run)
    # A relay may be evicted after seven seconds of quiet, and no event shows that.
    assert not select.select([idle], [], [], 7.5)[0]
    served(run)
    assert read_to_end(idle) == b""
    wait_for_passthrough_closes(run, evicted=1)
    assert not any(map(event("connection_limit_reached"), run.lines))


def test_an_idle_redirect_connection_is_evicted_for_it(relaying, node, connect, stack):
    run = relaying(node, "--max-connections", 8, "--keep-alive-timeout", 3600)
    for _ in range(8):
        assert stack.enter_context(Connection(run.port)).request("GET", "/v1/x").status == 307
    for _ in range(4):
        node.serve(connect(run))
    wait_for_count(run, "connections_active", 4 + 1)  # The scrape is one.


def test_it_is_not_evicted_for_redirects(relaying, node, served, stack):
    run = relaying(node, "--max-connections", 4)
    pairs = [served(run) for _ in range(2)]
    for _ in range(4):
        assert stack.enter_context(Connection(run.port)).request("GET", "/v1/x").status == 307
    for pair in pairs:
        exchange(*pair)


def test_the_limit_per_address_is_shared_with_redirects(relaying, node, connect):
    run = relaying(node, "--max-connections-per-ip", 2)
    with Connection(run.port, source="127.0.0.7") as redirected:
        assert redirected.request("GET", "/v1/x").status == 307
        first = connect(run, source="127.0.0.7")
        node.serve(first)
        assert is_dropped(connect(run, source="127.0.0.7")) and node.is_untouched()
        node.serve(connect(run, source="127.0.0.8"))
        reset(first)
        wait_for_passthrough_closes(run, address_limit=1, client_reset=1)
        node.serve(connect(run, source="127.0.0.7"))


def test_the_limit_per_address_counts_the_original_client(relaying, node, connect):
    run = relaying(
        node, "--max-connections-per-ip", 1, "--proxy-protocol", "v1",
        "--proxy-protocol-from", "127.0.0.1")
    for source in ("192.0.2.1", "192.0.2.2"):
        node.serve(connect(run, data=proxy.v1(source) + REQUEST))
    assert is_dropped(connect(run, data=proxy.v1("192.0.2.1")))
    wait_for_passthrough_closes(run, address_limit=1)

"""Passthrough connections share the limits, and starve neither redirects nor health checks."""

from harness import proxy
from harness.http import Connection
from harness.metrics import scrape, wait_for_count, wait_for_passthrough_closes
from harness.tcp import exchange, is_dropped, reset

HEALTH = "/vault-redirector-health"


def test_it_takes_half_of_the_slots(relaying, node, connect):
    run = relaying(node, "--max-connections", 8, "--health-listen", "127.0.0.1:0", listeners=4)
    pairs = [(connect(run), node.accept()) for _ in range(4)]
    queued = [connect(run) for _ in range(8)]
    for port, path, status in [
        (run.port, "/v1/x", 307), (run.port, HEALTH, 200), (run.health_port, HEALTH, 200),
    ]:
        with Connection(port) as client:
            assert client.request("GET", path).status == status
    for pair in pairs:
        exchange(*pair)
    assert scrape(run)("passthrough_connections_total") == 4 and node.is_untouched()
    reset(pairs[0][0])
    exchange(queued[0], node.accept())


def test_an_idle_redirect_connection_is_evicted_for_it(relaying, node, connect, stack):
    run = relaying(node, "--max-connections", 8, "--keep-alive-timeout", 3600)
    for _ in range(8):
        assert stack.enter_context(Connection(run.port)).request("GET", "/v1/x").status == 307
    for _ in range(4):
        exchange(connect(run), node.accept())
    wait_for_count(run, "connections_active", 4 + 1)  # The scrape is one.


def test_it_is_not_evicted_for_redirects(relaying, node, connect, stack):
    run = relaying(node, "--max-connections", 4)
    pairs = [(connect(run), node.accept()) for _ in range(2)]
    for _ in range(4):
        assert stack.enter_context(Connection(run.port)).request("GET", "/v1/x").status == 307
    for pair in pairs:
        exchange(*pair)


def test_the_limit_per_address_is_shared_with_redirects(relaying, node, connect):
    run = relaying(node, "--max-connections-per-ip", 2)
    with Connection(run.port, source="127.0.0.7") as redirected:
        assert redirected.request("GET", "/v1/x").status == 307
        first = connect(run, source="127.0.0.7")
        exchange(first, node.accept())
        assert is_dropped(connect(run, source="127.0.0.7")) and node.is_untouched()
        exchange(connect(run, source="127.0.0.8"), node.accept())
        reset(first)
        wait_for_passthrough_closes(run, address_limit=1, client_reset=1)
        exchange(connect(run, source="127.0.0.7"), node.accept())


def test_the_limit_per_address_counts_the_original_client(relaying, node, connect):
    run = relaying(
        node, "--max-connections-per-ip", 1, "--proxy-protocol", "v1",
        "--proxy-protocol-from", "127.0.0.1")
    for source in ("192.0.2.1", "192.0.2.2"):
        client = connect(run)
        client.sendall(proxy.v1(source))
        exchange(client, node.accept())
    client = connect(run)
    client.sendall(proxy.v1("192.0.2.1"))
    assert is_dropped(client)
    wait_for_passthrough_closes(run, address_limit=1)

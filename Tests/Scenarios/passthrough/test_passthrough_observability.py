"""The passthrough port in the metrics, the log, the status page and the 421."""

import json

import pytest

from harness import proxy
from harness.http import Connection
from harness.log import event
from harness.metrics import check_format, scrape, wait_for_count, wait_for_passthrough_closes
from harness.polling import wait_until
from harness.preload import Hold
from harness.redirector import event_of
from harness.status import Page, status
from harness.tcp import REQUEST, RESPONSE, is_dropped, receive, transfer


def logged(run):
    return [line for line in run.lines if event_of(line) == "passthrough"]


def finish(client, server):
    client.close()
    assert is_dropped(server)
    server.close()


def test_metrics_and_status_count_connections(relaying, consul, node, connect):
    run = relaying(None, "--hold", 60, "--max-connections", 64)
    client = connect(run)
    # The status has the port's counts from the first heartbeat on.
    wait_until("a held connection", lambda: status(run).get("passthrough", {}).get("held"))
    assert status(run)["passthrough"] == {"open": 1, "held": 1, "max": 32, "total": 1}
    assert "Passthrough 1 open 1 held, 1 in total" in Page(run).text
    consul.set([node.entry()])
    server = node.serve(client)
    metrics = wait_for_count(run, "passthrough_bytes_total", len(REQUEST + RESPONSE))
    assert metrics.nonzero("passthrough_connections_active", "state") == {"relaying": 1}
    threads = {labels["thread"] for name, labels, _ in metrics.samples if "busy_ratio" in name}
    assert threads >= {"relay-0", "relay-1"}
    check_format(metrics.text)
    finish(client, server)
    wait_for_passthrough_closes(run, completed=1)
    idle = {"open": 0, "held": 0, "max": 32, "total": 1}
    wait_until("no open connection", lambda: status(run)["passthrough"] == idle)
    assert not logged(run)


def test_without_the_port_nothing_mentions_it(serving):
    run = serving()
    assert "passthrough" not in status(run)
    assert "passthrough" not in (scrape(run).text + Page(run).text + str(run.lines)).lower()


def test_the_access_log_has_a_line_and_no_payload(relaying, node, connect):
    run = relaying(
        node, "-v", "--access-log", "on", "--log-format", "json", "--proxy-protocol", "v1",
        "--proxy-protocol-from", "127.0.0.1", "--passthrough-proxy-protocol", "off")
    request = b"GET /v1/hunter2 HTTP/1.1\r\n\r\n"
    client = connect(run, data=proxy.v1() + request)
    server, balancer = node.accept(), f"127.0.0.1:{client.getsockname()[1]}"
    assert receive(server, len(request)) == request
    transfer(server, client, b"hunter2")
    finish(client, server)
    line = json.loads(run.wait_for_event("passthrough"))
    assert line.items() >= {
        "client": "192.0.2.7:5678", "lb": balancer, "address": node.address, "reason": "completed",
        "bytes_to_node": 28, "bytes_to_client": 7}.items()
    assert isinstance(line["dur_us"], int)
    assert run.stop() == 0
    assert len(logged(run)) == 1 and "hunter2" not in run.log.read_text()


def test_a_tcp_health_check_reaches_neither_the_node_nor_the_log(relaying, node, connect):
    run = relaying(node, "--access-log", "on")
    connect(run, data=b"").close()
    wait_for_passthrough_closes(run, no_data=1)
    assert run.stop() == 0
    assert node.is_untouched() and not logged(run)


RELAY_READS = r"""
#include <sys/prctl.h>
#include <sys/socket.h>
ssize_t recv(int socket, void *buffer, size_t size, int flags) {
    char thread[16];
    prctl(PR_GET_NAME, thread);
    if (strncmp(thread, "relay-", 6) == 0) hold();
    ssize_t (*next)(int, void *, size_t, int) = dlsym(RTLD_NEXT, "recv");
    return next(socket, buffer, size, flags);
}
"""


def test_a_stuck_relay_thread_is_logged_and_fails_health(relaying, node, connect, tmp_path):
    hold = Hold(tmp_path, RELAY_READS)
    run = relaying(node, "--workers", 1, environment=hold.environment)
    hold.begin()
    client = connect(run)
    run.wait_for_line(event("worker_stuck", "listener=passthrough"), 30)
    wait_for_count(run, "draining", 1)
    with Connection(run.admin_port) as admin:
        assert admin.request("GET", "/readyz").status == 503
    hold.end()
    run.wait_for_event("worker_recovered")
    node.serve(client)


def test_the_status_page_warns_of_unserved_connections(relaying, connect):
    run = relaying(None)

    def is_shown():
        connect(run).close()
        return "closed without reaching a node" in Page(run).text

    wait_until("the warning", is_shown, 30, interval=0.2)


@pytest.mark.parametrize("method, path, agent", [
    ("GET", "/v1/sys/storage/raft/snapshot", "Go-http-client/1.1"),
    ("POST", "/v1/auth/token/create",
     "Vault Agent API Proxy/2.0.1 (+https://www.vaultproject.io/; go1.26.3); Go-http-client/1.1"),
], ids=["snapshot", "agent"])
def test_the_421_names_the_port(relaying, node, method, path, agent):
    run = relaying(node)
    with Connection(run.port) as client:
        body = b'{"ttl": "5m"}' if method == "POST" else b""
        response = client.request(method, path, body, User_Agent=agent, X_Vault_Request="true")
    assert (response.status, response["Content-Type"]) == (421, "application/json")
    [error] = json.loads(response.body)["errors"]
    assert "passthrough port" in error and str(run.passthrough_port) in error

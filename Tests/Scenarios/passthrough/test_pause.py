"""POST /pause holds new clients of both ports, and each failover gets a report."""

import json
import socket

import pytest

from harness.http import Connection
from harness.metrics import scrape, wait_for_count
from harness.status import Page, status
from harness.tcp import exchange, is_dropped


def pause(run, source="127.0.0.1", **fields) -> int:
    with Connection(run.admin_port, source=source) as admin:
        return admin.request("POST", "/pause", **fields).status


@pytest.fixture
def request_to(stack):
    def send(run) -> Connection:
        client = stack.enter_context(Connection(run.port))
        client.send(b"GET /v1/x HTTP/1.1\r\nHost: x\r\n\r\n")
        return client

    return send


def wait_for_held(run, requests, connections):
    wait_for_count(run, "http_requests_held", requests)
    wait_for_count(run, "passthrough_connections_active", connections, state="held")


def test_new_clients_wait_for_the_successor(
    relaying, consul, node, tcp_node, connect, served, request_to
):
    run = relaying(node, "--hold", 60)
    open_relay = served(run)
    assert pause(run) == 200
    redirected, relayed = request_to(run), connect(run)
    wait_for_held(run, 1, 1)
    exchange(*open_relay)
    with Connection(run.port) as balancer:
        assert balancer.request("GET", "/vault-redirector-health").status == 200
    successor = tcp_node()
    consul.set([successor.entry()])
    assert successor.address in redirected.response()["Location"]
    successor.serve(relayed)
    run.wait_for_event("pause_started")


def test_it_ends_by_itself_if_the_node_stays(relaying, node, connect, request_to):
    run = relaying(node, "--hold", 600)
    assert [pause(run), pause(run)] == [200, 200]
    redirected, relayed = request_to(run), connect(run)
    assert node.address in redirected.response()["Location"]
    assert pause(run) == 429
    node.serve(relayed)
    run.wait_for_event("pause_expired")
    assert scrape(run)("pauses_total") == 1


@pytest.mark.parametrize("hold", [0, "100ms"])
def test_it_causes_no_error_with_a_short_hold(relaying, node, served, request_to, hold):
    run = relaying(node, "--hold", hold)
    assert pause(run) == 200
    assert request_to(run).response().status == 307
    served(run)


def test_it_is_refused_without_a_node_and_from_a_web_page(relaying):
    run = relaying(None)
    assert pause(run) == 409
    assert pause(run, Origin="https://example.com") == 403


@pytest.mark.parametrize("admin", ["0.0.0.0:0", ":0"])
def test_a_remote_admin_port_accepts_only_the_active_node(redirector, consul, tcp_node, admin):
    consul.set([tcp_node("127.0.0.2").entry(), tcp_node("127.0.0.3").entry("standby")])
    run = redirector(
        "--bind", "127.0.0.1", "--admin", admin, "--admin-allow-remote", "-I", consul.address,
        listeners=2)
    run.wait_for_event("active_node_changed")
    assert [pause(run, f"127.0.0.{last}") for last in (1, 3, 2)] == [403, 403, 200]


def test_the_report_counts_the_clients_of_both_ports(
    relaying, consul, node, tcp_node, connect, request_to
):
    run = relaying(node, "--hold", 60, "--hold-max", 4, "--log-format", "json", "--workers", 1)
    consul.set([node.entry("standby")])
    wait_for_count(run, "active_node_known", 0)
    patient, impatient = request_to(run), request_to(run)
    relayed, impatient_relayed = connect(run), connect(run)
    wait_for_held(run, 2, 2)
    assert request_to(run).response().status == 503
    assert is_dropped(connect(run))
    impatient.socket.close()
    impatient_relayed.close()
    wait_for_held(run, 2, 1)
    successor = tcp_node()
    consul.set([successor.entry()])
    assert patient.response().status == 307
    successor.serve(relayed)

    line = json.loads(run.wait_for_event("failover_completed"))
    report = status(run)["changes"][0]["failover"]
    assert report.items() >= {"held": 4, "abandoned": 2, "refused": 2}.items()
    assert line.items() >= report.items()
    assert "4 held, 2 gave up, 2 refused" in Page(run).text
    wait_for_count(run, "connections_closed_total", 1, reason="abandoned_hold")


def test_a_half_closed_request_still_gets_its_redirect(relaying, consul, node, request_to):
    run = relaying(None, "--hold", 60)
    client = request_to(run)
    client.socket.shutdown(socket.SHUT_WR)
    wait_for_held(run, 1, 0)
    consul.set([node.entry()])
    assert client.response().status == 307


def test_the_503_counter_starts_at_zero(relaying, node):
    samples = scrape(relaying(node)).samples
    counts = {
        labels["method"]: value for _, labels, value in samples if labels.get("code") == "503"}
    assert counts.items() >= {"GET": 0, "PUT": 0, "LIST": 0}.items()

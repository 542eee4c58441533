"""The leader is lost while its standbys wait for their storage, and respond to no probe."""

import contextlib
import socket

import pytest

from harness.consul import entry
from harness.http import Connection
from harness.metrics import scrape, wait_for_count
from harness.polling import wait_until
from harness.tcp import is_silent

REQUEST = b"GET /v1/x HTTP/1.1\r\nHost: localhost\r\n\r\n"


@pytest.fixture
def tls():
    return True


@pytest.fixture
def standby_count():
    return 2


@pytest.fixture
def leader_hosts():
    return ["127.0.0.1"]


@pytest.fixture
def nodes(fake_node, tls, standby_count):
    nodes = [fake_node(status, tls) for status in [200] + standby_count * [429]]
    yield nodes
    for node in nodes:
        node.probe_gate.set()


@pytest.fixture(params=["direct", "consul"])
def run(request, redirector, nodes, leader_hosts, consul, certificates, tls):
    leader, *standbys = nodes
    listed = [(host, leader.port, "active") for host in leader_hosts]
    listed += [("127.0.0.1", node.port, "standby") for node in standbys]
    consul.set([entry(f"vault-{port}", host, port, (tag,)) for host, port, tag in listed])
    scheme = "https" if tls else "http"
    discovery = {
        "direct": [f"--vault-addr={scheme}://{host}:{port}" for host, port, _ in listed],
        "consul": ["-S", "--target", "service", "--verify-target", consul.address]}[request.param]
    trust = ["--vault-cacert", certificates.ca] if tls else []
    run = redirector(
        "--bind", "127.0.0.1", "--admin", "127.0.0.1:0", *trust,
        "--hold", 600, "--probe-timeout", 4, *discovery, listeners=2)
    run.wait_for_event("active_node_changed")
    wait_until("the standbys", lambda: scrape(run)("vault_nodes", state="standby") == len(standbys))
    return run


def stall(nodes):
    # The leader is last: a standby's later response would count against it.
    for node in reversed(nodes):
        node.probe_gate.clear()
    wait_until("a blocked probe of each", lambda: all(node.blocked_probes for node in nodes))


@contextlib.contextmanager
def frozen(node):
    """Its kernel still accepts connections, but nothing responds to a ClientHello."""
    node.__exit__()
    with socket.create_server(("127.0.0.1", node.port)):
        yield


def assert_that_clients_wait_for_the_successor(run, nodes):
    leader, *standbys = nodes
    stall(nodes)
    with frozen(leader), Connection(run.port) as client:
        wait_until("a miss of each", lambda: scrape(run)("vault_nodes", state="unreachable") == 3)
        client.send(REQUEST)
        wait_until("a second miss", lambda: all(node.blocked_probes > 2 for node in standbys))
        assert is_silent(client.socket)
        wait_for_count(run, "http_requests_held", 1)
        standbys[0].status = 200
        standbys[0].probe_gate.set()
        assert client.response()["Location"] == f"{standbys[0].origin}/v1/x"


def test_clients_wait_while_two_standbys_complete_handshakes(run, nodes):
    assert_that_clients_wait_for_the_successor(run, nodes)


@pytest.mark.parametrize("leader_hosts", [["127.0.0.1", "localhost"]], ids=["listed twice"])
def test_a_second_pooled_connection_does_not_end_the_hold(run, nodes):
    """With a leader that is listed twice, a leader query follows each probe of a standby."""
    standby = nodes[1]
    # The next probe then overlaps that query, and opens another connection.
    standby.delay = 1.5
    answers = len(standby.answers)
    wait_until("two slow probes", lambda: len(standby.answers) > answers + 1)
    standby.delay = 0
    wait_until("two quick probes", lambda: len(standby.answers) > answers + 3)
    wait_until("both connections to be idle", lambda: standby.last_path == "/v1/sys/leader")
    assert standby.connections > 1
    assert_that_clients_wait_for_the_successor(run, nodes)


def assert_that_nobody_is_held(run, nodes, frozen_count):
    stall(nodes)
    with contextlib.ExitStack() as stack:
        for node in nodes[:frozen_count]:
            stack.enter_context(frozen(node))
        wait_until("three misses", lambda: nodes[-1].blocked_probes > 3)
        with Connection(run.port) as client:
            assert client.request("GET", "/v1/x")["Location"] == f"{nodes[0].origin}/v1/x"
        assert scrape(run)("http_requests_held_total") == 0


@pytest.mark.parametrize("frozen_count", [0, 2], ids=["all connect", "one standby connects"])
def test_nobody_is_held_after_the_second_miss_otherwise(run, nodes, frozen_count):
    assert_that_nobody_is_held(run, nodes, frozen_count)


@pytest.mark.parametrize("standby_count", [4])
def test_two_standbys_of_four_do_not_keep_the_hold(run, nodes):
    assert_that_nobody_is_held(run, nodes, frozen_count=3)


# With Consul, only nodes with TLS are probed.
@pytest.mark.parametrize(("run", "tls"), [("direct", False)], indirect=["run"])
def test_two_standbys_without_tls_do_not_keep_the_hold(run, nodes):
    assert_that_nobody_is_held(run, nodes, frozen_count=1)

"""`--vault-addr` with a name: each of its addresses is a node, however often they change.

The machine's own resolver looks the names up, in an /etc/hosts that belongs to the test.
"""

import contextlib
import datetime
import errno
import os
import pathlib
import signal
import socket
import subprocess

import pytest

from harness import rights
from harness.certs import Certificates
from harness.hosts import NAME, Hosts
from harness.metrics import scrape
from harness.polling import wait_until
from harness.redirector import Redirector
from harness.status import status
from harness.vault import StandInVault
from harness.watching import Watching

A, B, C = "127.0.1.2", "127.0.1.3", "127.0.1.4"


@pytest.fixture(scope="module")
def named(tmp_path_factory) -> Certificates:
    """A certificate for the name only, and for none of the addresses that the test uses."""
    return Certificates.make(tmp_path_factory.mktemp("named"), NAME)


@pytest.fixture
def nodes(named):
    """Nodes at A, B and C, all on the same port; none is active."""
    with contextlib.ExitStack() as stack:
        for _ in range(100):
            try:
                first = StandInVault(named, status=429, host=A)
                rest = [
                    StandInVault(named, status=429, host=each, port=first.port) for each in (B, C)]
                break
            except OSError as error:
                assert error.errno == errno.EADDRINUSE
        yield [stack.enter_context(each) for each in (first, *rest)]


@pytest.fixture
def start(redirector, named, nodes, hosts):
    runs: list[Watching] = []

    def start(*arguments, address=f"https://{NAME}", **options) -> Watching:
        run = redirector(
            "--bind", "127.0.0.1", "--admin", "127.0.0.1:0", "--vault-cacert", named.ca,
            "--vault-addr", f"{address}:{nodes[0].port}", *arguments, prefix=hosts.prefix,
            listeners=2, **options)
        runs.append(Watching(run, None))
        return runs[-1]

    yield start
    for run in runs:
        run.close()


def goes_to(run: Watching, origin: str | None):
    wait_until(f"the redirect to {origin}", lambda: run.origin() == origin)


def lookups(run: Watching, result: str = "ok") -> float:
    return scrape(run.run)("discovery_lookups_total", result=result)


def ask_again(run: Watching):
    """Makes the run look the name up again, and waits for the result."""
    # Only another lookup counts: one in progress may have read the old file.
    before = lookups(run) + lookups(run, "error")
    run.run.signal(signal.SIGHUP)
    wait_until("another lookup", lambda: lookups(run) + lookups(run, "error") > before)


def end(node: StandInVault):
    """Ends the connections to the node. Nothing listens there any more."""
    node.keeps_alive = False
    asked = node.requests
    wait_until("another question", lambda: node.requests > asked)
    node.__exit__()


def test_whoever_is_active_is_the_target_by_its_address(start, hosts, nodes):
    a, b, c = nodes
    hosts.say(A, B, C)
    b.status = 200
    run = start()
    goes_to(run, b.origin)
    assert {node["address"] for node in run.status()["nodes"]} == {
        each.origin.removeprefix("https://") for each in nodes}
    b.status, c.status = 429, 200
    goes_to(run, c.origin)
    # Each node is asked by the name that its certificate is for.
    assert {name for node in nodes for name in node.names} == {NAME}
    assert {host for node in nodes for host in node.hosts} == {f"{NAME}:{a.port}"}


def test_an_address_that_comes_is_found_without_a_signal(start, hosts, nodes, clock):
    a, b, c = nodes
    hosts.say(A, B)
    a.status = 200
    run = start(environment=clock.environment)
    goes_to(run, a.origin)
    hosts.say(B, C)
    clock.move(datetime.timedelta(), passed=datetime.timedelta(seconds=13))
    wait_until("the new one to be asked", lambda: c.requests)
    a.status, c.status = 429, 200
    goes_to(run, c.origin)


def test_a_node_that_fails_has_the_name_looked_up_at_once(start, hosts, nodes):
    a, b, c = nodes
    hosts.say(A, B)
    a.status = 200
    run = start("--probe-interval", "0.1")
    goes_to(run, a.origin)
    ask_again(run)
    hosts.say(A, C)
    end(b)
    probes = a.requests
    wait_until("the new one to be asked", lambda: c.requests)
    # The active node's probes are the program's own clock. Lookups are at least 10 of them apart,
    # and the periodic one would come after 75 or more.
    assert a.requests - probes < 50
    c.status = 200
    end(a)
    goes_to(run, c.origin)


def test_an_address_that_left_the_name_and_fails_is_forgotten(start, hosts, nodes, named):
    """Kubernetes may give it to another cluster's node."""
    a, b, _ = nodes
    hosts.say(A, B, C)
    a.status = 200
    run = start()
    goes_to(run, a.origin)
    end(a)
    b.status, b.active_time = 200, "2026-11-22T01:00:00Z"
    goes_to(run, b.origin)
    hosts.say(B, C)
    ask_again(run)
    # When the second answer counts, the first one has been acted on.
    ask_again(run)
    with StandInVault(named, host=A, port=a.port) as other:
        other.active_time = "2026-11-22T02:00:00Z"
        seen = b.requests
        wait_until("more probes", lambda: b.requests > seen + 30)
        assert (other.requests, run.origin()) == (0, b.origin)


def test_one_address_is_a_node_of_that_name(start, hosts, nodes):
    a, b, _ = nodes
    hosts.say(A)
    a.status = 200
    run = start()
    goes_to(run, f"https://{NAME}:{a.port}")
    # The name moves to B, whatever A still says.
    hosts.say(B)
    ask_again(run)
    goes_to(run, None)
    b.status = 200
    goes_to(run, f"https://{NAME}:{a.port}")
    # By now, a health check that was on its way to the old address has arrived.
    ask_again(run)
    asked, seen = a.requests, b.requests
    wait_until("more probes", lambda: b.requests > seen + 5)
    assert a.requests == asked
    # The name gets a second address, and stands for two nodes from then on.
    hosts.say(A, B)
    ask_again(run)
    a.status = 429
    goes_to(run, b.origin)


@rights.IPV6.mark
def test_an_address_of_each_family_is_one_node(start, hosts, nodes):
    a = nodes[0]
    a.status = 200
    # Nothing listens at the first address.
    hosts.say("::1", A)
    run = start()
    goes_to(run, f"https://{NAME}:{a.port}")
    assert [node["state"] for node in run.status()["nodes"]] == ["active"]


def test_an_address_without_a_route_does_not_keep_a_dead_node(start, hosts, nodes, named):
    a = nodes[0]
    a.status = 200
    # TCP has no route to a multicast address, on any machine.
    hosts.say(A, "ff02::1")
    with StandInVault(named, status=429) as standby:
        run = start("--vault-addr", standby.origin)
        goes_to(run, f"https://{NAME}:{a.port}")
        end(a)
        goes_to(run, None)


def test_a_template_sends_to_what_the_address_is_called(start, hosts, nodes):
    a, b, c = nodes
    hosts.say(A, B, C, vault_0=A, vault_1=B)
    b.status = 200
    run = start("--target-template", "https://{node}.vault.example.com:{port}")
    goes_to(run, f"https://vault-1.vault.example.com:{a.port}")
    b.status, a.status = 429, 200
    goes_to(run, f"https://vault-0.vault.example.com:{a.port}")
    # C has only the name that all three share.
    a.status, c.status = 429, 200
    goes_to(run, f"https://vault.vault.example.com:{a.port}")


def test_and_says_which_node_has_no_name(start, hosts, nodes):
    run = start("--target-template", "https://{node}.example.com", address="https://127.0.1.4")
    nodes[2].status = 200
    reasons = lambda: [node["reason"] for node in run.status()["nodes"]]
    wait_until("the reason", lambda: reasons() == [
        "its address has no name in reverse DNS, which {node} in --target-template needs"])
    assert run.origin() is None


def test_a_name_that_cannot_be_looked_up_is_looked_up_again(start, hosts, nodes):
    b = nodes[1]
    b.status = 200
    run = start()
    run.run.wait_for_event("dns_failed")
    assert run.origin() is None
    # The line comes a moment before /status says so.
    states = lambda: [node["state"] for node in run.status()["nodes"]]
    wait_until("/status", lambda: states() == ["unreachable"])
    assert NAME in run.status()["discovery"]["last_error"]
    hosts.say(A, B)
    goes_to(run, b.origin)
    run.run.wait_for_event("dns_recovered")
    # The known addresses stay if the name servers do not answer.
    hosts.say()
    failed = lookups(run, "error")
    run.run.signal(signal.SIGHUP)
    wait_until("a lookup that fails", lambda: lookups(run, "error") > failed)
    seen = b.requests
    wait_until("more probes", lambda: b.requests > seen + 2)
    assert run.origin() == b.origin
    # But clients need the name, too.
    warns = lambda: any(
        problem["text"].startswith(f"clients may not be able to resolve {NAME}: ")
        for problem in status(run.run)["problems"])
    wait_until("a warning for operators", warns)
    hosts.say(A, B)
    wait_until("its end", lambda: not warns())


@rights.LOW_PORT.mark
def test_a_name_server_that_says_nothing_delays_nobody(redirector, named, nodes, hosts):
    """Meanwhile another name is found, a signal works, and the end does not wait for the lookup."""
    hosts.say(A)
    nodes[0].status = 200
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as server:
        address = f"127.{os.getpid() >> 8 & 255}.{os.getpid() & 255}.53"
        server.bind((address, 53))
        server.settimeout(60)
        hosts.ask(address)
        words = [word for name in ("silent.test", NAME)
                 for word in ("--vault-addr", f"https://{name}:{nodes[0].port}")]
        run = redirector(
            "--bind", "127.0.0.1", "--vault-cacert", named.ca, *words, prefix=hosts.prefix)
        with contextlib.closing(Watching(run, None)) as watching:
            goes_to(watching, f"https://{NAME}:{nodes[0].port}")
            server.recv(512)
            asked = nodes[0].connections
            run.signal(signal.SIGHUP)
            wait_until("another connection", lambda: nodes[0].connections > asked)
            assert watching.origin() == f"https://{NAME}:{nodes[0].port}"
            threads = pathlib.Path(f"/proc/{run.pid}/task")
            # The resolver gives up after a while, and is asked again a second later.
            wait_until("a lookup", lambda: "lookup\n" in [
                file.read_text() for file in threads.glob("*/comm") if file.exists()])
            assert run.stop() == 0


def test_print_target_asks_at_every_address(binary, hosts, named, nodes):
    hosts.say(A, B, C)
    nodes[2].status = 200
    command = [*hosts.prefix, binary, "--print-target", "--vault-cacert", named.ca,
               "--vault-addr", f"https://{NAME}:{nodes[0].port}"]
    result = subprocess.run(command, capture_output=True, text=True, timeout=120)
    assert result.returncode == 0, result.stderr
    assert result.stdout.splitlines()[-1] == f"target: {nodes[2].origin}"
    assert all(each.origin in result.stdout for each in nodes)


@pytest.mark.parametrize(("template", "what"), [
    ("https://vault.example.com",
     "names one target for all nodes; write {node}, {ip} or {address}"),
    ("https://{node}.{dc}.example.com",
     "{dc} is known only to Consul, which is not used"),
])
def test_a_template_that_does_not_fit_is_wrong_use(binary, template, what):
    result = subprocess.run(
        [binary, "--vault-addr", "https://vault.test:8200", "--target-template", template],
        capture_output=True, text=True, timeout=60)
    assert result.returncode == 64
    assert result.stderr.strip().endswith(f"--target-template: {what}")

"""What docs/discovery.md says about OpenBao's standbys, on a real cluster.

Raft reaches the third node through a relay. While that is stalled, the node learns of no write, but
still answers reads and forwards writes. So no result depends on the speed of the machine.
"""

import re
import subprocess

import pytest

from harness import handbook
from harness.counter import CLIENTS, CheckAndSet, Client, Counter, OwnIndex, SharedIndex, Tally
from harness.openbao import Cluster
from harness.polling import wait_until
from harness.roundrobin import RoundRobin

pytestmark = pytest.mark.slow

LISTENER = 'listener "tcp" {'


@pytest.fixture(scope="module")
def cluster(tmp_path_factory, certificates):
    """Its first node is active, and `cluster.relay` is in front of the third."""
    scratch = tmp_path_factory.mktemp("openbao")
    cluster = Cluster(scratch, certificates)
    third = cluster.nodes[2]
    with RoundRobin(scratch, [third.cluster_port]) as cluster.relay, cluster:
        third.configure(f"//127.0.0.1:{third.cluster_port}", f"//127.0.0.1:{cluster.relay.port}")
        for node in cluster.nodes:
            node.configure(LISTENER, f"{LISTENER}\ndisable_unauthed_generate_root_endpoints=false")
            # With longer timeouts, a busy machine causes no election.
            node.configure("performance_multiplier = 1", "performance_multiplier = 5")
        cluster.serve()
        cluster.mount_kv()
        wait_until("the standby to answer reads itself", lambda: reads_itself(cluster))
        yield cluster


def reads_itself(cluster: Cluster) -> bool:
    """A standby forwards all requests for a moment after its start."""
    counter = Counter(cluster)
    with cluster.relay.stalled():
        return counter.count(cluster.nodes[2].port, 2).stale > 0


@pytest.fixture
def standby(cluster):
    with Client(cluster, cluster.nodes[2].port) as client:
        yield client


@pytest.fixture
def active(cluster):
    with Client(cluster, cluster.wait_for_active().port) as client:
        yield client


def test_round_robin_loses_updates(cluster, tmp_path):
    counter = Counter(cluster)
    ports = [node.port for node in cluster.nodes]
    with RoundRobin(tmp_path, ports) as balancer, cluster.relay.stalled():
        # The last of these clients gets the third node, reads 0, and writes 1.
        assert counter.count(balancer.port, 15).lost == 14


def test_the_redirector_loses_none(cluster, redirector, certificates):
    run = redirector(
        "--bind", "127.0.0.1", "-c", certificates.chain, "-k", certificates.key,
        *(f"--vault-addr={node.api}" for node in reversed(cluster.nodes)),
        "--vault-cacert", certificates.ca, holds=True)
    counter = Counter(cluster)
    with cluster.relay.stalled():
        tally = counter.count(run.port, 2 * CLIENTS)
    assert (tally.acknowledged, tally.stale, tally.lost) == (2 * CLIENTS, 0, 0)


@pytest.mark.parametrize("kind, expected", [
    (Counter, Tally(acknowledged=3, stale=1, lost=1)),
    (CheckAndSet, Tally(acknowledged=2, stale=1, refused=1)),
    (OwnIndex, Tally(acknowledged=3, stale=1, lost=1)),
    (SharedIndex, Tally(acknowledged=3)),
])
def test_what_protects_the_write_of_another_client(cluster, active, standby, kind, expected):
    counter = kind(cluster)
    counter.increment(standby)
    fields = {"X-Vault-Index": standby.index, "X-Vault-Inconsistent": "fail"}
    wait_until(
        "the standby to have that write",
        lambda: standby.call("GET", "secret/config", fields=fields).status == 200)
    counter.wait_for_all_nodes()
    with cluster.relay.stalled():
        counter.increment(active)
        counter.increment(standby)
    assert counter.tally() == expected


def test_its_own_index_protects_a_client_s_own_write(cluster, standby):
    counter = OwnIndex(cluster)
    with cluster.relay.stalled():
        counter.increment(standby)
        counter.increment(standby)
    assert counter.tally() == Tally(acknowledged=2)


def test_a_standby_takes_approle_logins_and_wraps_answers(standby, active):
    secrets = {"role_id": "app", "secret_id": "word"}
    for path, body in (
        ("sys/auth/approle", {"type": "approle"}), ("auth/approle/role/app", secrets),
        ("auth/approle/role/app/custom-secret-id", secrets),
    ):
        assert active.call("POST", path, body).status in (200, 204)
    wait_until("a login", lambda: standby.call("POST", "auth/approle/login", secrets).status == 200)
    wrap = {"X-Vault-Wrap-TTL": "60"}
    assert standby.call("GET", "auth/approle/role/app/role-id", fields=wrap).body["wrap_info"]


@pytest.mark.parametrize("path", ["sys/generate-root/attempt", "sys/generate-root-token/attempt"])
def test_a_standby_forwards_the_start_of_generate_root(standby, active, path):
    assert standby.call("PUT", path).status == 200
    state = active.call("GET", path).body
    active.call("DELETE", path)
    assert state.get("data", state)["started"]


def test_a_standby_that_forwards_health_checks_is_not_taken_for_active(cluster, binary, standby):
    third = cluster.nodes[2]
    third.configure(LISTENER, f"{LISTENER}\nconsistency_missing_header_forward = true")
    cluster.kill(third)
    cluster.restart(third)
    wait_until("a forwarded check", lambda: standby.call("GET", "sys/health").status == 200)
    found = subprocess.run(
        [binary, "--print-target", "--vault-addr", third.api, "--probe-timeout", "60",
         "--vault-cacert", cluster.certificates.ca], capture_output=True, text=True, timeout=120)
    assert "it says that it is standby" in found.stdout


def lost_in(section: str, *options: str) -> dict[str, str]:
    """Runs the section's command with few increments; returns what each row has lost."""
    command, = handbook.commands("discovery", section)
    output = subprocess.check_output(
        [*command.split(), "--increments", "32", *options], cwd=handbook.REPOSITORY, text=True)
    return dict(re.findall(r"(?m)^(r.*?)  +\d+ +(\d+)", output))


def test_the_page_s_command_counts():
    lost = lost_in("Standby reads")
    assert "round robin" in lost and lost["redirector"] == "0"


def test_the_page_s_remedies_work():
    section = "Other remedies"
    lost = lost_in(section, "--failovers", "1")
    assert "redirector, failovers: 1" in lost
    for row in handbook.table("discovery", section):
        if row["lost of 2,000"] == "0":
            assert lost["round robin, " + row["round robin with"].replace("`", "")] == "0"

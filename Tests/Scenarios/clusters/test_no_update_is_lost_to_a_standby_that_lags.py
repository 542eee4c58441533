"""What docs/design/performance.md says about OpenBao's standbys, on a real cluster.

Raft reaches the third node through a relay. While that is stalled, the node learns of no write, but
still answers reads and forwards writes. So no result depends on the speed of the machine.
"""

import re
import subprocess

import pytest

from harness import handbook
from harness.counter import CLIENTS, Client, Counter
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


def test_the_redirector_loses_none(cluster, redirector, certificates):
    run = redirector(
        "--bind", "127.0.0.1", "-c", certificates.chain, "-k", certificates.key,
        *(f"--vault-addr={node.api}" for node in reversed(cluster.nodes)),
        "--vault-cacert", certificates.ca, holds=True)
    counter = Counter(cluster)
    with cluster.relay.stalled():
        tally = counter.count(run.port, 2 * CLIENTS)
    assert (tally.acknowledged, tally.stale, tally.lost) == (2 * CLIENTS, 0, 0)


def test_a_standby_that_forwards_health_checks_is_not_taken_for_active(cluster, binary, standby):
    third = cluster.nodes[2]
    third.configure(LISTENER, f"{LISTENER}\nconsistency_missing_header_forward = true")
    cluster.kill(third)
    cluster.restart(third)
    wait_until("a forwarded check", lambda: standby.call("GET", "sys/health").status == 200)
    found = subprocess.run(
        [binary, "--print-target", "--vault-addr", third.api, "--probe-timeout", "60",
         "--vault-cacert", cluster.certificates.ca], capture_output=True, text=True, timeout=120)
    assert "no: standby" in found.stdout


def lost_in(page: str, section: str, *options: str) -> dict[str, str]:
    """Runs the section's command with few increments; returns what each row has lost."""
    command, = handbook.commands(page, section)
    output = subprocess.check_output(
        [*command.split(), "--increments", "32", *options], cwd=handbook.REPOSITORY, text=True)
    return dict(re.findall(r"(?m)^(r.*?)  +\d+ +(\d+)", output))


def test_the_page_s_command_counts():
    lost = lost_in("design/performance", "Standby reads")
    assert "round robin" in lost and lost["redirector"] == "0"


def test_the_page_s_remedies_work():
    page, section = "../scripts/benchmarks/README", "Remedies for stale reads"
    lost = lost_in(page, section, "--failovers", "1")
    assert "redirector, failovers: 1" in lost
    for row in handbook.table(page, section):
        if row["loses updates"] == "no":
            assert lost["round robin, " + row["round robin with"].replace("`", "")] == "0"

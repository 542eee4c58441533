"""A second cluster shows in the log, the metrics and the status, in each mode that has probes.

ClusterAffinityTests has the rules by which one is chosen.
"""

import pytest

from harness.consul import entry
from harness.discovery import (
    assert_target_stays, logged, wait_for_node, wait_for_target, was_target)
from harness.metrics import wait_for_count
from harness.polling import wait_until
from harness.status import Page, status

OURS, OTHER = "11111111-aaaa-4aaa-8aaa-111111111111", "22222222-bbbb-4bbb-8bbb-222222222222"
EARLIER, LATER = "2026-11-22T01:00:00Z", "2026-11-22T02:00:00Z"


@pytest.fixture(params=["direct", "consul", "seed"])
def start(request, probing, consul):
    """Starts a run that probes these nodes, in each mode that has probes."""

    def start(*nodes, arguments=(), **options):
        if request.param == "consul":
            consul.set([
                entry(f"vault-{node.port}", port=node.port,
                      tags=("active",) if node.status == 200 else ("standby",))
                for node in nodes])
            words = ["-IS", "--verify-target", consul.address]
        else:
            flag = "--vault-addr" if request.param == "direct" else "--vault-seed"
            words = [flag, ",".join(node.origin for node in nodes)]
        return probing(*words, "--probe-interval", "0.1", *arguments, **options)

    return start


@pytest.fixture
def cluster_of(fake_node):
    """Fake nodes with these health statuses, which all name the first as their leader."""

    def make(cluster_id: str | None, *statuses: int, **attributes):
        since = EARLIER if cluster_id == OURS else LATER
        nodes = [
            fake_node(each, cluster_id=cluster_id, active_time=since, **attributes)
            for each in statuses]
        for node in nodes:
            node.leader = nodes[0].origin
        return nodes

    return make


def cluster_warnings(run) -> list[str]:
    texts = [problem["text"] for problem in status(run.run)["problems"]]
    return [text for text in texts if "cluster" in text]


def test_a_node_initialised_by_mistake_is_reported(start, cluster_of):
    a, b = cluster_of(OURS, 200, 429)
    [stray] = cluster_of(OTHER, 501)
    run = start(a, b, stray)
    wait_for_target(run, a.origin)
    assert run.metrics()("clusters") == 1 and not cluster_warnings(run)

    stray.status = 200
    assert_target_stays(run, a.origin, stray)
    assert "level=warn" in run.run.wait_for_event("multiple_clusters")
    wait_for_node(run, stray.origin, reason="another cluster")
    wait_for_count(run.run, "clusters", 2)
    assert wait_until("a warning", lambda: cluster_warnings(run))[0] in Page(run.run).text

    assert not was_target(run, stray.origin) and not logged(run, "cluster_changed")
    assert len(logged(run, "multiple_clusters")) == 1

    stray.status = 503
    wait_for_count(run.run, "clusters", 1)
    wait_until("the warning to end", lambda: not cluster_warnings(run))

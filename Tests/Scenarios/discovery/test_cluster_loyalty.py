"""Clients stay with one cluster, which is identified by the cluster_id of its nodes."""

import pytest

from harness.consul import entry
from harness.discovery import (
    assert_target_stays, logged, wait_for_node, wait_for_reason, wait_for_target, was_target)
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


def test_a_node_initialised_by_mistake_gets_no_client(start, cluster_of):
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

    # An election, during which only one standby is left.
    a.status = 503
    wait_for_target(run, None)
    assert_target_stays(run, None, stray, b)
    b.status, b.leader = 200, b.origin
    wait_for_target(run, b.origin)
    assert not was_target(run, stray.origin) and not logged(run, "cluster_changed")
    assert len(logged(run, "multiple_clusters")) == 1

    stray.status = 503
    wait_for_count(run.run, "clusters", 1)
    wait_until("the warning to end", lambda: not cluster_warnings(run))


def test_a_larger_cluster_does_not_take_over(start, cluster_of):
    [ours], others = cluster_of(OURS, 200), cluster_of(OTHER, 503, 503, 503)
    run = start(ours, *others)
    wait_for_target(run, ours.origin)
    for node, code in zip(others, (200, 429, 429), strict=True):
        node.status = code
    assert_target_stays(run, ours.origin, *others)


def test_a_cold_start_takes_the_cluster_with_most_unsealed_nodes(start, cluster_of):
    """The other cluster has more nodes, responds first, and became active later."""
    ours, others = cluster_of(OURS, 200, 429, delay=0.3), cluster_of(OTHER, 200, 503, 503)
    run = start(*others, *ours)
    wait_for_target(run, ours[0].origin)
    assert not was_target(run, others[0].origin)


def test_a_cold_start_during_an_election_waits_for_it(start, cluster_of):
    ours, [stray] = cluster_of(OURS, 429, 429), cluster_of(OTHER, 200)
    for node in ours:
        node.leader = ""
    run = start(stray, *ours)
    assert_target_stays(run, None, stray, *ours)
    ours[0].status, ours[0].leader = 200, ours[0].origin
    wait_for_target(run, ours[0].origin)
    assert not was_target(run, stray.origin)


def test_a_tie_at_a_cold_start_is_a_503_with_the_reason(start, cluster_of):
    (a, b), [other] = cluster_of(OURS, 200, 503), cluster_of(OTHER, 200)
    run = start(a, b, other)
    assert_target_stays(run, None, a, other)
    wait_for_reason(run, "--cluster-id")
    assert not was_target(run, a.origin)
    b.status = 429
    wait_for_target(run, a.origin)
    assert not was_target(run, other.origin)


def test_a_pinned_cluster_is_never_left(start, cluster_of):
    [ours], others = cluster_of(OURS, 200), cluster_of(OTHER, 200, 429)
    run = start(*others, ours, arguments=["--cluster-id", OURS])
    wait_for_target(run, ours.origin)
    ours.status = 503
    wait_for_target(run, None)
    assert_target_stays(run, None, ours, *others)
    wait_for_node(run, others[0].origin, reason="another cluster")
    assert not was_target(run, others[0].origin)


def test_a_replacement_is_followed_with_a_warning_and_kept(start, cluster_of):
    old, (new, standby) = cluster_of(OURS, 200, 429), cluster_of(OTHER, 503, 503)
    run = start(*old, new, standby)
    wait_for_target(run, old[0].origin)
    new.status, standby.status = 200, 429
    assert_target_stays(run, old[0].origin, new, standby)
    for node in old:
        node.status = 503
    wait_for_target(run, new.origin)
    line = run.run.wait_for_event("cluster_changed")
    assert "level=warn" in line and OTHER in line
    old[0].status, old[1].status = 200, 429
    assert_target_stays(run, new.origin, *old)


def test_a_listed_stray_gets_no_client_during_a_reboot(start, cluster_of, clock):
    ours, [stray] = cluster_of(OURS, 200, 429, 429), cluster_of(OTHER, 200)
    run = start(*ours, stray, environment=clock.environment)
    wait_for_target(run, ours[0].origin)
    assert_target_stays(run, ours[0].origin, stray, *ours)
    for node in ours:
        node.status = 503
    wait_for_reason(run, "served beside the old cluster")
    clock.skip_to(31)
    assert_target_stays(run, None, stray)
    wait_for_reason(run, "set --cluster-id")
    ours[0].status = 200
    wait_for_target(run, ours[0].origin)
    assert not was_target(run, stray.origin)


def test_an_unknown_lone_node_is_followed_after_a_delay(start, cluster_of, clock):
    old, [new] = cluster_of(OURS, 200, 429), cluster_of(OTHER, 503)
    run = start(*old, new, environment=clock.environment)
    wait_for_target(run, old[0].origin)
    assert_target_stays(run, old[0].origin, *old, count=3)
    for node in old:
        node.status = 503
    wait_for_count(run.run, "clusters", 0)
    new.status = 200
    wait_for_reason(run, "after 30 s")
    assert run.origin() is None
    clock.skip_to(31)
    wait_for_target(run, new.origin)


@pytest.mark.parametrize("statuses", [[200], [200, 429, 429]], ids=["dev server", "restore"])
def test_a_new_id_on_all_nodes_is_followed_without_delay(start, cluster_of, statuses):
    nodes = cluster_of(OURS, *statuses)
    run = start(*nodes)
    wait_for_target(run, nodes[0].origin)
    for node in nodes:
        node.cluster_id = OTHER
    run.run.wait_for_event("cluster_changed")
    wait_for_target(run, nodes[0].origin)
    assert not any("after 30 s" in line for line in run.run.lines)


@pytest.mark.no_sanitizer("an instrumented build does not finish each probe before it is overdue")
def test_a_clone_loses_to_the_leader_that_most_nodes_name(start, cluster_of):
    ours, [clone] = cluster_of(OURS, 200, 429, 429), cluster_of(OURS, 503)
    clone.active_time = LATER
    run = start(clone, *ours)
    wait_for_target(run, ours[0].origin)
    clone.status = 200
    assert "level=warn" in run.run.wait_for_event("multiple_active_nodes")
    assert_target_stays(run, ours[0].origin, clone)
    cold = start(clone, *ours, arguments=["--cluster-id", OURS])
    wait_for_target(cold, ours[0].origin)
    assert not was_target(run, clone.origin) and not was_target(cold, clone.origin)


def test_a_dr_promotion_is_followed(start, cluster_of):
    [primary], secondary = cluster_of(OURS, 200), cluster_of(OTHER, 472, 472)
    run = start(*secondary, primary)
    wait_for_target(run, primary.origin)
    assert_target_stays(run, primary.origin, *secondary, count=3)
    assert run.metrics()("clusters") == 1 and not logged(run, "multiple_clusters")
    primary.status = 472
    secondary[0].status, secondary[1].status = 200, 429
    wait_for_target(run, secondary[0].origin)
    run.run.wait_for_event("cluster_changed")


def test_a_node_without_a_cluster_id_stays_eligible(start, cluster_of):
    [ours], [anonymous] = cluster_of(OURS, 200), cluster_of(None, 429)
    run = start(ours, anonymous)
    wait_for_target(run, ours.origin)
    ours.status, anonymous.status = 429, 200
    wait_for_target(run, anonymous.origin)


def test_a_node_without_a_cluster_id_is_rejected_if_one_is_pinned(start, cluster_of):
    [anonymous] = cluster_of(None, 200)
    run = start(anonymous, arguments=["--cluster-id", OURS])
    assert_target_stays(run, None, anonymous)
    wait_for_reason(run, "cluster")


def test_the_target_that_is_initialised_anew_loses_its_clients(start, cluster_of):
    a, b = cluster_of(OURS, 200, 429)
    run = start(a, b)
    wait_for_target(run, a.origin)
    a.cluster_id = OTHER
    wait_for_target(run, None)
    wait_for_node(run, a.origin, reason="another cluster")

"""Seeds, cluster loyalty and rate-limit quotas, with real OpenBao and real Vault."""

import contextlib

import pytest

from harness import real
from harness.certs import Certificates
from harness.discovery import logged, wait_for_node, wait_for_reason, wait_for_target, was_target
from harness.hosts import NAME
from harness.metrics import wait_for_count
from harness.openbao import Cluster, Node
from harness.polling import wait_until
from harness.ports import Port
from harness.watching import Watching

OPENBAO = pytest.param("openbao", marks=pytest.mark.slow)
VAULT = pytest.param("vault", marks=pytest.mark.vault)


@pytest.fixture(scope="module", params=[OPENBAO, VAULT])
def new_cluster(request, tmp_path_factory, certificates):
    """Makes a cluster that has not been started yet."""
    options = {}
    if request.param == "vault":
        options = {"program": real.program("vault"), "settings": "disable_mlock = true\n"}
    return lambda size, certificates=certificates, **more: Cluster(
        tmp_path_factory.mktemp(request.param), certificates, size, **options, **more)


@pytest.fixture(scope="module")
def cluster(new_cluster):
    with new_cluster(3) as cluster:
        cluster.serve()
        yield cluster


def follow(run: Watching, cluster: Cluster, other_than: Node | None = None) -> Node:
    """Waits until the redirect names the active node, and returns that node."""

    def target() -> Node | None:
        active = cluster.active()
        return active if active not in (None, other_than) and run.origin() == active.api else None

    return wait_until("the redirect to follow", target, 120, interval=0.05)


def step_down(run: Watching, cluster: Cluster, node: Node):
    """Repeats the step-down until another node wins the election."""
    while follow(run, cluster) is node:
        cluster.step_down()


def standbys(cluster: Cluster) -> list[Node]:
    cluster.wait_until_whole()
    active = cluster.wait_for_active()
    return [node for node in cluster.nodes if node is not active]


@pytest.mark.parametrize("event", ["step-down", "kill", "seal"])
def test_one_standby_as_the_seed_follows(probing, cluster, event):
    run = probing("--vault-seed", standbys(cluster)[0].api)
    old = follow(run, cluster)
    if event == "step-down":
        step_down(run, cluster, old)
    elif event == "kill":
        cluster.kill(old)
        follow(run, cluster, other_than=old)
        cluster.restart(old)
    else:
        cluster.seal(old)
        follow(run, cluster, other_than=old)
        cluster.unseal(old)


def test_a_stray_cluster_gets_no_request(probing, cluster, new_cluster):
    cluster.wait_until_whole()
    with new_cluster(1) as stray:
        stray.start()
        [node] = stray.nodes
        urls = ",".join(each.api for each in (node, *cluster.nodes))
        running = probing("--vault-addr", urls)
        follow(running, cluster)
        stray.initialize()
        stray.unseal_all()
        # These two start with both clusters active.
        runs = [running, probing("--vault-addr", urls), probing("--vault-seed", urls)]
        for run in runs:
            old = follow(run, cluster)
            wait_for_count(run.run, "clusters", 2)
            wait_for_node(run, node.api, reason="another cluster")
        cluster.kill(old)
        for run in runs:
            follow(run, cluster, other_than=old)
        cluster.restart(old)
        assert not any(was_target(run, node.api) for run in runs)


def test_a_listed_stray_gets_no_request_during_a_reboot(probing, cluster, new_cluster, clock):
    cluster.wait_until_whole()
    with new_cluster(1) as stray:
        node = stray.serve()
        urls = ",".join(each.api for each in (node, *cluster.nodes))
        runs = [
            probing(flag, urls, environment=clock.environment)
            for flag in ("--vault-addr", "--vault-seed")]
        for run in runs:
            follow(run, cluster)
            wait_for_count(run.run, "clusters", 2)
        for each in cluster.nodes:
            cluster.kill(each)
            wait_for_node(runs[0], each.api, "refusing")
        for run in runs:
            wait_for_node(run, node.api, reason="the last cluster had several")
        clock.skip_to(31)
        for each in cluster.nodes:
            cluster.restart(each, unseal=False)
        assert [run.origin() for run in runs] == [None, None]
        for each in cluster.nodes:
            cluster.unseal(each)
        for run in runs:
            follow(run, cluster)
            assert not was_target(run, node.api)


@pytest.mark.parametrize("is_one_late", [False, True], ids=["all-unsealed", "one-unsealed-late"])
@pytest.mark.slow
def test_a_clone_keeps_its_clients_from_the_source(
    probing, cluster, new_cluster, tmp_path, is_one_late
):
    cluster.wait_until_whole()
    with new_cluster(3) as clone:
        clone.serve()
        seeds = ",".join(node.api for node in clone.nodes)
        saving = "--vault-seed", seeds, "--state-file", tmp_path / "state.json"
        first = probing(*saving)
        follow(first, clone)
        # No probe may arrive during the restore.
        first.close()
        first.run.stop()
        clone.restore_from(cluster)
        # Until its first election, the clone names the leader of the source.
        clone.unseal(clone.nodes[0])
        runs = restarted, cold = probing(*saving), probing("--vault-seed", seeds)
        for run in runs:
            source = follow(run, cluster)
        clone.unseal(clone.nodes[1])
        if not is_one_late:
            clone.unseal(clone.nodes[2])
        for run in runs:
            old = follow(run, clone)
            run.run.wait_for_event("multiple_active_nodes")
            wait_for_node(run, source.api, reason="may be a clone")
        assert logged(restarted, "cluster_changed") and not logged(cold, "cluster_changed")
        seen = [len(run.run.lines) for run in runs]
        clone.kill(old)
        if is_one_late:
            # It has missed the first election, and so still names the source's leader.
            clone.unseal(clone.nodes[2])
        for run, count in zip(runs, seen, strict=True):
            follow(run, clone, other_than=old)
            assert not any(f"to={source.api}" in line for line in run.run.lines[count:])


@pytest.mark.slow
def test_a_dns_seed_survives_a_replacement_without_step_down(probing, new_cluster, hosts, tmp_path):
    named = Certificates.make(tmp_path / "named", NAME)
    with (
        contextlib.closing(Port(*(f"127.0.2.{number}" for number in range(1, 6)))) as port,
        new_cluster(3, named, shared_port=port.number) as cluster,
    ):
        leader = cluster.serve()
        old = standbys(cluster)
        hosts.say(*(node.own_host for node in cluster.nodes))
        by_name, by_node = (
            probing("--vault-seed", seed, "--vault-cacert", named.ca, prefix=hosts.prefix)
            for seed in (f"https://{NAME}:{port.number}", old[0].api))
        for run in (by_name, by_node):
            follow(run, cluster)
        for node in old:
            cluster.add()
            cluster.remove(node)
            hosts.say(*(each.own_host for each in cluster.nodes))
        by_node.run.wait_for_event("last_known_node")
        cluster.kill(leader)
        hosts.say(*(node.own_host for node in cluster.nodes if node is not leader))
        follow(by_name, cluster, other_than=leader)


def test_http_to_a_tls_node_is_explained(probing, cluster):
    run = probing("--vault-addr", f"http://127.0.0.1:{cluster.nodes[0].port}")
    wait_for_reason(run, "https://")


@pytest.mark.slow
def test_a_seed_survives_the_replacement_of_every_node(probing, new_cluster):
    with new_cluster(3) as cluster:
        cluster.serve()
        seed, other = standbys(cluster)
        run = probing("--vault-seed", seed.api)
        for node in (seed, other, follow(run, cluster)):
            cluster.add()
            step_down(run, cluster, node)
            cluster.remove(node)
        step_down(run, cluster, follow(run, cluster))


def test_a_node_under_a_rate_limit_quota_stays_the_target(probing, new_cluster):
    with new_cluster(1) as cluster:
        node = cluster.serve()
        runs = [probing(flag, node.api) for flag in ("--vault-addr", "--vault-seed")]
        for run in runs:
            wait_for_target(run, node.api)
        config = {"rate_limit_exempt_paths": [], "enable_rate_limit_response_headers": True}
        assert cluster.call(node, "POST", "sys/quotas/config", config).status == 204
        quota = {"rate": 1, "interval": "1h"}
        assert cluster.call(node, "POST", "sys/quotas/rate-limit/global", quota).status == 204
        for run in runs:
            wait_for_node(run, node.api, "rate-limited")
            wait_for_reason(run, "rate limit quota exceeded")
            assert run.origin() == node.api

"""Seeds, cluster loyalty and rate-limit quotas, with real OpenBao and real Vault."""

import pytest

from harness import real
from harness.discovery import wait_for_node, wait_for_reason, wait_for_target, was_target
from harness.metrics import wait_for_count
from harness.openbao import Cluster, Node
from harness.polling import wait_until
from harness.watching import Watching

OPENBAO = pytest.param("openbao", marks=pytest.mark.slow)
VAULT = pytest.param("vault", marks=pytest.mark.vault)


@pytest.fixture(scope="module", params=[OPENBAO, VAULT])
def new_cluster(request, tmp_path_factory, certificates):
    """Makes a cluster that has not been started yet."""
    options = {}
    if request.param == "vault":
        options = {"program": real.program("vault"), "settings": "disable_mlock = true\n"}
    return lambda size: Cluster(
        tmp_path_factory.mktemp(request.param), certificates, size, **options)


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


def test_http_to_a_tls_node_is_explained(probing, cluster):
    run = probing("--vault-addr", f"http://127.0.0.1:{cluster.nodes[0].port}")
    wait_for_reason(run, "https://")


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

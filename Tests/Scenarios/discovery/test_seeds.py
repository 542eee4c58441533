"""--vault-seed: the address in /v1/sys/leader is a hint, which is checked and probed."""

import contextlib
import subprocess

import pytest

from harness.certs import Certificates
from harness.discovery import (
    assert_target_stays, logged, wait_for_reason, wait_for_target, was_target)
from harness.metrics import wait_for_count
from harness.polling import wait_until
from harness.ports import Port
from harness.roundrobin import RoundRobin
from harness.status import Page
from harness.vault import StandInVault


@pytest.fixture
def seeded(probing):
    def start(*seeds: StandInVault | str, arguments=(), **options):
        urls = [getattr(seed, "origin", seed) for seed in seeds]
        words = [word for url in urls for word in ("--vault-seed", url)]
        return probing(*words, "--probe-interval", "0.1", *arguments, **options)

    return start


def elect(leader: StandInVault, *standbys: StandInVault):
    for node in standbys:
        node.status, node.leader = 429, leader.origin
    leader.status, leader.leader = 200, leader.origin


def wait_for_requests(node: StandInVault, count: int = 6):
    goal = node.requests + count
    wait_until(f"{count} more requests", lambda: node.requests >= goal)


def test_a_standby_leads_to_each_new_leader(seeded, fake_node):
    seed, a, b = (fake_node(429) for _ in range(3))
    elect(a, seed, b)
    run = seeded(seed)
    wait_for_target(run, a.origin)
    assert run.health()[1]["discovery"]["source"] == "seed"
    assert b.requests == 0
    elect(b, seed, a)
    wait_for_target(run, b.origin)
    elect(seed, a, b)
    wait_for_target(run, seed.origin)
    assert not any("x-vault-token" in node.fields for node in (seed, a, b))


@pytest.mark.parametrize("form", ["repeated", "list", "variable"])
def test_one_working_seed_is_enough(probing, fake_node, form):
    sealed, seed, leader = fake_node(503, leader=""), fake_node(), fake_node()
    elect(leader, seed)
    with contextlib.closing(Port()) as closed:
        urls = [f"https://127.0.0.1:{closed.number}", sealed.origin, seed.origin]
        if form == "repeated":
            run = probing(*(word for url in urls for word in ("--vault-seed", url)))
        elif form == "list":
            run = probing("--vault-seed", ",".join(urls))
        else:
            run = probing(environment={"VAULT_REDIRECTOR_VAULT_SEED": ",".join(urls)})
        wait_for_target(run, leader.origin)


def test_a_round_robin_balancer_is_a_seed(seeded, fake_node, tmp_path):
    nodes = [fake_node(keeps_alive=False) for _ in range(3)]
    elect(*nodes)
    with RoundRobin(tmp_path, [node.port for node in nodes]) as balancer:
        url = f"https://127.0.0.1:{balancer.port}"
        run = seeded(url)
        wait_for_target(run, nodes[0].origin)
        elect(*reversed(nodes))
        wait_for_target(run, nodes[2].origin)
        assert not was_target(run, url)


@pytest.mark.parametrize("stray_at", [0, 1, 3])
def test_a_cold_start_samples_the_pool_of_a_balancer(seeded, fake_node, stray_at):
    pool, stray = [fake_node(cluster_id="ours") for _ in range(3)], fake_node(cluster_id="stray")
    elect(*pool)
    elect(stray)
    leader = pool[0]
    pool.insert(stray_at, stray)
    run = seeded(fake_node(pool=pool))
    wait_for_target(run, leader.origin)
    assert not was_target(run, stray.origin)


def test_a_tie_in_the_pool_counts_nodes_and_not_samples(seeded, fake_node):
    a, b = fake_node(cluster_id="a"), fake_node(cluster_id="b")
    elect(a)
    elect(b)
    balancer = fake_node(pool=[a, a, b])
    run = seeded(balancer)
    wait_for_reason(run, "--cluster-id")
    assert_target_stays(run, None, balancer, count=20)
    assert not was_target(run, a.origin) and not was_target(run, b.origin)


def test_a_stray_in_the_pool_does_not_win_an_election_gap(seeded, fake_node):
    """The balancer passes connections only to active nodes."""
    old, new, stray = (fake_node(cluster_id=name) for name in ("ours", "ours", "stray"))
    elect(old, new)
    elect(stray)
    balancer = fake_node(pool=[old])
    run = seeded(balancer)
    wait_for_target(run, old.origin)
    balancer.pool = [old, stray]
    assert_target_stays(run, old.origin, balancer)
    old.status, balancer.pool = 503, [stray]
    wait_for_target(run, None)
    assert_target_stays(run, None, balancer, count=20)
    elect(new)
    balancer.pool = [stray, new]
    wait_for_target(run, new.origin)
    assert not was_target(run, stray.origin)


def test_a_balancer_as_api_addr_stays_rejected(seeded, fake_node, clock):
    nodes = [fake_node(status, cluster_id="ours") for status in (200, 429, 429)]
    balancer = fake_node(pool=nodes)
    for node in nodes:
        node.leader = balancer.origin
    seed = fake_node(429, cluster_id="ours", leader=balancer.origin)
    run = seeded(seed, environment=clock.environment)
    wait_for_reason(run, "a standby responds there")
    wait_for_requests(seed, 20)
    wait_for_target(run, None)
    # Connections are renewed each minute, and may all reach the active node.
    balancer.pool = nodes[:1]
    for seconds in (35, 70):
        clock.skip_to(seconds)
        assert_target_stays(run, None, seed)
    wait_for_reason(run, "load balancer")


def test_a_node_without_ha_is_its_own_leader(seeded, fake_node):
    node = fake_node(has_ha=False, leader="", cluster_id="dev")
    run = seeded(node)
    wait_for_target(run, node.origin)
    assert not logged(run, "last_known_node")


def test_past_leaders_stay_seeds_when_the_cluster_id_changes(seeded, fake_node):
    """As after `snapshot restore -force`."""
    seed, a, b, c = nodes = [fake_node(429, cluster_id="old") for _ in range(4)]
    elect(a, seed)
    run = seeded(seed)
    wait_for_target(run, a.origin)
    seed.status = 503
    elect(b, a)
    wait_for_target(run, b.origin)
    for node in nodes:
        node.cluster_id = "new"
    elect(c, a, b)
    wait_for_target(run, c.origin)


def test_a_node_under_two_names_counts_once(seeded, fake_node):
    a, b = fake_node(), fake_node(429)
    a.leader = b.leader = f"https://localhost:{a.port}"
    run = seeded(a, b)
    wait_for_target(run, a.leader)
    a.status = b.status = 503
    wait_until("two sealed nodes", lambda: [
        node["state"] for node in run.status()["nodes"]] == 2 * ["sealed"])
    assert "2 nodes are sealed" in Page(run.run).text
    wait_for_count(run.run, "vault_nodes", 2, state="sealed")


def test_the_last_known_node_is_a_warning(seeded, fake_node, certificates):
    leader = fake_node()
    elect(leader)
    with contextlib.closing(Port()) as port:
        with StandInVault(certificates, 429, keeps_alive=False, port=port.number) as seed:
            seed.leader = leader.origin
            run = seeded(seed)
            wait_for_target(run, leader.origin)
            assert not logged(run, "last_known_node")
        assert "level=warn" in run.run.wait_for_event("last_known_node")
        wait_for_count(run.run, "discovery_last_known_node", 1)
        assert "only known node" in Page(run.run).text
        assert run.origin() == leader.origin
        with StandInVault(certificates, 429, port=port.number) as seed:
            seed.leader = leader.origin
            wait_for_count(run.run, "discovery_last_known_node", 0)
            assert "only known node" not in Page(run.run).text


def test_a_balancer_that_shows_only_the_leader_is_no_warning(seeded, fake_node):
    leader = fake_node(cluster_id="ours")
    elect(leader)
    balancer = fake_node(pool=[leader])
    run = seeded(balancer)
    wait_for_target(run, leader.origin)
    assert_target_stays(run, leader.origin, balancer)
    assert not logged(run, "last_known_node")


@pytest.mark.parametrize("host", ["127.0.0.1", "localhost"])
def test_a_hint_at_our_own_listener_is_never_probed(seeded, fake_node, host):
    with contextlib.closing(Port()) as port:
        seed = fake_node(429, tls=False, leader=f"http://{host}:{port.number}")
        run = seeded(seed, arguments=["-P", port.number])
        wait_for_requests(seed)
        assert run.metrics()("http_requests_total") == 0
        wait_for_reason(run, "own listener")
        assert run.origin() is None


@pytest.mark.parametrize(("seed_has_tls", "is_allowed", "status"), [
    (False, False, 503), (False, True, 307), (True, True, 503)])
def test_a_tls_listener_leads_to_http_only_if_allowed_and_from_an_http_seed(
    redirector, certificates, dial, fake_node, seed_has_tls, is_allowed, status
):
    seed, leader = fake_node(tls=seed_has_tls), fake_node(tls=False)
    elect(leader, seed)
    run = redirector(
        "--bind", "127.0.0.1", "-c", certificates.chain, "-k", certificates.key,
        "--vault-seed", seed.origin, "--probe-interval", "0.1",
        *(["--allow-downgrade"] if is_allowed else []),
        environment={"VAULT_CACERT": str(certificates.ca)})
    wait_for_requests(seed)
    with dial(run) as client:
        wait_until(f"{status}", lambda: client.request("GET", "/v1/x").status == status)
    assert bool(leader.connections) is (status == 307)


def test_a_hint_needs_a_trusted_certificate(seeded, fake_node, tmp_path):
    with StandInVault(Certificates.make(tmp_path / "other")) as leader:
        seed = fake_node()
        elect(leader, seed)
        run = seeded(seed)
        wait_until("a handshake", lambda: leader.names)
        assert_target_stays(run, None, seed)
        assert leader.requests == 0


def test_a_hint_at_another_redirector_is_a_load_balancer(seeded, probing, fake_node):
    leader = fake_node(tls=False)
    other = probing("--vault-addr", leader.origin)
    wait_for_target(other, leader.origin)
    run = seeded(fake_node(429, tls=False, leader=f"http://127.0.0.1:{other.run.port}"))
    wait_for_reason(run, "load balancer")
    assert run.origin() is None


def test_print_target_follows_the_hint(binary, certificates, fake_node):
    seed, leader = fake_node(), fake_node()
    elect(leader, seed)
    result = subprocess.run(
        [binary, "--print-target", "--vault-cacert", certificates.ca, "--vault-seed", seed.origin],
        capture_output=True, text=True, timeout=60)
    assert result.returncode == 0, result.stderr
    assert result.stdout.splitlines()[-1] == f"target: {leader.origin}"


@pytest.mark.parametrize("status", [501, 503])
@pytest.mark.parametrize("unlucky_turns, exit_code", [(6, 0), (29, 0), (40, 69)])
def test_print_target_samples_a_balancer_until_a_node_serves(
        binary, certificates, fake_node, status, unlucky_turns, exit_code):
    """Other clients take the turns of the good node."""
    leader = fake_node(cluster_id="ours")
    elect(leader)
    balancer = fake_node(pool=[fake_node(status)] * unlucky_turns + [leader])
    result = subprocess.run(
        [binary, "--print-target", "--vault-cacert", certificates.ca, "--probe-timeout", "60",
         "--vault-seed", balancer.origin],
        capture_output=True, text=True, timeout=60)
    assert result.returncode == exit_code, result.stdout
    assert (f"target: {leader.origin}" in result.stdout) == (exit_code == 0)


@pytest.mark.parametrize("other", ["--vault-addr", "consul"])
def test_a_second_source_is_a_usage_error(binary, vault, consul, other):
    words = [consul.address] if other == "consul" else [other, vault.origin]
    result = subprocess.run(
        [binary, "--print-target", "--vault-seed", vault.origin, *words],
        capture_output=True, text=True, timeout=60)
    assert result.returncode == 64
    assert "--vault-seed" in result.stderr and other in result.stderr.lower()

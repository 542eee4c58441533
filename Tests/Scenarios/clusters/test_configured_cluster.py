"""Only configured addresses introduce a cluster, with real OpenBao. `-rP` shows the figures."""

import contextlib
import json
import time

import pytest

from harness.certs import Certificates
from harness.discovery import logged, wait_for_node, wait_for_target, was_target
from harness.hosts import NAME
from harness.openbao import Cluster
from harness.polling import wait_until
from harness.ports import Port
from harness.watching import Watching

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def named(tmp_path_factory):
    return Certificates.make(tmp_path_factory.mktemp("named"), NAME)


@pytest.fixture
def seed_port():
    addresses = [f"127.0.{network}.{host}" for network in (2, 3) for host in range(1, 5)]
    with contextlib.closing(Port(*addresses)) as port:
        yield port.number


@pytest.fixture
def production(tmp_path, named, seed_port):
    """Untuned, so that an election lasts long enough for the lost node to count as down."""
    with Cluster(tmp_path / "production", named, tuned=False, shared_port=seed_port) as cluster:
        cluster.serve()
        yield cluster


@pytest.fixture
def start(probing, hosts, named, seed_port, tmp_path):
    """Starts a redirector with a DNS name as its seed. Runs of the same name share their state."""
    return lambda name: probing(
        "--vault-seed", f"https://{NAME}:{seed_port}", "--vault-cacert", named.ca,
        "--state-file", tmp_path / f"{name}.json", prefix=hosts.prefix)


def follow(runs: dict[str, Watching], origin: str, since: float):
    """Waits until all runs redirect to `origin`, and prints how long each took."""
    followed = set()

    def all_follow() -> bool:
        for name, run in runs.items():
            if run.origin() == origin and name not in followed:
                followed.add(name)
                print(f"The {name} redirector followed after {time.monotonic() - since:.1f} s.")
        return len(followed) == len(runs)

    wait_until(f"the redirect to {origin}", all_follow, 120, interval=0.1)


def test_staging_at_a_past_leaders_address_gets_no_client(
    production, start, hosts, named, tmp_path
):
    # The seed leads only to the active node, so no standby is known during an election.
    past = production.wait_for_active()
    hosts.say(past.own_host)
    run = start("running")
    wait_for_target(run, past.api)
    production.add()
    while (leader := production.wait_for_active()) is past:
        production.step_down()
    hosts.say(leader.own_host)
    wait_for_target(run, leader.api)
    production.remove(past)

    with Cluster(tmp_path / "staging", named, 2) as staging:
        # On loopback, it is the port that tells one node's api_addr from another's.
        reused = staging.nodes[1]
        reused.configure(f':{reused.port}"', f':{past.port}"')
        reused.port = past.port
        # A standby names its leader, so staging does not look like a lone stray.
        staging_leader = staging.serve()
        wait_for_node(run, reused.api, "standby")
        run.run.wait_for_event("multiple_clusters")

        production.kill(leader)
        killed = time.monotonic()

        def elected():
            origin = run.origin()
            assert origin != staging_leader.api, f"staging after {time.monotonic() - killed:.1f} s"
            return production.active()

        successor = wait_until("a successor", elected, 120, interval=0.1)
        print(f"The election took {time.monotonic() - killed:.1f} s.")
        hosts.say(successor.own_host)
        follow({"running": run}, successor.api, since=killed)
        assert not was_target(run, staging_leader.api)
        assert not logged(run, "cluster_changed")


def test_a_moved_seed_outranks_a_survivor_without_quorum(
    production, start, hosts, named, seed_port, tmp_path
):
    # As a past leader, the survivor is still probed after it has left DNS.
    survivor = production.wait_for_active()
    hosts.say(*(node.own_host for node in production.nodes))
    runs = {name: start(name) for name in ("running", "restarted")}
    for run in runs.values():
        wait_for_target(run, survivor.api)

    with Cluster(tmp_path / "new", named, shared_port=seed_port) as new:
        for node in new.nodes:
            node.configure("127.0.2.", "127.0.3.")
        leader = new.serve()
        for node in production.nodes:
            if node is not survivor:
                production.kill(node)
        for run in runs.values():
            wait_for_target(run, None)
        wait_until("the survivor to be a standby", lambda: production.health(survivor) == 429)
        runs["restarted"].close()
        assert runs["restarted"].run.stop() == 0

        hosts.say("127.0.3.1", "127.0.3.2", "127.0.3.3")
        moved = time.monotonic()
        for name in ("restarted", "new"):
            runs[name] = start(name)
        follow(runs, leader.api, since=moved)
        assert production.health(survivor) == 429
        assert logged(runs["running"], "cluster_changed")
        assert logged(runs["restarted"], "cluster_changed")


def test_the_manuals_blue_green_move(production, start, hosts, named, seed_port, tmp_path):
    blue_leader = production.wait_for_active()
    hosts.say(*(node.own_host for node in production.nodes))
    run = start("running")
    wait_for_target(run, blue_leader.api)

    with Cluster(tmp_path / "green", named, shared_port=seed_port) as green:
        for node in green.nodes:
            node.configure("127.0.2.", "127.0.3.")
        green_leader = green.serve()
        hosts.say("127.0.3.1", "127.0.3.2", "127.0.3.3")
        moved = time.monotonic()

        def has_moved():
            origin = run.origin()
            assert origin in (blue_leader.api, green_leader.api)
            return origin == green_leader.api

        wait_until("the move to green", has_moved, 150, interval=0.1)
        print(f"The redirector followed after {time.monotonic() - moved:.1f} s.")
        assert production.active() is blue_leader


def test_the_manuals_recovery_with_peers_json(production, start, hosts):
    leader = production.wait_for_active()
    hosts.say(*(node.own_host for node in production.nodes))
    run = start("running")
    wait_for_target(run, leader.api)
    for node in production.nodes:
        production.kill(node)
    wait_for_target(run, None)

    survivor = next(node for node in production.nodes if node is not leader)
    peers = [{"id": survivor.name, "address": f"127.0.0.1:{survivor.cluster_port}"}]
    (survivor.directory / "data/raft/peers.json").write_text(json.dumps(peers))
    production.restart(survivor)
    assert production.wait_for_active() is survivor
    follow({"running": run}, survivor.api, since=time.monotonic())
    assert not logged(run, "cluster_changed")

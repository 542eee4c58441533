"""Unusual but valid contents of Consul's catalog."""

import itertools

import pytest

from harness.consul import entry
from harness.discovery import discovery, wait_for_target
from harness.polling import wait_until
from harness.status import status

TOKEN = {"CONSUL_HTTP_TOKEN": "6f1c2a9e-0d4b-4c57-9a31-7be0c5d8f214"}
STANDBY = ("standby", "initialized")


def test_with_a_token_an_empty_list_is_complete(watch, consul):
    consul.set([entry("vault-a")], X_Consul_Default_ACL_Policy="deny")
    run = watch("--vanish-grace", "0.05", environment=TOKEN)
    run.follow("vault-a")
    consul.set([], X_Consul_Default_ACL_Policy="deny")
    run.follow(None)


def test_a_streamed_empty_list_is_partial(watch, consul):
    """A streamed response does not say whether ACLs have filtered it."""
    consul.set([entry("vault-a")], X_Consul_Default_ACL_Policy="deny")
    run = watch("--vanish-grace", "0.05", environment=TOKEN)
    run.follow("vault-a")
    consul.set([], X_Consul_Default_ACL_Policy="deny", X_Consul_Query_Backend="streaming")
    run.run.wait_for_event("consul_response_partial")
    assert run.node() == "vault-a"


def test_a_tagged_address_with_port_0_has_the_port_of_the_service(watch, consul):
    instance = entry("vault-a", port=8300)
    instance["Service"]["TaggedAddresses"] = {"wan": {"Address": "127.0.0.7", "Port": 0}}
    consul.set([instance])
    run = watch("--target", "wan")
    consul.wait_until_heard()
    assert run.origin() == "https://127.0.0.7:8300"


@pytest.mark.parametrize("order", [1, -1], ids=["active first", "standby first"])
def test_two_instances_at_one_agent(watch, consul, order):
    instances = [entry("agent", "127.0.0.2"), entry("agent", "127.0.0.3", tags=STANDBY)]
    consul.set(instances[::order])
    run = watch()
    run.follow("agent")
    active, standby = sorted(status(run.run)["nodes"], key=lambda node: node["state"])
    assert (active["state"], active["active"]) == ("active", True)
    assert (standby["state"], standby["active"]) == ("standby", False)
    assert "--target service" in standby["reason"]


@pytest.mark.parametrize("check", ["_node_maintenance", "_service_maintenance:vault"])
@pytest.mark.parametrize("probes", [[], ["--verify-target"]], ids=["by tag", "verified"])
def test_a_standby_in_maintenance_is_critical(
    watch, consul, certificates, fake_node, check, probes
):
    active, standby = fake_node(), fake_node(429)
    consul.set([
        entry("vault-a", port=active.port),
        entry("vault-b", port=standby.port, tags=STANDBY, checks=((check, "critical"),))])
    run = watch("-I", *probes, *(["--vault-cacert", certificates.ca] if probes else []))
    wait_for_target(run, active.origin)
    [node] = [node for node in discovery(run)["nodes"] if node["name"] == "vault-b"]
    assert node["state"] == "critical" and "maintenance" in node["reason"]


@pytest.mark.slow
def test_a_standby_that_moves_does_not_pause_other_probes(
    watch, probing, consul, certificates, fake_node
):
    """An undisturbed run is the yardstick, since a busy machine slows both alike."""
    active, standby, control = fake_node(), fake_node(429), fake_node()
    wait_for_target(probing("--vault-addr", control.origin), control.origin)
    addresses = itertools.cycle(f"127.0.2.{number}" for number in range(1, 250))

    def move():
        consul.set([
            entry("localhost", port=active.port),
            entry("localhost", next(addresses), standby.port, tags=STANDBY)])

    move()
    run = watch("--verify-target", "--vault-cacert", certificates.ca)
    wait_for_target(run, f"https://localhost:{active.port}")
    before, goal = active.requests, control.requests + 60
    wait_until("60 probes of the control", lambda: move() or control.requests >= goal)
    assert active.requests - before >= 40


@pytest.mark.slow
def test_a_leaderless_consul_confirms_the_target_within_the_stale_limit(watch, consul):
    consul.set([entry("vault-a")])
    run = watch("--stale-limit", "4")
    run.follow("vault-a")
    before = len(consul.requests)
    consul.lose_leader([entry("vault-a")])

    def has_backed_off_fully() -> bool:
        assert run.node() == "vault-a"
        return sum("stale" in request.query for request in consul.requests[before:]) >= 14

    wait_until("the longest back-off", has_backed_off_fully, 120)

"""Unusual but valid contents of Consul's catalog."""

import itertools

import pytest

from harness.consul import entry
from harness.discovery import wait_for_target
from harness.polling import wait_until
from harness.status import status

STANDBY = ("standby", "initialized")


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

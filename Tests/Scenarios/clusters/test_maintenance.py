"""`consul maint` on the host of a real Vault's leader."""

import contextlib
import json
import subprocess

import pytest

from harness import real
from harness.discovery import wait_for_target
from harness.polling import wait_until
from harness.status import status

pytestmark = pytest.mark.vault

WARNING = "The active node is in maintenance"


@pytest.fixture
def site(tmp_path, certificates):
    """Consul's server, the cluster, and the agent of each node."""
    with contextlib.ExitStack() as stack:
        server = stack.enter_context(real.ConsulAgent(tmp_path / "consul"))
        cluster = stack.enter_context(real.vault(tmp_path, certificates, server))
        agents = {}
        for node in cluster.nodes:
            agent = real.ConsulAgent(node.directory / "consul", node.name, joins=server)
            agents[node] = stack.enter_context(agent)
            node.configure(server.address, agent.address)
        cluster.serve()
        wait_until("each node's registration", lambda: len(server.instances("vault")) == 3)
        yield server, cluster, agents
        # A node that stops in order would wait for its agent, which ends first.
        for node in cluster.nodes:
            cluster.kill(node)


def test_clients_stay_until_the_leader_steps_down(site, watch, certificates, tmp_path):
    server, cluster, agents = site
    leader = cluster.wait_for_active()

    def start():
        return watch(
            "--target", "service", "--verify-target", "--vault-cacert", certificates.ca,
            "--probe-timeout", 60, "--state-file", tmp_path / "state", address=server.address,
            environment={"CONSUL_HTTP_TOKEN": server.master})

    def warns(watching):
        return WARNING in json.dumps(status(watching.run))

    def assert_stays_with_a_warning(watching):
        watching.run.wait_for_event("active_node_in_maintenance")
        wait_until("the status to warn", lambda: warns(watching))
        assert watching.origin() == leader.api

    first = start()
    wait_for_target(first, leader.api)
    assert not warns(first)
    subprocess.run(
        [real.program("consul"), "maint", "-enable", "-http-addr", agents[leader].address,
         "-token", server.master], check=True)
    assert_stays_with_a_warning(first)

    first.close()
    assert first.run.stop() == 0
    second = start()
    assert_stays_with_a_warning(second)

    wait_for_target(second, cluster.replace_active().api)
    wait_until("the warning to end", lambda: not warns(second))

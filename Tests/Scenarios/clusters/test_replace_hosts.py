"""The manual's two ways to replace a host, on a real Raft cluster with default timing."""

import os
import re
import subprocess

import pytest

from harness import handbook, openbao, real
from harness.polling import wait_until

pytestmark = pytest.mark.slow

STATE, LIST_PEERS, _, REMOVE_PEER = handbook.commands("hosts", "Replace a host")
OLD_NODE_FIRST = handbook.sections("hosts")["Replace a dead host, or reuse an address"]


class Operator:
    """Sends the manual's commands through a redirector that lists the nodes in --vault-addr."""

    def __init__(self, cluster, program, redirector):
        self._cluster = cluster
        self._program = program
        self._redirector = redirector
        self._run = None
        self.set_up()

    def set_up(self):
        if self._run:
            self._run.stop()
        certificates = self._cluster.certificates
        self._run = self._redirector(
            "--bind", "127.0.0.1", "-c", certificates.chain, "-k", certificates.key,
            "--vault-addr", ",".join(node.api for node in self._cluster.nodes),
            "--vault-cacert", certificates.ca, "--hold", 60)

    def type(self, command):
        return subprocess.check_output(
            command.replace("vault ", f"{self._program} "), shell=True, text=True,
            env=os.environ | {
                "VAULT_ADDR": f"https://localhost:{self._run.port}",
                "VAULT_TOKEN": self._cluster.root_token,
                "VAULT_CACERT": str(self._cluster.certificates.ca)})

    def wait_for_state(self, tolerance, nodes):
        def is_reached():
            state = self.type(STATE)
            listed = set(re.findall(r"Name: +(\S+)", state))
            shown = int(re.search(r"Failure Tolerance: +(\d+)", state)[1])
            return shown == tolerance and listed == {node.name for node in nodes}

        wait_until(f"a failure tolerance of {tolerance}", is_reached, 120, interval=1)

    def add(self, at_address_of=None):
        """Returns when the new node has its vote."""
        node = self._cluster.join(at_address_of)
        self.set_up()
        wait_until(f"{node.name} to vote", lambda: re.search(
            rf"(?m)^{node.name} .* true$", self.type(LIST_PEERS)), 120, interval=1)

    def stop(self, node):
        assert int(re.search(r"Failure Tolerance: +(\d+)", self.type(STATE))[1]) >= 1
        node.process.terminate()
        node.process.wait()
        self._cluster.nodes.remove(node)

    def remove_peer(self, node):
        self.type(REMOVE_PEER.replace("OLD_NODE_ID", node.name))


def test_the_list_for_a_dead_host_has_the_commands_in_the_order_that_is_run_here():
    assert re.findall(r"`(vault operator [^`]+)`", OLD_NODE_FIRST) == [
        REMOVE_PEER, LIST_PEERS, STATE]


@pytest.mark.parametrize("name", ["vault", "bao"])
def test_replacing_every_host_keeps_the_failure_tolerance(tmp_path, certificates, redirector, name):
    program = real.program("vault") if name == "vault" else openbao.binary()
    settings = "disable_mlock = true\n" if name == "vault" else ""
    with openbao.Cluster(
        tmp_path, certificates, program=program, settings=settings, tuned=False, autopilot_tick="2s"
    ) as cluster:
        cluster.serve()
        originals = list(cluster.nodes)
        dead, stopped, overwritten = originals
        operator = Operator(cluster, program, redirector)
        operator.wait_for_state(1, cluster.nodes)

        assert cluster.active() is dead
        cluster.kill(dead)
        cluster.nodes.remove(dead)
        operator.remove_peer(dead)
        operator.add()
        operator.wait_for_state(1, cluster.nodes)

        operator.add()
        operator.wait_for_state(1, cluster.nodes)
        operator.stop(stopped)
        operator.wait_for_state(0, [*cluster.nodes, stopped])  # This is why step 8 is needed.
        operator.remove_peer(stopped)
        operator.wait_for_state(1, cluster.nodes)

        operator.stop(overwritten)
        operator.remove_peer(overwritten)
        operator.add(at_address_of=overwritten)
        operator.wait_for_state(1, cluster.nodes)

        assert len(cluster.nodes) == 3 and not set(cluster.nodes) & set(originals)
        cluster.kill(cluster.wait_for_active())
        assert "Success!" in operator.type("vault write cubbyhole/x a=b")
        assert operator.type("vault read -field=a cubbyhole/x") == "b"

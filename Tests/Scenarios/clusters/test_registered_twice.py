"""Each real Vault node has a Consul agent, with Vault's registration and a hand-written one."""

import contextlib
import json
import os
import subprocess

import pytest

from harness.certs import Certificates
from harness.discovery import wait_for_target
from harness.hosts import Hosts
from harness.metrics import scrape
from harness.polling import wait_until
from harness.real import ConsulAgent, vault

pytestmark = [pytest.mark.vault, pytest.mark.slow]

NAMES = ["bao-1", "bao-2", "bao-3"]


def definition(node):
    check = {
        "id": "api", "http": f"{node.api}/v1/sys/health", "tls_skip_verify": True, "interval": "1s"}
    return {"name": "vault", "tags": ["secrets"], "port": node.port, "checks": [check]}


@pytest.fixture
def hosts(tmp_path):
    hosts = Hosts(tmp_path / "hosts")
    (tmp_path / "hosts").write_text(f"127.0.0.1 localhost {' '.join(NAMES)}\n")
    return hosts


@pytest.fixture
def site(tmp_path):
    """Consul's server, the cluster, and the agent of each node."""
    certificates = Certificates.make(tmp_path / "certs", *NAMES)
    with contextlib.ExitStack() as stack:
        server = stack.enter_context(ConsulAgent(tmp_path / "consul"))
        cluster = stack.enter_context(vault(tmp_path, certificates, server))
        agents = {}
        for node in cluster.nodes:
            agents[node] = stack.enter_context(ConsulAgent(
                node.directory / "consul", node.name, joins=server, services=[definition(node)]))
            node.configure(server.address, agents[node].address)
        cluster.serve()
        wait_until("both registrations of each node", lambda: len(server.instances("vault")) == 6)
        yield server, cluster, agents


def test_three_nodes_count_as_three(hosts, site, watch, binary):
    server, cluster, agents = site
    environment = {"CONSUL_HTTP_TOKEN": server.master, "VAULT_CACERT": str(cluster.certificates.ca)}
    variants = [
        [], ["--verify-target"], ["-C", "api"], ["--require-tag", "secrets", "--verify-target"]]
    runs = [
        watch(*words, address=server.address, environment=environment, prefix=hosts.prefix)
        for words in variants]

    def wait_for(leader, standbys):
        def is_counted(run):
            counts = scrape(run.run).nonzero("vault_nodes", "state")
            return counts == {"active": 1, "standby": standbys}

        for run in runs:
            wait_for_target(run, f"https://{leader.name}:{leader.port}")
        wait_until(f"{standbys} standbys", lambda: all(map(is_counted, runs)), 120, interval=0.2)

    first = cluster.wait_for_active()
    wait_for(first, standbys=2)
    for words in variants:
        done = subprocess.run(
            [*hosts.prefix, binary, "--diagnose", "--json", "--bind", "127.0.0.1", "-S", *words,
             server.address], env=os.environ | environment, capture_output=True, check=True)
        members = [each for each in json.loads(done.stdout)["checks"] if each["check"] == "member"]
        assert [member["status"] for member in members] == ["ok"] * 3, members

    cluster.seal(first)
    second = cluster.wait_for_active(other_than=first)
    cluster.unseal(first)
    wait_for(second, standbys=2)

    agents[first].leave()
    wait_for(second, standbys=1)
    for run in runs:
        assert {node["name"] for node in run.status()["nodes"]} == set(NAMES) - {first.name}

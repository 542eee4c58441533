"""The manual's changes to Vault, followed as written on the real programs."""

import os
import re
import signal
import subprocess

import pytest

from harness import handbook, openbao
from harness.discovery import wait_for_target
from harness.polling import wait_until
from harness.real import ConsulAgent, program

pytestmark = pytest.mark.vault

REGISTRATION = ("prepare", "Add a registration block")


def shell(command, **variables):
    return subprocess.check_output(
        ["bash", "-o", "pipefail", "-c", command], env=os.environ | variables, text=True)


@pytest.fixture
def agent(tmp_path):
    with ConsulAgent(tmp_path / "consul") as agent:
        yield agent


@pytest.fixture
def example(agent):
    """The manual's storage block and registration block, for this agent."""
    [text] = handbook.blocks(*REGISTRATION, language="hcl")
    text = text.replace("127.0.0.1:8500", agent.address).replace("TOKEN", agent.master)
    return text.split("\n\n")


@pytest.fixture
def cluster(tmp_path, certificates, example):
    """Three nodes that only their storage block registers. The first one leads."""
    storage, _ = example
    with openbao.Cluster(
        tmp_path, certificates, program=program("vault"), settings="disable_mlock = true\n"
    ) as cluster:
        for node in cluster.nodes:
            node.use_storage(storage)
        cluster.start()
        cluster.initialize()
        for node in cluster.nodes:
            cluster.unseal(node)
            cluster.wait_for_active()
        yield cluster


@pytest.mark.slow
def test_the_registration_block_keeps_a_node_and_brings_one_back(agent, example, cluster, watch):
    _, block = example
    [command] = handbook.blocks(*REGISTRATION)
    [expected] = handbook.blocks(*REGISTRATION, language="text")
    leader, listed, left = cluster.nodes
    originals = {node: (node.directory / "node.hcl").read_text() for node in cluster.nodes}

    def reload(node, block):
        (node.directory / "node.hcl").write_text(originals[node] + block)
        node.process.send_signal(signal.SIGHUP)

    def passing():
        output = shell(
            command.replace("127.0.0.1:8500", agent.address), CONSUL_HTTP_TOKEN=agent.master)
        return {node for node in cluster.nodes
                if expected.replace("ADDRESS:PORT", f"127.0.0.1:{node.port}") in output}

    def wait_for_check(*nodes):
        names = [node.name for node in nodes]
        wait_until(f"only {names} to pass", lambda: passing() == set(nodes), 150, interval=1)

    wait_for_check(leader, listed, left)
    reload(left, "")
    wait_until("a node to leave Consul", lambda: len(agent.instances("vault")) == 2)

    without_token = re.sub(r" *token .*\n", "", block)
    for node in (listed, left):
        reload(node, without_token)
    wait_for_check(leader)
    assert re.search("service_registration.*Permission denied", listed.log.read_text())

    for node in (listed, left):
        reload(node, block)
    wait_for_check(leader, listed, left)
    reload(leader, block)
    run = watch(
        "--target", "service", address=agent.address,
        environment={"CONSUL_HTTP_TOKEN": agent.master})
    wait_for_target(run, leader.api)

    # Only a working registration changes its tags, which can take a minute.
    cluster.step_down()
    successor = cluster.wait_for_active(other_than=leader)
    wait_until("the new leader's tag", lambda: run.origin() == successor.api, 150, interval=0.2)
    wait_until("two standbys", lambda: run.metrics()("vault_nodes", state="standby") == 2, 150)
    wait_for_check(leader, listed, left)


def test_a_vault_that_never_registered_needs_a_restart(tmp_path, certificates, agent, example):
    _, block = example
    with openbao.Cluster(
        tmp_path, certificates, 1, program=program("vault"), settings="disable_mlock = true\n"
    ) as cluster:
        node = cluster.serve()
        with (node.directory / "node.hcl").open("a") as file:
            file.write(block)

        # Vault handles one signal at a time, so the second reload follows the end of the first.
        for level in ("debug", "trace"):
            node.configure('log_level     = "', f'log_level     = "{level}" # "')
            node.process.send_signal(signal.SIGHUP)
            wait_until(f"the log level {level}", lambda level=level: level == cluster.call(
                node, "GET", "sys/loggers/core").body["data"]["core"])
        assert agent.instances("vault") == []
        assert "service_registration.consul" not in node.log.read_text()

        cluster.kill(node)
        cluster.restart(node)
        wait_until("the node to register", lambda: agent.instances("vault"))
        assert "service_registration.consul" in node.log.read_text()


@pytest.mark.parametrize("name", ["vault", "bao"])
def test_exempting_the_probes_keeps_the_other_settings(tmp_path, certificates, name):
    path = program("vault") if name == "vault" else openbao.binary()
    settings = "disable_mlock = true\n" if name == "vault" else ""
    # The command sends JSON, because `vault write` would store `a,b` as one path.
    [command] = handbook.blocks("prepare", "Rate-limit quotas")
    with openbao.Cluster(tmp_path, certificates, 1, program=path, settings=settings) as cluster:
        node = cluster.serve()

        def read():
            return cluster.call(node, "GET", "sys/quotas/config").body["data"]

        def exempt(command):
            shell(
                command.replace("vault ", '"$PROGRAM" '), PROGRAM=str(path), VAULT_ADDR=node.api,
                VAULT_TOKEN=cluster.root_token, VAULT_CACERT=str(certificates.ca))

        defaults = read()["rate_limit_exempt_paths"]
        assert len(defaults) == 7
        assert all(f"`{each}`" in handbook.text("prepare") for each in defaults), defaults
        own = {
            "rate_limit_exempt_paths": [*defaults, "sys/metrics"],
            "enable_rate_limit_audit_logging": True, "enable_rate_limit_response_headers": True}
        assert cluster.call(node, "POST", "sys/quotas/config", own).status == 204
        before = read()
        assert own.items() <= before.items()

        exempt(command)
        after = read()
        paths = {*before.pop("rate_limit_exempt_paths"), "sys/leader"}
        assert set(after.pop("rate_limit_exempt_paths")) == paths
        assert after == before

        emptied = {"rate_limit_exempt_paths": []}
        assert cluster.call(node, "POST", "sys/quotas/config", emptied).status == 204
        exempt(command)
        assert set(read()["rate_limit_exempt_paths"]) == {"sys/health", "sys/leader"}
        exempt(command.replace('"sys/health"', ", ".join(f'"{each}"' for each in defaults)))
        assert set(read()["rate_limit_exempt_paths"]) == {*defaults, "sys/leader"}

        quota = {"rate": 1, "interval": "1h"}
        assert cluster.call(node, "POST", "sys/quotas/rate-limit/global", quota).status == 204
        for route, status in [("sys/mounts", 429), ("sys/health", 200), ("sys/leader", 200)]:
            cluster.call(node, "GET", route)  # The quota allows one request.
            assert cluster.call(node, "GET", route).status == status

"""A real Vault registers its nodes with a real Consul; clients are sent to the active one."""

import pytest

from harness.discovery import wait_for_target
from harness.http import Connection
from harness.openbao import Node
from harness.polling import wait_until
from harness.real import ConsulAgent, vault

pytestmark = pytest.mark.vault


@pytest.fixture(scope="module")
def agent(tmp_path_factory):
    with ConsulAgent(tmp_path_factory.mktemp("consul")) as agent:
        yield agent


@pytest.fixture(scope="module")
def cluster(tmp_path_factory, certificates, agent):
    with vault(tmp_path_factory.mktemp("vault"), certificates, agent) as cluster:
        cluster.serve()
        yield cluster


@pytest.fixture(params=["by tag", "verified"])
def follow(request, redirector, certificates, cluster, agent):
    """Waits until clients are redirected to the active node, and returns that node."""
    words = (
        ["--verify-target", "--vault-cacert", certificates.ca]
        if request.param == "verified" else [])
    run = redirector(
        "--bind", "127.0.0.1", "-c", certificates.chain, "-k", certificates.key, "-S", *words,
        agent.address, environment={"CONSUL_HTTP_TOKEN": agent.master})
    with Connection(run.port, tls=certificates.client_context(), seconds=60) as connection:

        def until_redirected(other_than: Node | None = None) -> Node:
            def named() -> Node | None:
                active = cluster.active()
                response = connection.request("GET", "/v1/x")
                if response.status == 503 or not active or active is other_than:
                    return None
                # Consul knows this machine as localhost.
                is_named = response["Location"] == f"https://localhost:{active.port}/v1/x"
                return active if is_named else None

            return wait_until("the redirect to follow", named, 180)

        yield until_redirected


def test_after_a_step_down(cluster, follow):
    first = follow()
    cluster.replace_active()
    follow(other_than=first)


def test_after_a_crash(cluster, follow):
    first = follow()
    cluster.kill(first)
    follow(other_than=first)
    cluster.restart(first)
    cluster.wait_until_whole()


def test_after_consul_has_forgotten_everything(cluster, agent, follow):
    first = follow()
    agent.stop()
    agent.forget()
    cluster.replace_active()
    agent.start()
    follow(other_than=first)


def test_a_restart_during_an_outage_keeps_the_target(watch, cluster, agent, certificates, tmp_path):
    verified = ["--verify-target", "--vault-cacert", certificates.ca]

    def start():
        return [
            watch(
                "--state-file", tmp_path / name, *words, address=agent.address,
                environment={"CONSUL_HTTP_TOKEN": agent.master})
            for name, words in (("by-tag", []), ("verified", verified))]

    def wait_for_active(runs):
        for run in runs:
            wait_for_target(run, f"https://localhost:{cluster.wait_for_active().port}")

    runs = start()
    wait_for_active(runs)
    agent.stop()
    try:
        for run in runs:
            run.close()
            assert run.run.stop() == 0
        runs = start()
        wait_for_active(runs)
    finally:
        agent.start()
    for run in runs:
        run.run.wait_for_event("discovery_recovered")
    wait_for_active(runs)


def test_without_a_token_consul_hides_vault(watch, cluster, agent):
    wait_until("Vault to register", lambda: agent.instances("vault"))
    watching = watch(address=agent.address)
    assert "CONSUL_HTTP_TOKEN" in wait_until(
        "a reason", lambda: watching.status()["discovery"]["last_error"])
    assert watching.origin() is None

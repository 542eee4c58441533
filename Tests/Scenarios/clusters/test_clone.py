"""A clone of a real Vault starts beside its source. `-rP` shows the figures."""

import pytest

from harness import real
from harness.discovery import wait_for_node, wait_for_target, was_target
from harness.hosts import NAME, Hosts
from harness.openbao import Node
from harness.polling import wait_until
from harness.watching import Watching
from harness.writes import Writer

pytestmark = pytest.mark.vault

WRITES_PER_SECOND = 20


def origin(node: Node) -> str:
    """Consul knows this machine as localhost."""
    return f"https://localhost:{node.port}"


@pytest.fixture
def agent(tmp_path):
    with real.ConsulAgent(tmp_path / "consul") as agent:
        yield agent


@pytest.fixture
def source(tmp_path, certificates, agent, hosts):
    """Its nodes reach each other's cluster ports by a name, which leads the clone elsewhere."""
    hosts.say("127.0.0.1")
    with real.vault(tmp_path / "source", certificates, agent) as source:
        source.prefix = hosts.prefix
        for node in source.nodes:
            node.configure(
                f"https://127.0.0.1:{node.cluster_port}", f"https://{NAME}:{node.cluster_port}")
        source.serve()
        yield source


@pytest.fixture
def clone(tmp_path, certificates, agent):
    """A new cluster in a Consul service of its own, since a probe can make a restore hang."""
    # Restored nodes that reach the source's cluster port take themselves for removed.
    hosts = Hosts(tmp_path / "hosts-of-the-clone")
    hosts.say("127.0.0.2")
    with real.vault(tmp_path / "clone", certificates, agent) as clone:
        clone.prefix = hosts.prefix
        for node in clone.nodes:
            node.configure('"consul" {', '"consul" {\n  service = "restoring"')
        clone.serve()
        yield clone


def test_a_clone_in_the_same_service_gets_no_write(
    redirector, certificates, agent, source, clone
):
    run = redirector(
        "--bind", "127.0.0.1", "-c", certificates.chain, "-k", certificates.key, "-S",
        "--verify-target", "--vault-cacert", certificates.ca, "--admin", "127.0.0.1:0",
        agent.address, environment={"CONSUL_HTTP_TOKEN": agent.master}, listeners=2)
    watching = Watching(run, None, tls=certificates.client_context())
    wait_for_target(watching, origin(source.wait_for_active()))
    # The snapshot has the writer's store and token, so the clone would accept its writes.
    writer = Writer(source, run.port, WRITES_PER_SECOND)
    clone.restore_from(source)
    for node in clone.nodes:
        clone.kill(node)
        node.configure('service = "restoring"', 'service = "vault"')

    with writer.writing():
        for node in clone.nodes:
            clone.restart(node, unseal=False)
        wait_until("six nodes in the service", lambda: len(agent.instances("vault")) == 6)
        for node in clone.nodes:
            clone.unseal(node, statuses=(200, 429, 474))
        leader = clone.wait_for_active()
        for node in clone.nodes:
            wait_for_node(watching, origin(node), "active" if node is leader else "standby")
        # Past the 3 s after which the clone is marked.
        writer.wait_for_calls(5 * WRITES_PER_SECOND)

    count = writer.count()
    print(count)
    # The redirector holds no request here, and the writer repeats none: a 503 is a failed write.
    assert (count.lost, count.failed) == (0, 0)
    assert not any(was_target(watching, origin(node)) for node in clone.nodes)
    wait_for_node(watching, origin(leader), "active", reason="clone")
    watching.close()

"""A restored copy of a real Vault starts beside its source. `-rP` shows the figures."""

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
    """Its nodes reach each other's cluster ports by a name, which leads the copy elsewhere."""
    hosts.say("127.0.0.1")
    with real.vault(tmp_path / "source", certificates, agent) as source:
        source.prefix = hosts.prefix
        for node in source.nodes:
            node.configure(
                f"https://127.0.0.1:{node.cluster_port}", f"https://{NAME}:{node.cluster_port}")
        source.serve()
        yield source


@pytest.fixture
def copy(tmp_path, certificates, agent):
    """A new cluster in a Consul service of its own, since a probe can make a restore hang."""
    # Restored nodes that reach the source's cluster port take themselves for removed.
    hosts = Hosts(tmp_path / "hosts-of-the-copy")
    hosts.say("127.0.0.2")
    with real.vault(tmp_path / "copy", certificates, agent) as copy:
        copy.prefix = hosts.prefix
        for node in copy.nodes:
            node.configure('"consul" {', '"consul" {\n  service = "restoring"')
        copy.serve()
        yield copy


def test_a_restored_copy_in_the_same_service_gets_no_write(
    redirector, certificates, agent, source, copy
):
    run = redirector(
        "--bind", "127.0.0.1", "-c", certificates.chain, "-k", certificates.key, "-S",
        "--verify-target", "--vault-cacert", certificates.ca, agent.address,
        environment={"CONSUL_HTTP_TOKEN": agent.master})
    watching = Watching(run, None, tls=certificates.client_context())
    wait_for_target(watching, origin(source.wait_for_active()))
    # The snapshot has the writer's store and token, so the copy would accept its writes.
    writer = Writer(source, run.port, WRITES_PER_SECOND)
    copy.restore_from(source)
    for node in copy.nodes:
        copy.kill(node)
        node.configure('service = "restoring"', 'service = "vault"')

    with writer.writing():
        for node in copy.nodes:
            copy.restart(node, unseal=False)
        wait_until("six nodes in the service", lambda: len(agent.instances("vault")) == 6)
        for node in copy.nodes:
            copy.unseal(node, statuses=(200, 429, 474))
        leader = copy.wait_for_active()
        for node in copy.nodes:
            wait_for_node(watching, origin(node), "active" if node is leader else "standby")
        # Past the 3 s after which the copy is marked.
        writer.wait_for_calls(5 * WRITES_PER_SECOND)

    count = writer.count()
    print(count)
    # The redirector holds no request here, and the writer repeats none: a 503 is a failed write.
    assert (count.lost, count.failed) == (0, 0)
    assert not any(was_target(watching, origin(node)) for node in copy.nodes)
    wait_for_node(watching, origin(leader), "active", reason="copy")
    watching.close()

"""A real Vault's storage: the diagnosis's advice, and what probes read. `-rP` shows the figures."""

import contextlib
import json
import time

import pytest

from harness import real
from harness.dynamodb import FakeDynamoDB
from harness.polling import wait_until
from harness.postgresql import running_database
from harness.status import status
from harness.systemd import Systemd, obstacle

pytestmark = pytest.mark.slow

REDIRECTORS = 3
REST_SECONDS = 20
MODES = (
    "No redirector", "Consul without probes", "Consul with `--verify-target`", "`--vault-addr`",
    "`--vault-seed`")


@contextlib.contextmanager
def site(directory, certificates, storage):
    """Yields three nodes, the Consul in which they register, and a table that they may use."""
    with contextlib.ExitStack() as stack:
        table = stack.enter_context(FakeDynamoDB())
        database = stack.enter_context(running_database()) if storage == "postgresql" else None
        agent = stack.enter_context(real.ConsulAgent(directory / "consul"))
        cluster = stack.enter_context(real.vault(directory, certificates, agent))
        access = f'address = "{agent.address}"\ntoken = "{agent.master}"'
        blocks = {"dynamodb": table.storage_block, "consul": f'storage "consul" {{\n{access}\n}}'}
        if storage == "raft":
            cluster.serve()
        elif storage == "postgresql":
            cluster.serve_from(database.storage_block())
        else:
            cluster.serve_from(blocks[storage])
        wait_until("the active tag", lambda: any(
            "active" in each["Service"]["Tags"] for each in agent.instances("vault")))
        yield cluster, agent, table


def options(mode, cluster, agent, ca):
    nodes = ",".join(node.api for node in cluster.nodes)
    consul = [agent.address, "-S", "--target", "service"]
    return {
        "Consul without probes": consul,
        "Consul with `--verify-target`": [*consul, "--verify-target", "--vault-cacert", ca],
        "`--vault-addr`": ["--vault-addr", nodes, "--vault-cacert", ca],
        "`--vault-seed`": ["--vault-seed", nodes, "--vault-cacert", ca],
    }[mode]


@pytest.fixture(autouse=True)
def no_metadata_service(monkeypatch):
    monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")


@pytest.mark.skipif(obstacle() is not None, reason=str(obstacle()))
@pytest.mark.parametrize(("storage", "with_probes", "without_probes"), [
    ("dynamodb", {"dynamodb"}, set()), ("consul", {"hold"}, {"hold"}), ("raft", set(), set()),
    ("postgresql", {"postgresql"}, {"postgresql"})])
def test_the_diagnosis_gives_the_storage_s_advice(
    binary, certificates, tmp_path, storage, with_probes, without_probes
):
    with (
        Systemd(tmp_path, binary, certificates) as systemd,
        site(tmp_path, certificates, storage) as (cluster, agent, _),
    ):
        (tmp_path / "etc/default").mkdir()
        systemd.replace(ca=certificates.ca)
        ca = "/etc/vault-redirector/ca.pem"

        def advice(mode, *more):
            words = " ".join([*options(mode, cluster, agent, ca), *more, "--bind", "127.0.0.1"])
            (tmp_path / "etc/default/vault-redirector").write_text(
                f"OPTIONS={words}\nCONSUL_HTTP_TOKEN={agent.master}\nVAULT_CACERT={ca}\n")
            report = json.loads(systemd.run("vault-redirector-diagnose", "--json"))
            return {each["check"] for each in report["advice"]} & {"dynamodb", "hold", "postgresql"}

        assert advice("Consul without probes") == without_probes
        for mode in MODES[2:]:
            assert advice(mode) == with_probes, mode
        assert advice("`--vault-seed`", "--hold", "50") == with_probes - {"hold"}


@pytest.mark.alone
def test_reads_of_dynamodb(redirector, certificates, tmp_path):
    """Counts at rest, and from a crash until every redirector follows the successor."""

    def wait_for_target(node, runs):
        wait_until(f"all redirectors to follow {node.name}", lambda: all(
            status(run)["active_address"] == f"127.0.0.1:{node.port}" for run in runs), 120, 0.1)

    def start(mode):
        return redirector(
            *options(mode, cluster, agent, certificates.ca), "--bind", "127.0.0.1",
            "--admin", "127.0.0.1:0", listeners=2, holds=True,
            environment={"CONSUL_HTTP_TOKEN": agent.master})

    def successor(standbys):
        """By the logs, because a health check would read the table."""
        for node, start in standbys.items():
            if "post-unseal setup complete" in node.log.read_text()[start:]:
                return node
        return None

    at_rest = {}
    with site(tmp_path, certificates, "dynamodb") as (cluster, agent, table):
        for mode in MODES:
            leader = cluster.wait_for_active()
            runs = [start(mode) for _ in range(REDIRECTORS) if mode != "No redirector"]
            wait_for_target(leader, runs)
            time.sleep(5)  # The probes of the start are not counted.
            before = table.reads
            time.sleep(REST_SECONDS)
            at_rest[mode] = (table.reads - before) / REST_SECONDS

            standbys = {
                node: len(node.log.read_text()) for node in cluster.nodes if node is not leader}
            before, killed = table.reads, time.monotonic()
            cluster.kill(leader)
            elected = wait_until("a successor", lambda nodes=standbys: successor(nodes), 120, 0.1)
            wait_for_target(elected, runs)
            seconds, reads = time.monotonic() - killed, table.reads - before
            print(f"| {mode} | {at_rest[mode]:.1f} | {reads:,} in {seconds:.0f} s |")
            for run in runs:
                run.kill()
            cluster.restart(leader)

    # A redirector probes two standbys once a second, and a probe reads once, or with seeds twice.
    # A slow machine only lowers the rate. One more allows for the edges of the window.
    added = {mode: rate - at_rest["No redirector"] for mode, rate in at_rest.items()}
    assert added["Consul without probes"] <= 1
    assert 1 < added["Consul with `--verify-target`"] <= 2 * REDIRECTORS + 1
    assert 1 < added["`--vault-addr`"] <= 2 * REDIRECTORS + 1
    assert 1 < added["`--vault-seed`"] <= 4 * REDIRECTORS + 1

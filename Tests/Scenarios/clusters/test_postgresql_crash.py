"""A leader on a real PostgreSQL crashes under load, with the manual's settings."""

import concurrent.futures
import contextlib
import json

import pytest

from harness import handbook, openbao, real
from harness.metrics import scrape
from harness.polling import wait_until
from harness.postgresql import running_database
from harness.systemd import Systemd, obstacle
from harness.writes import Writer

pytestmark = [
    pytest.mark.slow, pytest.mark.alone,
    pytest.mark.skipif(obstacle() is not None, reason=str(obstacle()))]

FOR_BOTH, FOR_OPENBAO = handbook.blocks("prepare", "PostgreSQL storage", "hcl")
SETTINGS = {"vault": FOR_BOTH, "openbao": FOR_BOTH + FOR_OPENBAO}
LEASES = 1000
REDIRECTORS = 3
WRITES_PER_SECOND = 10  # Through each redirector.
# A leader that cannot renew its lock loses it after 15 s.
WRITES_AFTER_THE_BURST = 20 * WRITES_PER_SECOND


@pytest.fixture
def systemd(binary, certificates, tmp_path):
    with Systemd(tmp_path, binary, certificates) as systemd:
        systemd.replace(ca=certificates.ca)
        yield systemd


@pytest.fixture(params=SETTINGS)
def cluster(request, systemd, certificates, tmp_path):
    """In the network of `systemd`."""
    is_vault = request.param == "vault"
    program = real.program("vault") if is_vault else openbao.binary()
    settings = "disable_mlock = true\n" if is_vault else ""
    with (
        running_database() as database,
        openbao.Cluster(tmp_path, certificates, 3, program, settings) as cluster,
    ):
        leader = cluster.serve_from(database.storage_block(SETTINGS[request.param]))

        def create_lease(_):
            token = {"policies": ["default"], "ttl": "2h"}
            return cluster.call(leader, "POST", "auth/token/create-orphan", token).status

        with concurrent.futures.ThreadPoolExecutor(4) as pool:
            assert set(pool.map(create_lease, range(LEASES))) == {200}
        yield cluster


def wait_for_redirects(run, count):
    def redirects():
        return scrape(run)("http_requests_total", code="307")

    goal = redirects() + count
    wait_until(f"{count} more redirects", lambda: redirects() >= goal, 120, 0.5)


def test_the_held_writes_seal_no_survivor(cluster, systemd, redirector, certificates, tmp_path):
    nodes = ",".join(node.api for node in cluster.nodes)
    runs = [
        redirector(
            "--vault-addr", nodes, "--vault-cacert", certificates.ca, "--bind", "127.0.0.1",
            "--admin", "127.0.0.1:0", "-c", certificates.chain, "-k", certificates.key,
            listeners=2, holds=True)
        for _ in range(REDIRECTORS)]
    writers = [Writer(cluster, run.port, WRITES_PER_SECOND, kv_version=2) for run in runs]
    leader = cluster.wait_for_active()
    survivors = [node for node in cluster.nodes if node is not leader]

    def logged(text):
        return sum(node.log.read_text().count(text) for node in survivors)

    with contextlib.ExitStack() as stack:
        for writer in writers:
            stack.enter_context(writer.writing())
        wait_for_redirects(runs[0], 2 * WRITES_PER_SECOND)
        cluster.kill(leader)
        wait_until("the leases", lambda: (
            logged("lease restore complete") or logged("error restoring leases")), 120, 0.2)
        assert not logged("error restoring leases")
        wait_until("the burst", lambda: scrape(runs[0])("http_requests_held") == 0)
        wait_for_redirects(runs[0], WRITES_AFTER_THE_BURST)

    assert sorted(cluster.health(node) for node in survivors) == [200, 429]
    assert logged("acquired lock") == 1
    held = sum(scrape(run)("http_requests_held_total") for run in runs)
    assert held > 100, "the burst must exceed the database's connections"
    counts = [writer.count() for writer in writers]
    print(f"{held:.0f} writes were held: {counts}")
    assert sum(count.lost for count in counts) == 0

    # The diagnosis cannot see the settings, so its advice stays.
    (tmp_path / "etc/default").mkdir()
    (tmp_path / "etc/default/vault-redirector").write_text(
        f"OPTIONS=--bind 127.0.0.1 --vault-addr {','.join(node.api for node in survivors)}\n"
        "VAULT_CACERT=/etc/vault-redirector/ca.pem\n")
    report = json.loads(systemd.run("vault-redirector-diagnose", "--json"))
    [remedy] = [each["remedy"] for each in report["advice"] if each["check"] == "postgresql"]
    assert all(line.split()[0] in remedy.split() for line in SETTINGS["openbao"].splitlines())

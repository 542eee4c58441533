"""A real Vault loses its PostgreSQL storage. `-rP` shows the figures."""

import concurrent.futures
import time
import urllib.parse

import pytest

from harness import real
from harness.discovery import reasons, wait_for_target
from harness.http import Connection
from harness.openbao import Cluster
from harness.polling import wait_until
from harness.postgresql import running_database
from harness.watching import Watching

pytestmark = pytest.mark.slow

WRITES = 22


@pytest.fixture
def database():
    with running_database() as database:
        yield database


@pytest.fixture
def cluster(database, tmp_path, certificates):
    with Cluster(
        tmp_path, certificates, 2, program=real.program("vault"), settings="disable_mlock = true\n"
    ) as cluster:
        cluster.serve_from(database.storage_block())
        yield cluster


def write(run: Watching, cluster: Cluster) -> int:
    """The status of a write that follows one redirect, and is not retried."""
    request = ("PUT", "/v1/cubbyhole/x", b'{"a": "b"}')
    with Connection(run.run.port, seconds=120) as connection:
        response = connection.request(*request)
    if response.status != 307:
        return response.status
    port = urllib.parse.urlsplit(response["Location"]).port
    with Connection(port, tls=cluster.certificates.client_context()) as connection:
        return connection.request(*request, X_Vault_Token=cluster.root_token).status


def test_writes_are_held_until_storage_returns(probing, cluster, database):
    leader = cluster.wait_for_active()
    urls = ",".join(node.api for node in cluster.nodes)
    runs = {mode: probing(mode, urls, "--hold", "90") for mode in ("--vault-addr", "--vault-seed")}
    for run in runs.values():
        wait_for_target(run, leader.api)
        assert write(run, cluster) == 204

    database.stop()
    stopped = time.monotonic()
    wait_until("the leader to notice", lambda: cluster.health(leader) == 500)
    print(f"Health was 500 after {time.monotonic() - stopped:.1f} s.")
    for run in runs.values():
        wait_until("a probe to see it", lambda run=run: "status 500" in reasons(run))

    writes = {mode: [] for mode in runs}
    with concurrent.futures.ThreadPoolExecutor(WRITES * len(runs)) as pool:
        for _ in range(WRITES):
            for mode, run in runs.items():
                writes[mode].append(pool.submit(write, run, cluster))
            time.sleep(0.5)  # The clients' pace.
        reports = [reasons(run) for run in runs.values()]
        database.start()
        started = time.monotonic()
        leader = cluster.wait_for_active()
        print(f"A node was active {time.monotonic() - started:.1f} s after storage returned.")
    print(f"All writes had ended after {time.monotonic() - started:.1f} s.")

    failed = {mode: sum(each.result() != 204 for each in writes[mode]) for mode in runs}
    print(f"Failed writes, of {WRITES}: {failed}")
    assert not any(failed.values())
    assert all("storage" in report for report in reports)
    for run in runs.values():
        wait_for_target(run, leader.api)
        assert not [line for line in run.run.lines if "api_addr" in line and "storage" not in line]

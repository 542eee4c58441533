"""A standby's host loses its peers, while its redirector's clients can still reach the leader."""

import collections
import concurrent.futures
import json
import time
import urllib.parse

import pytest

from harness import partition
from harness.http import Connection, ProtocolError
from harness.polling import wait_until

pytestmark = pytest.mark.slow

# Longer than the default hold and --health-grace.
OUTAGE_SECONDS = 85
CALLS_PER_SECOND = 3
CALLS = OUTAGE_SECONDS * CALLS_PER_SECOND


@pytest.fixture
def site(tmp_path):
    with partition.site(tmp_path) as site:
        mount = site.call(site.wait_for_active(), "POST", "sys/mounts/kv", {"type": "kv"})
        assert mount.status == 204
        yield site


def write(site, host, run, path):
    """Follows one redirect, and never retries. Returns the last status, or the error's name."""
    tls = site.certificates.client_context()
    tls.set_ecdh_curve("prime256v1")

    def put(address, port):
        with Connection(port, address, tls=tls) as connection:
            return connection.request(
                "PUT", f"/v1/kv/{path}", b'{"a": "b"}', X_Vault_Token=site.root_token)

    try:
        response = put(host.address, run.port)
        if response.status == 307:
            location = urllib.parse.urlsplit(response["Location"])
            response = put(location.hostname, location.port)
    except (OSError, ProtocolError) as error:
        return type(error).__name__
    return response.status


def status(host, run):
    with Connection(run.admin_port, host.address) as connection:
        return json.loads(connection.request("GET", "/status").body)


def test_a_cut_off_standby_s_redirector_fails_no_call(site, redirector):
    leader = site.wait_for_active()
    host = next(host for host in site.hosts if host is not leader)
    nodes = ",".join(each.api for each in site.hosts)
    modes = {
        "consul": ["-S", "--target", "service", "--verify-target", "127.0.0.1:8500"],
        "direct": ["--vault-addr", nodes],
        "seeds": ["--vault-seed", nodes]}
    runs = {
        mode: redirector(
            "--bind", host.address, "--admin", f"{host.address}:0", "--admin-allow-remote",
            "-c", site.certificates.chain, "-k", site.certificates.key,
            "--vault-cacert", site.certificates.ca, *words,
            prefix=host.prefix, holds=True, listeners=2)
        for mode, words in modes.items()}

    def is_whole(run):
        nodes = status(host, run)["nodes"]
        states = sorted(node["state"] for node in nodes)
        targets = [node["address"] for node in nodes if node["active"]]
        is_followed = targets == [f"{leader.address}:{leader.port}"]
        return is_followed and states == ["active", "standby", "standby"]

    def wait_until_whole():
        for mode, run in runs.items():
            wait_until(f"all nodes with {mode}", lambda run=run: is_whole(run), 120, interval=0.2)

    wait_until_whole()
    calls = {mode: [] for mode in runs}
    with concurrent.futures.ThreadPoolExecutor(CALLS * len(runs)) as pool, site.cut_off(host):
        for number in range(CALLS):
            for mode, run in runs.items():
                calls[mode].append(pool.submit(write, site, host, run, f"{mode}/{number}"))
            time.sleep(1 / CALLS_PER_SECOND)
        outcomes = {
            mode: dict(collections.Counter(call.result() for call in calls[mode])) for mode in runs}
        reports = {mode: status(host, run) for mode, run in runs.items()}

    print("outcomes:", outcomes)
    assert outcomes == {mode: {204: CALLS} for mode in runs}
    for mode in runs:
        assert reports[mode]["active_node"] is None, mode
        problems = json.dumps(reports[mode]["problems"])
        assert "get 503" not in problems, mode
        assert "may be active beyond a partition" in problems, mode
        stored = site.call(leader, "LIST", f"kv/{mode}").body["data"]["keys"]
        assert sorted(map(int, stored)) == list(range(CALLS))
    wait_until_whole()

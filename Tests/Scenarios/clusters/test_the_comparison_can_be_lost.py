"""scripts/compare counts what is wrong as wrong, and performance.md shows what was measured."""

import asyncio
import contextlib
import json
import subprocess
import sys
import time
from xml.etree import ElementTree

import pytest

from harness import handbook
from harness.certs import REPOSITORY
from harness.consul import entry
from harness.http import Connection
from harness.log import event
from harness.openbao import Cluster

sys.path.append(str(REPOSITORY / "scripts"))

from benchmarks.compare import contenders, outages, report, trials
from benchmarks.compare.load import OWN_503, Load


@pytest.fixture
def cluster(certificates, tmp_path):
    """One for each test, because they stop nodes."""
    with Cluster(tmp_path, certificates) as cluster:
        cluster.serve()
        yield cluster


def test_a_call_fails_unless_its_write_succeeds(cluster, consul, redirector, certificates):
    """The redirect is static because its Consul never learns of a failover."""
    cluster.mount_kv()
    node = cluster.wait_for_active()
    run = redirector(
        "--bind", "127.0.0.1", "-c", certificates.chain, "-k", certificates.key, "-S", "-I",
        consul.address)

    def call(token=cluster.root_token, **options):
        origin = f"https://127.0.0.1:{run.port}"
        return Load(origin, token, certificates.ca, **options).call()

    calls = [call()]
    consul.set([entry("old", "127.0.0.1", node.port)])
    run.wait_for_line(event("active_node_changed", f"to={node.api}"))
    calls += [call(), call("wrong")]
    with outages.frozen(node):
        calls.append(call(timeout=1))
    cluster.kill(node)
    calls.append(call())

    errors = [OWN_503, "", "status 403", "TimeoutError", "ConnectionRefusedError"]
    assert [each.error for each in calls] == errors
    assert outages.summarize(calls) == {
        "calls": 5, "errors": {error: 1 for error in errors if error},
        "wait": round(calls[1].seconds, 2)}


def test_clients_arrive_while_earlier_ones_wait(certificates):
    async def offer():
        stop, accepted = asyncio.Event(), []

        def accept(_, writer):
            accepted.append(writer)
            if len(accepted) == 10:
                stop.set()

        async with await asyncio.start_server(accept, "127.0.0.1") as silent:
            origin = f"https://127.0.0.1:{silent.sockets[0].getsockname()[1]}"
            load = Load(origin, "token", certificates.ca, timeout=2)
            calls = await load.offer(stop)
            waiting = sum(not each.done() for each in calls)
            for writer in accepted:
                writer.close()
            await load.finish()
            return waiting

    assert asyncio.run(offer()) >= 10


@pytest.mark.slow
@pytest.mark.alone
def test_a_planned_stop_pauses_the_redirector_and_restarts_the_node(
    cluster, certificates, binary, tmp_path, monkeypatch
):
    monkeypatch.setenv("REDIRECTOR_BINARY", binary)
    cluster.mount_kv()
    cluster.wait_until_whole()
    old = cluster.wait_for_active()
    stopped = old.process
    with contenders.Ours(tmp_path, certificates, [node.port for node in cluster.nodes]) as ours:
        _, calls = asyncio.run(
            outages.fail_over(cluster, outages.PLANNED_STOP, [ours], asyncio.Lock()))
        with Connection(ours.plain_port) as admin:
            assert b"redirector_pauses_total 1\n" in admin.request("GET", "/metrics").body

    assert {call.error for call in calls[ours.name]} == {""}
    assert stopped.returncode == 0
    assert cluster.health(old) == 429


@pytest.mark.parametrize("server", ["Vault", "OpenBao"])
def test_the_readme_has_the_medians_of_the_raw_figures(server):
    results = json.loads((contenders.HERE / "measured.json").read_text())
    rows = [row for row in report.FAILOVERS
            if row.title.startswith(server) and outages.PLANNED_STOP not in row.title]
    lines = (REPOSITORY / "README.md").read_text().splitlines()
    for kind in outages.KINDS:
        [line] = [line for line in lines if line.startswith(f"| {server} with {kind.name} |")]
        shown = [cell.strip() for cell in line.split("|")[2:-1]]
        assert shown == [row.show(row.cells(results)[kind.name]) for row in rows]


@pytest.mark.rivals
@pytest.mark.parametrize("kind", [contenders.HAProxy, contenders.Nginx])
def test_a_rival_s_script_chooses_the_newer_of_two_active_nodes(kind, certificates, tmp_path):
    with contextlib.ExitStack() as stack:
        stage = trials.Stage(tmp_path, certificates, stack, 1, (kind,))
        nodes = stage.stand_ins(429, 200, 429)
        [observer] = stage.observe_all(nodes).values()
        for node in (nodes[2], nodes[0]):
            began, node.status = time.time(), 200
            observer.first_redirect(node.origin, began)


def test_the_page_has_the_table_and_the_chart_of_the_raw_figures(tmp_path):
    [command] = handbook.commands("design/performance", "Method")
    chart = tmp_path / "chart.svg"
    table = subprocess.check_output([*command.split(), "--svg", chart], cwd=REPOSITORY, text=True)
    assert "| Vault, freeze |" in table and table in handbook.text("design/performance")
    figures = lambda path: sorted(
        word for text in ElementTree.parse(path).getroot().itertext() for word in text.split()
        if word[0].isdigit())
    assert figures(chart) and figures(chart) == figures(handbook.CATALOG / "images/comparison.svg")

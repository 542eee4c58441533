"""scripts/compare counts what is wrong as wrong, and performance.md shows what was measured."""

import contextlib
import subprocess
import sys
import time

import pytest

from harness import handbook
from harness.certs import REPOSITORY
from harness.clients import Place
from harness.consul import entry
from harness.elections import Prober, lose_and_replace
from harness.polling import wait_until

sys.path += [str(REPOSITORY / "scripts/benchmarks" / name) for name in ("compare", "bench")]

import contenders
import trials
from observers import Application, Observer, running, wrong_redirects


def test_a_static_redirect_is_wrong_after_a_failover(cluster, consul, redirector, certificates):
    """The redirect is static because its Consul never learns of the failover."""
    cluster.mount_kv()
    old = cluster.wait_for_active()
    consul.set([entry("old", "127.0.0.1", old.port)])
    run = redirector(
        "--bind", "127.0.0.1", "-c", certificates.chain, "-k", certificates.key, "-S", "-I",
        consul.address)
    run.wait_for_event("active_node_changed")
    client = Application("app", Place(run.port, cluster.root_token, certificates), 0, writes=True)
    with Prober(cluster) as prober, Observer(run.port, certificates) as observer, running([client]):
        seen, _ = wait_until("an active node", lambda: prober.first_active(0))
        right = wait_until("a redirect", lambda: observer.between(seen))[:1]
        _, elected, new = lose_and_replace(cluster, prober, "kill -9", old)
        late = wait_until("later redirects", lambda: observer.between(elected)[1:])

        assert right[0].origin == old.api
        assert wrong_redirects(right + late, prober.changes) == late
        assert "ConnectionError" in client.errors(elected, time.time() + 2)
        with pytest.raises(TimeoutError):
            observer.first_redirect(new.api, 0, seconds=0)


def test_errors_at_a_cold_start_are_counted(binary, certificates, tmp_path, monkeypatch):
    class Hasty(contenders.Ours):
        name = "hasty"

        def arguments(self):
            return [*super().arguments(), "--hold", 0]

    monkeypatch.setenv("REDIRECTOR_BINARY", binary)

    def errors() -> int:
        with contextlib.ExitStack() as stack:
            values = trials.start(trials.Stage(tmp_path, certificates, stack, 1, (Hasty,)))
            return sum(value for figure, _, value in values if figure == "start, wrong")

    wait_until("a start with errors", errors)  # On a busy machine, the client may come too late.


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
    [command] = handbook.commands("performance", "Method")
    chart = tmp_path / "chart.svg"
    table = subprocess.check_output([*command.split(), "--svg", chart], cwd=REPOSITORY, text=True)
    assert "| HAProxy |" in table and table in handbook.text("performance")
    assert chart.read_text() == (handbook.CATALOG / "images/comparison.svg").read_text()

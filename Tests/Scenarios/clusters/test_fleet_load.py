"""What idle redirectors cost a real cluster. With `-s`, it prints the figures."""

import pathlib
import time

import pytest

from harness.metrics import scrape
from harness.polling import wait_until

REPLICAS, SECONDS = 20, 10

pytestmark = pytest.mark.slow


def cpu_seconds(pid: int) -> float:
    tasks = pathlib.Path(f"/proc/{pid}/task").glob("*/schedstat")
    return sum(int(task.read_text().split()[0]) for task in tasks) / 1e9


def requests(runs) -> float:
    return sum(
        value for run in runs for name, _, value in scrape(run).samples
        if name == "discovery_requests_total")


def rates(cluster, runs) -> tuple[float, float]:
    """The redirectors' requests and the nodes' CPU time, per second."""
    start, sent = time.monotonic(), requests(runs)
    used = sum(cpu_seconds(node.process.pid) for node in cluster.nodes)
    time.sleep(SECONDS)  # The measurement window.
    used = sum(cpu_seconds(node.process.pid) for node in cluster.nodes) - used
    sent = requests(runs) - sent
    elapsed = time.monotonic() - start
    return sent / elapsed, used / elapsed


@pytest.fixture(scope="module")
def idle_cpu(cluster) -> float:
    cluster.wait_until_whole()
    return rates(cluster, [])[1]


@pytest.mark.parametrize("interval", [1, 10])
@pytest.mark.parametrize("flag", ["--vault-addr", "--vault-seed"])
def test_request_rate_is_bounded(cluster, idle_cpu, probing, flag, interval):
    nodes = ",".join(node.api for node in cluster.nodes)
    runs = [
        probing(flag, nodes, "--probe-interval", interval, "--workers", 1).run
        for _ in range(REPLICAS)]
    for run in runs:
        run.wait_for_event("active_node_changed")
        wait_until("the start-up probes to end", lambda run=run: requests([run]) >= 20)
    sent, used = rates(cluster, runs)
    print(f"\nfleet load, {flag}, --probe-interval {interval}: each redirector sends "
          f"{sent / REPLICAS:.1f} requests/s, costing {(used - idle_cpu) / REPLICAS:.2%} of a core")
    # The active node every 100 ms; each standby once per interval, and again as a seed. A slow
    # machine only lowers the rate. One more allows for requests at the edges of the window.
    per_standby = 2 if flag == "--vault-seed" else 1
    assert 0 < sent / REPLICAS <= 10 + 2 * per_standby / interval + 1

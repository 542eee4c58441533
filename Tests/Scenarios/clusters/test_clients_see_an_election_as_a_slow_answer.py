"""A real cluster loses its active node, while twenty clients read and write through us.

Each way to lose it is tried twice; ten times with REDIRECTOR_SLOW_TESTS=1.
"""

import datetime
import os
import re
import statistics

import pytest

from harness.clients import Crowd, Place
from harness.elections import KINDS, Prober, lose_and_replace, recover
from harness.metrics import scrape
from harness.openbao import Cluster
from harness.polling import wait_until
from harness.redirector import Redirector

pytestmark = pytest.mark.slow

ROUNDS = 10 if os.environ.get("REDIRECTOR_SLOW_TESTS") == "1" else 2
HOLD = 120  # seconds, as long as the test waits for a successor

LINE = re.compile(r"ts=(\S+) level=\w+ event=(\w+)(.*)")
PAIR = re.compile(r"(\w+)=(\S+)")


@pytest.fixture
def run(redirector, cluster: Cluster, certificates) -> Redirector:
    cluster.mount_kv()
    addresses = [word for node in cluster.nodes for word in ("--vault-addr", node.api)]
    run = redirector(
        "--bind", "127.0.0.1", "--admin", "127.0.0.1:0", "--hold", HOLD,
        "-c", certificates.chain, "-k", certificates.key,
        *addresses, "--vault-cacert", certificates.ca, listeners=2)
    run.wait_for_event("active_node_changed")
    return run


def test_and_never_as_an_error(run, cluster, certificates, capsys):
    delays: dict[str, list[float]] = {kind: [] for kind in KINDS}
    place = Place(run.port, cluster.root_token, certificates)
    with Crowd(place) as crowd, Prober(cluster) as prober:
        ledger = crowd.ledger
        wait_until("every client to serve", lambda: all(crowd.done().values()), 120)
        for kind in KINDS * ROUNDS:
            active = cluster.wait_for_active()
            began, at, successor = lose_and_replace(cluster, prober, kind, active)
            named = lambda: next(
                (each for each in ledger.answers
                 if each.answered > began and each.origin == successor.api), None)
            first = wait_until("a redirect to it", named)
            delays[kind].append(max(0, first.answered - at))

            done = crowd.done()
            recover(cluster, kind, active)
            wait_until("every client to go on", lambda: all(
                count > done[name] for name, count in crowd.done().items()), 120)

    assert [each for each in ledger.answers if each.status != 307] == []
    errors = scrape(run).nonzero("http_requests_total", "code")
    assert not [code for code in errors if code.startswith(("4", "5"))], errors
    assert ledger.failures == []
    assert_nobody_is_named_after_it_was_found_gone(run, ledger.answers)
    with capsys.disabled():
        print(figures(delays, ledger))


def assert_nobody_is_named_after_it_was_found_gone(run: Redirector, answers):
    """Reads from the log when each node was withdrawn, and when it was active again."""
    gone: dict[str, float] = {}
    spans: list[tuple[str, float, float]] = []
    published = None
    for line in run.lines:
        at, event, pairs = parse(line)
        if event == "node_state_changed":
            if pairs["to"] == "active" and pairs["node"] in gone:
                spans.append((pairs["node"], gone.pop(pairs["node"]), at))
        elif event == "active_node_changed":
            if published and published != pairs["to"]:
                gone[published] = at
            published = pairs["to"] if pairs["to"] != "none" else None
    spans += [(node, begin, float("inf")) for node, begin in gone.items()]
    assert len(spans) >= len(KINDS) * ROUNDS
    for node, begin, end in spans:
        # The log's times are truncated to milliseconds.
        late = [
            each for each in answers
            if each.origin == node and begin + 0.001 < each.asked and each.answered < end]
        assert late == [], f"{node} from {begin} to {end}"


def parse(line: str) -> tuple[float, str, dict[str, str]]:
    stamp, event, rest = LINE.match(line).groups()
    return (
        datetime.datetime.fromisoformat(stamp).timestamp(), event,
        dict(PAIR.findall(rest)))


def figures(delays: dict[str, list[float]], ledger) -> str:
    lines = [
        f"\n{sum(ledger.done.values())} reads and writes, {len(ledger.retries)} tried again, "
        f"{len(ledger.answers)} answers of ours, none an error"]
    for kind, all_of_them in [*delays.items(), ("all", sum(delays.values(), []))]:
        median, most = statistics.median(all_of_them), max(all_of_them)
        lines.append(
            f"from the successor's first 200 to the first redirect, {kind} ×{len(all_of_them)}: "
            f"median {median * 1000:.0f} ms, at most {most * 1000:.0f} ms")
    return "\n".join(lines)

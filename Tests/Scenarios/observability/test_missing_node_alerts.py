"""VaultRedirectorNodeMissing and VaultRedirectorNoStandby, on histories and on real scrapes."""

import contextlib
import re

import pytest

from harness import handbook
from harness.consul import entry
from harness.metrics import PREFIX, Metrics
from harness.polling import wait_until
from harness.ports import Port
from harness.promtool import ALERTS, TARGET_LABELS, play, series, written

FIRING = ('count by (alertname, instance) '
          '(ALERTS{alertstate="firing",alertname=~".*(NodeMissing|NoStandby)"})')
USED = {PREFIX + name for name in (
    "vault_nodes", "excluded_nodes", "active_node_known", "discovery_requests_total")}
STATES = re.findall(
    r"`([\w-]+)`", re.search(r"\| `vault_nodes` .*: (.*)", handbook.text("metrics"))[1])
USABLE = ("active", "standby", "performance-standby", "rate-limited", "unknown")
FAILED = Metrics("")


def scrape_of(source, states, excluded=""):
    """As in the daemon's scrapes, a state without a node has no series."""
    states = states.split()
    excluded = excluded.split()
    assert set(states) <= set(STATES)
    return Metrics("\n".join([
        f"active_node_known {int('active' in states)}",
        f'discovery_requests_total{{source="{source}",result="ok"}} 1',
        f'discovery_requests_total{{source="{source}",result="refused"}} 1',
        *(f'excluded_nodes{{state="{state}"}} {excluded.count(state)}' for state in set(excluded)),
        *(f'vault_nodes{{state="{state}"}} {states.count(state)}' for state in set(states))]))


def listed(states, excluded=""):
    return scrape_of("consul", states, excluded)


def seeded(states):
    return scrape_of("seed", states)


def input_series(instance, history):
    scrapes = []
    for minutes, metrics in history:
        scrapes += minutes * [{
            written(name, {**labels, **TARGET_LABELS, "instance": instance}): str(value)
            for name, labels, value in series(metrics) if name in USED}]
    return [{"series": name, "values": " ".join(each.get(name, "stale") for each in scrapes)}
            for name in set().union(*scrapes)]


def group(name, history, **firing):
    """Checks every minute of a history of (minutes, scrape); `firing` has each alert's minutes.

    A second redirector has seeds and no fault, and must neither fire nor exempt the first.
    """
    length = sum(minutes for minutes, _ in history)
    healthy = [(length, seeded("active standby standby"))]
    return {
        "name": name, "interval": "1m",
        "input_series": input_series("a", history) + input_series("b", healthy),
        "promql_expr_test": [
            {"expr": FIRING, "eval_time": f"{minute}m", "exp_samples": [
                {"value": 1, "labels": f'{{alertname="VaultRedirector{alert}",instance="a"}}'}
                for alert, minutes in firing.items() if minute in minutes]}
            for minute in range(length)]}


WHOLE, TWO, ALONE = listed("active standby standby"), listed("active standby"), listed("active")


def test_faults_fire(tmp_path):
    sealed = seeded("active standby sealed")
    both_sealed = seeded("active sealed sealed")
    assert play(
        tmp_path, 60,
        group("a standby leaves, and returns", [(5, WHOLE), (35, TWO), (2, WHOLE)],
              NodeMissing=range(35, 40)),
        group("a redirector that never saw the third node", [(120, TWO)],
              NodeMissing=range(30, 120)),
        group("both standbys leave", [(5, WHOLE), (35, ALONE), (2, WHOLE)],
              NoStandby=range(35, 40)),
        group("one standby after the other", [(32, TWO), (32, ALONE)],
              NodeMissing=[30, 31], NoStandby=[62, 63]),
        group("the remaining standby changes its state",
              8 * [(2, TWO), (2, listed("active rate-limited"))], NodeMissing=[30, 31]),
        group("a seed's faulty node changes its state",
              8 * [(2, sealed), (2, seeded("active standby refusing"))], NodeMissing=[30, 31]),
        *(group(f"failed scrapes of {fault.text}",
                [(15, fault), (3, FAILED), (14, fault), (3, FAILED), (2, fault)],
                **{alert: range(30, 37)})
          for alert, fault in [("NodeMissing", TWO), ("NodeMissing", sealed),
                               ("NoStandby", ALONE), ("NoStandby", both_sealed)]),
    ) == ""


def test_excluded_nodes_do_not_count(tmp_path):
    one = listed("active standby standby", excluded="standby")
    both = listed("active standby unknown", excluded="standby unknown")
    secondary = "active standby sealed"
    assert play(
        tmp_path, 60,
        *(group(f"{alert} outlasts failed scrapes, and ends with the repair",
                [(15, fault), (3, FAILED), (14, fault), (3, FAILED), (2, fault), (2, WHOLE)],
                **{alert: range(30, 37)})
          for alert, fault in [("NodeMissing", one), ("NoStandby", both)]),
        group("a secondary beside a whole cluster",
              [(31, listed(f"active standby standby {secondary}", excluded=secondary))]),
        group("a secondary hides no missing node",
              [(31, listed(f"active standby {secondary}", excluded=secondary))], NodeMissing=[30]),
    ) == ""


def test_routine_changes_do_not_fire(tmp_path):
    histories = {
        "a slow reboot": [(5, WHOLE), (9, TWO), (20, listed("active standby sealed")), (9, WHOLE)],
        "a rolling replacement": 3 * [(20, TWO), (2, WHOLE)],
        "new nodes join before the old ones leave": [
            (20, listed("active" + 5 * " standby")),
            (35, listed("active standby standby" + 3 * " critical"))],
        "an election": [(5, WHOLE), (1, listed("standby standby refusing")), (9, TWO), (30, WHOLE)],
        "no active node has its own alert": [(35, listed("standby standby"))],
        "most scrapes fail": 10 * [(1, WHOLE), (3, FAILED)],
        "the redirector is retired during a reboot": [(5, TWO), (35, FAILED)],
        "seeds that know only the leader": 10 * [(1, seeded("active")), (3, FAILED)],
        "seeds that know one past leader": 10 * [(1, seeded("active standby")), (3, FAILED)],
        "a replaced leader is forgotten": [
            (11, seeded("active standby unreachable")), (30, seeded("active standby"))],
        "a dead seed beside all nodes": [(35, seeded("active standby standby refusing"))],
    }
    assert play(tmp_path, 60, *(group(*each) for each in histories.items())) == ""


@pytest.mark.parametrize("source", [listed, seeded])
def test_each_state_of_a_standby(tmp_path, source):
    assert set(USABLE) < set(STATES)
    groups = []
    for state in sorted(set(STATES) - {"active"}):
        minutes = [] if state in USABLE else [30]
        groups += [
            group(f"one {state}", [(31, source(f"active standby {state}"))], NodeMissing=minutes),
            group(f"both {state}", [(31, source(f"active {state} {state}"))], NoStandby=minutes)]
    assert play(tmp_path, 60, *groups) == ""


@pytest.mark.parametrize(("number", "usable", "minutes"), [(5, 5, []), (5, 4, [30]), (2, 2, [])])
def test_the_number_of_nodes_can_be_set(tmp_path, number, usable, minutes):
    rules = tmp_path / "edited.yml"
    rules.write_text(ALERTS.read_text().replace("3 # SET THIS", f"{number} # SET THIS"))
    history = [(31, listed("active" + (usable - 1) * " standby"))]
    assert play(tmp_path, 60, group("edited", history, NodeMissing=minutes), rules=rules) == ""


def test_the_exemption_can_be_deleted(tmp_path):
    rules = tmp_path / "edited.yml"
    rules.write_text(re.sub(r".*# The exemption for seeds.\n(.*\n){3}", "", ALERTS.read_text()))
    alone = group("both have left DNS", [(31, seeded("active"))], NoStandby=[30])
    two = group("one has left DNS", [(31, seeded("active standby"))], NodeMissing=[30])
    assert play(tmp_path, 60, alone, two, rules=rules) == ""


@pytest.fixture
def expect(tmp_path):
    """Waits until a run exports these states, and plays that scrape for half an hour."""

    def check(run, alert, **states):
        def settled():
            metrics = run.metrics()
            has_states = metrics.nonzero("vault_nodes", "state") == states
            return has_states and metrics("active_node_known") and metrics

        history = [(31, wait_until(f"the states {states}", settled))]
        firing = {alert: [30]} if alert else {}
        assert play(tmp_path, 60, group(str(states), history, **firing)) == ""

    return check


@pytest.fixture
def nodes(fake_node):
    leader = fake_node()
    leader.leader = leader.origin
    return [leader, *(fake_node(429, leader=leader.origin) for _ in range(2))]


@pytest.mark.parametrize("probes", [[], ["--verify-target", "--probe-timeout", "60"]])
def test_real_scrapes_with_consul(watch, consul, certificates, nodes, expect, probes):
    a = entry("a", port=nodes[0].port)
    b = entry("b", port=nodes[1].port, tags=("standby",))
    c = {"port": nodes[2].port, "tags": ("standby",)}
    consul.set([a, b, entry("c", **c)])
    run = watch("--target", "service", *probes, environment={"VAULT_CACERT": str(certificates.ca)})
    expect(run, None, active=1, standby=2)
    consul.set([a, b, entry("c", **c, checks=(("_node_maintenance", "critical"),))])
    expect(run, "NodeMissing", active=1, standby=1, critical=1)
    consul.set([a, b])
    expect(run, "NodeMissing", active=1, standby=1)
    consul.set([a])
    expect(run, "NoStandby", active=1)


@pytest.mark.parametrize("flag", ["--vault-addr", "--vault-seed"])
def test_real_scrapes_with_every_node_s_address(probing, nodes, expect, flag):
    run = probing(flag, ",".join(node.origin for node in nodes))
    expect(run, None, active=1, standby=2)
    nodes[1].status = 503
    expect(run, "NodeMissing", active=1, standby=1, sealed=1)
    nodes[2].status = 503
    expect(run, "NoStandby", active=1, sealed=2)


def test_real_scrapes_with_seeds_that_list_only_some_nodes(probing, nodes, expect):
    expect(probing("--vault-seed", nodes[0].origin), None, active=1)
    expect(probing("--vault-seed", nodes[1].origin), None, active=1, standby=1)
    with contextlib.closing(Port()) as dead:
        run = probing("--vault-seed", f"{nodes[1].origin},https://127.0.0.1:{dead.number}")
        expect(run, "NodeMissing", active=1, standby=1, refusing=1)

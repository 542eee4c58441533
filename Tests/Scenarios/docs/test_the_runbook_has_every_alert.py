"""Each alert links to its entry in docs/runbook.md, and what the operator's pages quote exists.

test_an_operator_can_follow_the_handbook.py runs their commands.
"""

import re
import subprocess

import pytest

from harness import handbook
from harness.promtool import ALERTS, series

RUNBOOK = handbook.text("runbook")
RULES = [rule.split("\n", 1) for rule in ALERTS.read_text().split("- alert: ")[1:]]


def quoted(pattern: str, text: str = RUNBOOK) -> set[str]:
    found = set(re.findall(pattern, text))
    assert found, f"nothing is like {pattern}"
    return found


def test_each_alert_has_an_entry_and_each_such_entry_an_alert():
    assert quoted(r"### (VaultRedirector\w+)") == {name for name, _ in RULES}


def test_the_table_of_urgencies_agrees_with_the_rules():
    severities = {name: set() for name, _ in RULES}
    for name, rule in RULES:
        (line,) = quoted(r"severity: (.*)", rule.partition("annotations:")[0])
        severities[name] |= quoted("warning|critical", line)
    listed = [
        (f"VaultRedirector{name}", quoted("warning|critical", row["Urgency"].lower()))
        for row in handbook.table("runbook", "Alerts")
        for name in quoted(r"\[(\w+)\]", row["Alerts"])]
    assert sorted(listed) == sorted(severities.items())


def test_each_alert_links_to_its_entry():
    page = "file:///usr/share/doc/vault-redirector/docs/runbook.md"
    for name, rule in RULES:
        if alias := re.search(r"annotations: \*(\w+)", rule):
            [rule] = [other for _, other in RULES if f"annotations: &{alias[1]}\n" in other]
        assert quoted(r"runbook_url: (.*)", rule) == {f"{page}#{name.lower()}"}


def test_each_cause_of_a_failing_listener_has_a_remedy(every_metric):
    causes = {
        labels["cause"] for name, labels, _ in series(every_metric)
        if name == "vault_redirector_listener_failing"}
    (entry,) = quoted(r"(?s)### VaultRedirectorListenerFailing\n(.*?)\n### ")
    first_cells = " ".join(quoted(r"\n\| (`[^|]*)", entry))
    assert quoted(r"`(\w+)`", first_cells) == causes


def test_the_metrics_exist(every_metric):
    assert quoted(r"vault_redirector_\w+") <= {name for name, _, _ in series(every_metric)}


def test_the_states_and_reasons_exist(every_metric):
    real = {word for name, labels, _ in series(every_metric) for word in (name, *labels.values())}
    # A state has no series while no node is in it.
    real |= quoted(r"`(\w+)`", *quoted(r"\| `vault_nodes` .*", handbook.text("metrics")))
    first_cells = " ".join(quoted(r"\n\| (`[^|]*)"))
    assert quoted(r"`(\w+)`", first_cells) <= real


@pytest.mark.parametrize(
    "page", ["configuration", "endpoints", "load-balancers", "metrics", "runbook"])
def test_the_options_exist(binary, page):
    real = quoted(r"--[\w-]+", subprocess.check_output([binary, "--help"], text=True))
    real |= {"--balancer", "--pause", "--unset", "--update"}  # Of vault-redirector-setup.
    assert quoted(r"`(--[\w-]+)", handbook.text(page)) <= real

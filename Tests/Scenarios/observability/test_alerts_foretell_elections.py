"""Real metrics go through the packaged rules, and an election then shows whether they were right.

Each site has three fake nodes. n1 leads, n3 may have a defect, and n3 wins the election.
"""

import contextlib
import dataclasses
import json
import os
import subprocess
from collections.abc import Callable

import pytest

from harness.certs import Certificates
from harness.consul import entry
from harness.discovery import assert_target_stays, wait_for_target
from harness.polling import wait_until
from harness.promtool import ALERTS, TARGET_LABELS, play, series, written
from harness.vault import StandInVault

HOSTS = ["127.0.0.1", "127.0.0.2", "127.0.0.3"]
WITHOUT_N3 = "--allow-target 127.0.0.1,127.0.0.2"
OWN_CHECK = ("vault:8200:vault-sealed-check", "passing")


# How a node is registered in Consul, as arguments of `entry`.

def by_vault(leads):
    return {"tags": ["active" if leads else "standby"], "checks": [OWN_CHECK]}


def tagged_prod(leads):
    return {"tags": [*by_vault(leads)["tags"], "prod"], "checks": [OWN_CHECK]}


def prod_on_the_leader(leads):
    return tagged_prod(leads) if leads else by_vault(leads)


def without_port(leads):
    return {**by_vault(leads), "port": -1}


def by_definition(leads):
    return {"tags": [], "checks": [("api", "passing" if leads else "warning")]}


def tagged_by_script(leads):
    return {"tags": ["active"] if leads else [], "checks": []}


def without_check(leads):
    return {"tags": [], "checks": []}


@dataclasses.dataclass
class Site:
    name: str
    modes: str
    flags: str = ""
    others: Callable = by_vault
    n3: Callable = by_vault
    cluster_of_n3: str = "ours"
    # What is expected before the election: the alerts, and n3's line in the diagnosis.
    alerts: str = ""
    unknown_nodes: int = 0
    status: str = "ok"
    text: str = ""
    # After the election.
    is_served: bool = True


ANNOUNCED = {"alerts": "NodeMissing", "is_served": False}
OUTSIDE = {
    "status": "warn",
    "text": "outside --allow-target); it would get no client as the leader; if this node is yours"}
FOREIGN = {"cluster_of_n3": "theirs", "text": "(it belongs to another cluster", "is_served": False}
SITES = [
    Site("healthy", "consul verified direct seed"),
    Site("all are allowed", "consul verified direct seed", "--allow-target 127.0.0.0/24"),
    Site("the tag active is required", "consul verified", "--require-tag active"),
    Site("all have the tag", "consul verified", "--require-tag prod", tagged_prod, tagged_prod),
    Site("untagged standbys", "consul", "", tagged_by_script, tagged_by_script,
         unknown_nodes=2, status="warn", text="Consul lacks a tag for this node's role; check that "
         "the node gets the tag of --active-tag as the leader, or add --verify-target, which needs "
         "https targets"),
    Site("untagged standbys", "verified", "", tagged_by_script, tagged_by_script),
    Site("definitions alone", "consul verified", "", by_definition, by_definition),
    Site("all have the check", "consul verified", "-C api", by_definition, by_definition),
    Site("no check of -C", "verified", "-C api", by_definition),
    Site("no own registration", "verified", n3=by_definition),

    Site("no required tag", "consul verified", "--require-tag prod", tagged_prod,
         text="(it has no tag prod)", **ANNOUNCED),
    Site("not allowed", "consul verified direct", WITHOUT_N3, **OUTSIDE, **ANNOUNCED),
    Site("no standby is allowed", "consul verified direct", "--allow-target 127.0.0.1",
         alerts="NoStandby", is_served=False, **OUTSIDE),
    Site("no usable address", "consul verified", n3=without_port,
         status="warn", text="(port -1 is not usable)", **ANNOUNCED),
    Site("another cluster", "verified direct", alerts="MultipleClusters NodeMissing", **FOREIGN),
    Site("another cluster", "seed", alerts="MultipleClusters", **FOREIGN),
    Site("no check of -C", "consul", "-C api", by_definition,
         text="(it has no check api)", **ANNOUNCED),
    Site("no own registration", "consul", n3=by_definition, unknown_nodes=1, status="warn",
         text="by Vault itself); Consul lacks Vault's own registration", **ANNOUNCED),

    # The limits that the rules' comments name.
    Site("not allowed", "seed", WITHOUT_N3, is_served=False),
    Site("a definition without a check", "consul", "", by_definition, without_check,
         is_served=False),
    Site("a required tag follows the leader", "consul verified", "--require-tag prod",
         prod_on_the_leader, prod_on_the_leader, alerts="NoStandby", text="(it has no tag prod)"),
    Site("a script tags one node", "consul", n3=tagged_by_script, alerts="NodeMissing",
         unknown_nodes=1, status="warn", text="Consul lacks Vault's own registration"),
]


@pytest.fixture(scope="module")
def certificates(tmp_path_factory):
    return Certificates.make(tmp_path_factory.mktemp("certs"), *HOSTS[1:])


@pytest.fixture
def nodes(certificates):
    with contextlib.ExitStack() as stack:
        yield [stack.enter_context(StandInVault(certificates, host=host)) for host in HOSTS]


def elect(leader, nodes, site, consul):
    instances = []
    for number, node in enumerate(nodes, start=1):
        node.cluster_id = site.cluster_of_n3 if number == 3 else "ours"
        node.leader = leader.origin
        node.status = 200 if node is leader else 429
        register = site.n3 if number == 3 else site.others
        registration = {"port": node.port, **register(node is leader)}
        instances.append(entry(f"n{number}", HOSTS[number - 1], **registration))
    consul.set(instances)


def assert_alerts(directory, metrics, alerts):
    """Exactly these fire once this scrape has lasted for half an hour."""
    check = {
        "expr": 'count by (alertname) (ALERTS{alertstate="firing"})', "eval_time": "30m",
        "exp_samples": [
            {"value": 1, "labels": f'{{alertname="VaultRedirector{alert}"}}'} for alert in alerts]}
    rules = ALERTS.read_text()
    scrapes = [
        {"series": written(name, labels | TARGET_LABELS), "values": f"{value}+0x30"}
        for name, labels, value in series(metrics) if name in rules]
    group = {"interval": "1m", "input_series": scrapes, "promql_expr_test": [check]}
    assert play(directory, 300, group) == ""


@pytest.mark.parametrize(("site", "mode"), [
    pytest.param(site, mode, id=f"{site.name}, {mode}")
    for site in SITES for mode in site.modes.split()])
def test_the_alerts_foretell_the_election(
    binary, watch, probing, consul, certificates, nodes, tmp_path, site, mode
):
    n1, _, n3 = nodes
    origins = ",".join(node.origin for node in nodes)
    words = site.flags.split() + {
        "consul": ["--target", "service"],
        "verified": ["--target", "service", "--verify-target", "--probe-timeout", "60"],
        "direct": ["--vault-addr", origins, "--probe-timeout", "60"],
        "seed": ["--vault-seed", origins, "--probe-timeout", "60"]}[mode]
    uses_consul = mode in ("consul", "verified")
    environment = {"VAULT_CACERT": str(certificates.ca)}
    elect(n1, nodes, site, consul)
    run = (watch if uses_consul else probing)(*words, "--hold", "0", environment=environment)

    def settled():
        metrics = run.metrics()
        counts = [metrics("vault_nodes", state=state) for state in ("standby", "unknown")]
        has_states = counts == [2 - site.unknown_nodes, site.unknown_nodes]
        has_clusters = site.cluster_of_n3 == "ours" or metrics("clusters") == 2
        return has_states and has_clusters

    wait_for_target(run, n1.origin)
    wait_until("the state of each node", settled)
    assert_alerts(tmp_path, run.metrics(), site.alerts.split())

    source = ["-S", consul.address] if uses_consul else []
    diagnosis = subprocess.check_output(
        [binary, "--diagnose", "--json", "--bind", "127.0.0.1", *words, *source],
        env=os.environ | environment)
    [line] = [
        check for check in json.loads(diagnosis)["checks"]
        if check["check"] == "member" and check["message"].split()[0] in ("n3", n3.origin)]
    assert line["status"] == site.status, line
    if site.text:
        assert site.text in f"{line['message']}; {line.get('remedy')}"
    else:
        assert line["message"].endswith(" is standby")

    elect(n3, nodes, site, consul)
    if site.is_served:
        wait_for_target(run, n3.origin)
    else:
        wait_for_target(run, None)
        if uses_consul:
            consul.wait_until_heard()
        probed = [] if mode == "consul" else [n1]
        assert_target_stays(run, None, *probed)

"""Each alert of scripts/deploy/prometheus/prometheus-alerts.yml fires when it must, and not before.

promtool plays the metrics of a real redirector to the rules, with some of the series changed. All
alerts are watched in each case, so that none fires for another's reason.
"""

import dataclasses
import math
import re
import subprocess

import pytest

from harness.metrics import LABEL, PREFIX, Metrics
from harness.promtool import ALERTS, TARGET_LABELS, play, series, written

DAY = 86400
FIRING = 'count by (alertname, severity) (ALERTS{alertstate="firing"}) > bool 0'


@dataclasses.dataclass(frozen=True)
class Part:
    """Some minutes of a series. Without a value, the scrapes fail."""

    minutes: float
    value: float | None
    growth: float = 0  # in a minute


def notation(parts: list[Part], minutes: float, seconds: int) -> str:
    """These minutes of a series, scraped each `seconds`, as promtool writes it."""
    words = []
    for part in parts:
        count = round(min(part.minutes, minutes) * 60 / seconds)
        minutes -= part.minutes
        if count > 0 and part.value is None:
            words.append(f"stale _x{count - 1}")
        elif count > 0:
            words.append(f"{part.value}+{part.growth * seconds / 60}x{count - 1}")
    return " ".join(words)


def always(value: float, growth: float = 0) -> list[Part]:
    return [Part(math.inf, value, growth)]


def after(minutes: float, value: float, growth: float = 0, before: float = 0) -> list[Part]:
    return [Part(minutes, before), *always(value, growth)]


def certificate(role: str, left: float, lifetime: float) -> dict[str, list[Part]]:
    """A certificate that has these days left at the start."""
    return {
        f'tls_certificate_not_after_timestamp_seconds{{role="{role}"}}': always(left * DAY),
        f'tls_certificate_lifetime_seconds{{role="{role}"}}': always(lifetime * DAY)}


def node_certificate(role: str, left: float, lifetime: float) -> dict[str, list[Part]]:
    return {name.replace("tls_", "node_"): parts
            for name, parts in certificate(role, left, lifetime).items()}


def ending(minutes: float, changes: dict[str, list[Part]]) -> dict[str, list[Part]]:
    """The series end after these minutes, as those of a certificate that is replaced."""
    return {name: [Part(minutes, part.value), *always(None)] for name, [part] in changes.items()}


def unscraped(changes: dict[str, list[Part]]) -> dict[str, list[Part]]:
    """The scrapes of the third minute fail."""
    def with_gap(value):
        return [Part(2, value), Part(1, None), Part(60, value)]

    return {"*": with_gap(0), **{name: with_gap(part.value) for name, [part] in changes.items()}}


def standbys_become(state: str) -> dict[str, list[Part]]:
    """After five minutes."""
    return {STANDBYS: GONE, f'vault_nodes{{state="{state}"}}': after(5, 2, before=None)}


def revocation_list(hours: float) -> dict[str, list[Part]]:
    """A list as Vault makes it, for 72 hours."""
    return {
        "tls_crl_next_update_timestamp_seconds": always(hours * 3600),
        "tls_crl_lifetime_seconds": always(72 * 3600)}


def handshakes(**failures: float) -> dict[str, list[Part]]:
    """100 handshakes a minute that succeed, and others that fail, by reason."""
    return {
        'tls_handshakes_total{version="1.3",resumed="false"}': always(0, 100),
        **{f'tls_handshake_failures_total{{reason="{reason}"}}': always(0, growth)
           for reason, growth in failures.items()}}


def answers(growth: dict[str, float]) -> dict[str, list[Part]]:
    """So many answers a minute, by status."""
    return {f'http_requests_total{{code="{code}",method="GET"}}': always(0, each)
            for code, each in growth.items()}


def shed(*parts: Part) -> dict[str, list[Part]]:
    return {**handshakes(), 'tls_handshakes_shed_total{reason="overload"}': list(parts)}


def failing(listener: str, parts: list[Part], per_minute: int = 60) -> dict[str, list[Part]]:
    return {
        f'listener_failing{{listener="{listener}",cause="unexpected_proxy_header"}}': parts,
        f'listener_failures_total{{listener="{listener}"}}': always(0, per_minute)}


STANDBYS = 'vault_nodes{state="standby"}'
# The scrape lacks these: it is of one usable node, and a state without a node has no series.
MORE_SERIES = [
    (f"{PREFIX}vault_nodes", {"state": "standby"}, 2),
    *((f"{PREFIX}vault_nodes", {"state": state}, None) for state in ("untrusted", "sealed"))]
BOTH_NODE_STEPS = "NodeCertificateExpires critical, NodeCertificateExpires warning"
GONE = [Part(5, 1), Part(60, None)]

# What differs from two healthy redirectors, and which alerts fire after how many minutes. "*" is
# for all series but `up`: only whether they are there.
CASES = {
    "nothing is wrong": ({}, {1: "", 20: ""}),
    "a restart": (
        {"start_time_seconds": after(5, 300),
         "active_node_known": [Part(5, 1), Part(0.25, 0), *always(1)],
         "active_node_changes_total": [Part(5, 5), Part(0.25, 0), *always(1)],
         "internal_errors_total": after(5, 0, before=3),
         "log_messages_dropped_total": after(5, 0, before=9),
         "accept_pauses_total": after(5, 0, before=7)},
        {5: "", 6: "", 7: "", 12: ""}),
    "failed scrapes": (
        {"*": [Part(5, 0), Part(4.5, None), Part(60, 0)],
         "up": [Part(5, 1), Part(1.75, 0), Part(60, 1)]},
        {5: "", 6.75: "", 9: "", 10: "", 15: ""}),
    "an election on Consul storage, with all connection slots in use": (
        {"active_node_known": [Part(5, 1), Part(0.75, 0), *always(1)],
         "active_candidates": [Part(5, 1), Part(1, 0), *always(1)],
         "active_node_changes_total": [Part(5, 1), Part(0.75, 2), *always(3)],
         "accept_pauses_total": [Part(5, 0), Part(0.75, 10, 40), *always(40)]},
        {quarter / 4: "" for quarter in range(20, 48)}),
    "an election on Consul storage, and no scrape for a minute after it": (
        {"active_node_known": [Part(5, 1), Part(0.75, 0), Part(1, None), *always(1)]},
        {6.25: "", 6.5: "", 6.75: "", 7: ""}),
    "no active node": (
        {"active_node_known": [Part(5, 1), Part(5, 0), Part(5, 1)]},
        {6.75: "", 7: "NoActiveNode critical", 9.75: "NoActiveNode critical", 10: ""}),
    "no active node, and a failed scrape": (
        {"active_node_known": [Part(5, 1), Part(0.5, 0), Part(0.25, None), Part(5, 0)]},
        {6.75: "", 7: "NoActiveNode critical"}),
    "no active node, because nothing answers": (
        {"active_node_known": after(5, 0, before=1), "discovery_stale": after(5, 1)},
        {6.75: "", 7: "DiscoveryStale warning, NoActiveNode critical"}),
    "nodes that are sealed and silent in turn": (
        {"active_node_known": after(5, 0, before=1),
         "discovery_stale": [Part(5, 0), *[Part(0.5, each) for each in (1, 0) * 9], *always(0)]},
        {7: "NoActiveNode critical", 9: "NoActiveNode critical"}),
    "silence of Consul": (
        {"discovery_stale": after(5, 1), "active_candidates": after(5, 0, before=1),
         "discovery_confirmation_age_seconds": after(5, 0, 60)},
        {6.75: "", 7: "DiscoveryStale warning", 7.5: "DiscoveryStale warning",
         7.75: "DiscoveryStale critical, DiscoveryStale warning"}),
    "silence of Consul, while the active node answers": (
        {"discovery_stale": after(5, 1)},
        {6.75: "", 7: "DiscoveryStale warning", 20: "DiscoveryStale warning"}),
    "an active node that nobody confirms": (
        {"active_candidates": after(5, 0, before=1)},
        {6.75: "", 7: "ActiveNodeUnconfirmed critical"}),
    "a name server that fails now and then": (
        {'discovery_lookups_total{result="error"}': always(0, 0.8)}, {16: ""}),
    "a name that has left DNS": (
        {'discovery_lookups_total{result="error"}': after(5, 0, 6)},
        {10: "", 12: "NameNotFound warning"}),
    "a failing client port": (
        failing("public", [Part(5, 0), Part(5, 1), *always(0)]),
        {7.75: "", 8: "ListenerFailing critical", 10: ""}),
    "one stray client of a quiet port": (
        failing("public", after(5, 1), per_minute=2), {8: "ListenerFailing warning"}),
    "a failing admin port": (failing("admin", after(5, 1)), {8: "ListenerFailing warning"}),
    "a short scan of an idle port": (
        failing("public", [Part(5, 0), Part(2, 1), *always(0)]), {6.75: "", 8: ""}),
    "one client that comes back": (
        answers({"307": 100, "508": 10}), {16: ""}),
    "a stranger with the active node's name, and nobody else": (
        answers({"307": 0, "508": 1}), {16: ""}),
    "a stranger who asks often": (answers({"307": 0, "508": 1000}), {16: ""}),
    "a stranger and a client, both seldom": (answers({"307": 3, "508": 3}), {16: ""}),
    "all clients come back": (
        answers({"307": 100, "508": 100}), {4.75: "", 5.5: "RedirectsLoop warning"}),
    "a drain for a deploy": (
        {'draining{instance="a"}': [Part(5, 0), Part(50, 1), *always(0)]},
        {30: "", 60: "", 70: ""}),
    "a drain that was forgotten": (
        {'draining{instance="a"}': after(5, 1)}, {64: "", 65: "Drains warning"}),
    "one of two is drained, and the other dies": (
        {'draining{instance="a"}': after(2, 1), 'draining{instance="b"}': after(5, None),
         'up{instance="b"}': after(5, 0, before=1)},
        {4.75: "", 6.75: "", 7: "Drains critical", 10: "Down warning, Drains critical"}),
    "both are drained": (
        {"draining": [Part(5, 0), Part(5, 1), *always(0)]},
        {6.75: "", 7: "Drains critical", 10: ""}),
    "the only redirector that is left is drained": (
        {'draining{instance="a"}': after(5, 1), 'draining{instance="b"}': after(5, None),
         'up{instance="b"}': GONE}, {7: "", 20: ""}),
    "two candidates": (
        {"active_candidates": after(5, 2, before=1)}, {7.75: "", 8: "SeveralActiveNodes warning"}),
    "a second cluster": (
        {"clusters": after(5, 2, before=1)}, {9.75: "", 10: "MultipleClusters warning"}),
    "a second cluster during a short replacement": (
        {"clusters": [Part(5, 1), Part(4, 2), *always(1)]}, {8.75: "", 10: "", 15: ""}),
    "a second cluster, and a failed scrape": (
        {"clusters": [Part(5, 1), Part(2, 2), Part(0.25, None), *always(2)]},
        {9.75: "", 10: "MultipleClusters warning"}),
    "a standby has a certificate from another CA": (
        {'vault_nodes{state="untrusted"}': [Part(5, None), Part(3, 1), Part(60, None)]},
        {5.75: "", 6: "NodeUntrusted warning", 8: ""}),
    "a node's leaf that Vault Agent is about to renew": (
        node_certificate("leaf", 4.1, 100), {10: ""}),
    "a node's leaf in its last 4 %": (
        node_certificate("leaf", 3.9, 100), {4.75: "", 5: "NodeCertificateExpires warning"}),
    "a node's leaf just before its last 1 %": (
        node_certificate("leaf", 1.1, 100), {5: "NodeCertificateExpires warning"}),
    "a node's leaf in its last 1 %": (
        node_certificate("leaf", 0.9, 100), {4.75: "", 5: BOTH_NODE_STEPS}),
    "a node's leaf that has expired": (node_certificate("leaf", 0, 100), {5: BOTH_NODE_STEPS}),
    "a node's root with 61 days left": (node_certificate("ca", 61, 3650), {5: ""}),
    "a node's root with 59 days left": (
        node_certificate("ca", 59, 3650), {5: "NodeCertificateExpires warning"}),
    "a node's root with 8 days left": (
        node_certificate("ca", 8, 3650), {5: "NodeCertificateExpires warning"}),
    "a node's root with 6 days left": (node_certificate("ca", 6, 3650), {5: BOTH_NODE_STEPS}),
    "a node near its leaf's end misses a probe, and later dies": (
        {name: [Part(6, part.value), Part(0.5, None), Part(3.5, part.value), *always(None)]
         for name, [part] in node_certificate("leaf", 3, 100).items()},
        {5: "NodeCertificateExpires warning", 6.25: "NodeCertificateExpires warning",
         7: "NodeCertificateExpires warning", 15: ""}),
    "a node near its leaf's end misses one scrape in three minutes": (
        {name: 7 * [Part(2.75, part.value), Part(0.25, None)]
         for name, [part] in node_certificate("leaf", 0.9, 100).items()},
        {4.75: "", 5: BOTH_NODE_STEPS, 5.75: BOTH_NODE_STEPS, 20: BOTH_NODE_STEPS}),
    # The rule cannot tell a retired node from one that misses a probe.
    "a node's expired leaf is gone after a minute, and alerts briefly": (
        ending(1, node_certificate("leaf", 0, 100)), {4.75: "", 5: BOTH_NODE_STEPS, 6: ""}),
    "a node's expired leaf, and failed scrapes": (
        unscraped(node_certificate("leaf", 0, 100)), {5: BOTH_NODE_STEPS}),
    # test_missing_node_alerts.py has more histories of these two alerts.
    "one standby leaves Consul": (
        {STANDBYS: after(5, 1, before=2)}, {34: "", 35: "NodeMissing warning"}),
    "the standbys leave Consul, and return": (
        {STANDBYS: [Part(5, 2), Part(35, None), *always(2)]},
        {34: "", 35: "NoStandby warning", 40: ""}),
    "no standby at one redirector, and a failed scrape": (
        {'vault_nodes{state="standby",instance="a"}': GONE,
         "active_node_known": [Part(20, 1), Part(2, None), *always(1)]},
        {34: "", 35: "NoStandby warning"}),
    "all nodes are sealed": (
        {**standbys_become("sealed"), "active_node_known": after(5, 0, before=1)},
        {36: "NoActiveNode critical"}),
    "the leader is the only known node": (
        {"discovery_last_known_node": after(5, 1)}, {14.75: "", 15: "LastKnownNode warning"}),
    "the only other seed reboots": (
        {"discovery_last_known_node": [Part(5, 0), Part(8, 1), *always(0)]}, {12.75: "", 15: ""}),
    "consul has lost the active node": (
        {"active_node_deregistered": after(5, 1)},
        {9.75: "", 10: "ActiveNodeDeregistered warning"}),
    "the active node's consul agent is away for three minutes": (
        {"active_node_deregistered": [Part(5, 0), Part(3, 1), *always(0)]}, {7.75: "", 10: ""}),
    "four elections in an hour": (
        {"active_node_changes_total": [Part(2, 1), Part(10, 1, 0.8), *always(9)]},
        {12: "", 20: ""}),
    "seven elections in an hour": (
        {"active_node_changes_total": [Part(2, 1), Part(10, 1, 1.4), *always(15)]},
        {8: "", 14: "ActiveNodeUnstable warning"}),
    "one of two is down": (
        {'up{instance="a"}': after(5, 0, before=1)}, {9.75: "", 10: "Down warning"}),
    "both are down": (
        {"up": after(5, 0, before=1)},
        {6.75: "", 7: "Down critical", 10: "Down critical, Down warning"}),
    "one of two has left service discovery": (
        {'up{instance="a"}': GONE, 'start_time_seconds{instance="a"}': GONE}, {7: "", 20: ""}),
    "both have left service discovery": (
        {"*": GONE, "up": GONE}, {6.75: "", 7: "Absent critical", 20: "Absent critical"}),
    "both leave service discovery, and return": (
        {name: [Part(5, 1), Part(3, None), Part(60, 1)] for name in ("*", "up")},
        {6.75: "", 7: "Absent critical", 8: ""}),
    "neither was ever scraped": (
        {"*": [Part(60, None)], "up": always(0)}, {1.75: "", 2: "Absent critical"}),
    "two restarts in an hour": (
        {"start_time_seconds": [Part(5, 1), Part(5, 2), *always(3)]}, {15: ""}),
    "three restarts in an hour": (
        {"start_time_seconds": [Part(3, 1), Part(3, 2), Part(3, 3), *always(4)]},
        {9.75: "", 10: "RestartsOften warning"}),
    "a bug": (
        {"internal_errors_total": after(5, 1)}, {5.75: "", 6: "InternalErrors warning"}),
    "a leaf with more than a third left": (certificate("leaf", 31.1, 90), {1440: ""}),
    "a leaf with a third left for a day": (
        certificate("leaf", 29.9, 90), {1430: "", 1440: "CertificateExpires warning"}),
    "a leaf with a little more than a week left": (certificate("leaf", 7.1, 365), {10: ""}),
    "a leaf with a week left": (
        certificate("leaf", 6.9, 90), {4: "", 5: "CertificateExpires critical"}),
    "a certificate of the chain that has expired": (
        certificate("chain", -1, 90), {5: "CertificateExpires critical"}),
    "an expired leaf is replaced after a minute": (
        ending(1, certificate("leaf", -1, 90)), {5: "", 5.5: ""}),
    "an expired leaf is replaced after its alert": (
        ending(6, certificate("leaf", -1, 90)), {5.75: "CertificateExpires critical", 6: ""}),
    "an expired leaf, and failed scrapes": (
        unscraped(certificate("leaf", -1, 90)), {5: "CertificateExpires critical"}),
    "the nodes' CA in its last 60 days": (
        certificate("server_ca", 59, 3650), {5: "CertificateExpires critical"}),
    "a CA with a quarter of ten years left": (certificate("client_ca", 900, 3650), {1440: ""}),
    "a CA with half a year left": (
        certificate("client_ca", 179, 3650), {1440: "CertificateExpires warning"}),
    "a CA with two months left": (
        certificate("client_ca", 59, 3650), {5: "CertificateExpires critical"}),
    "a revocation list that Vault is about to replace": (revocation_list(11), {10: ""}),
    "a revocation list with less than an eighth left": (
        revocation_list(8.9), {4: "", 5: "RevocationListExpires warning"}),
    "a revocation list with less than a sixteenth left": (
        revocation_list(4.4),
        {4: "", 5: "RevocationListExpires critical, RevocationListExpires warning"}),
    "a revocation list that has expired": (
        revocation_list(-2),
        {5: "RevocationListExpires critical, RevocationListExpires warning"}),
    "an expired revocation list is removed after a minute": (
        ending(1, revocation_list(-2)), {5: "", 5.5: ""}),
    "an expired revocation list, and failed scrapes": (
        unscraped(revocation_list(8.9)), {5: "RevocationListExpires warning"}),
    "old ticket keys are no longer used": (
        ending(58, {"tls_ticket_keys_modified_timestamp_seconds": always(-3 * DAY)}), {61: ""}),
    "a plain redirector restarts after a file was unusable": (
        ending(1, {"tls_reload_consecutive_failures": always(1)}), {5: "", 5.5: ""}),
    "a reload that fails, and failed scrapes": (
        unscraped({"tls_reload_consecutive_failures": always(1)}), {5: "ReloadFails warning"}),
    "ticket keys of two days": (
        {"tls_ticket_keys_modified_timestamp_seconds": always(600 - 2 * DAY)},
        {69: "", 72: "TicketKeysOld warning"}),
    "a reload that fails": (
        {"tls_reload_consecutive_failures": after(5, 1)}, {9.75: "", 10: "ReloadFails warning"}),
    "a few clients with an old CA": (handshakes(unknown_ca=4), {16: ""}),
    "some clients with an old CA": (
        handshakes(unknown_ca=4, certificate_expired=2),
        {9.75: "", 10.25: "HandshakesFail warning"}),
    "almost half of the clients refused": (
        handshakes(client_certificate_untrusted=95), {16: "HandshakesFail warning"}),
    "more than half of the clients refused": (
        handshakes(client_certificate_expired=105),
        {4.75: "", 5.25: "HandshakesFail critical",
         10.25: "HandshakesFail critical, HandshakesFail warning"}),
    "a stranger, and no other new connection": (
        {**handshakes(unknown_ca=1, not_tls=9),
         'tls_handshakes_total{version="1.3",resumed="false"}': always(0, 0)},
        {16: "HandshakesFail warning"}),
    "scanners": (
        handshakes(not_tls=900, protocol_version=900, no_shared_cipher=900, connection_reset=900),
        {16: ""}),
    "scanners without a certificate": (
        handshakes(client_certificate_missing=900), {9.75: "", 16: "HandshakesFail warning"}),
    "scanners without a certificate, and most clients refused": (
        handshakes(client_certificate_missing=900, client_certificate_expired=105),
        {4.75: "", 5.25: "HandshakesFail critical"}),
    "a few handshakes shed": (shed(Part(60, 0, 4)), {16: ""}),
    "a storm of four minutes": (
        shed(Part(5, 0), Part(4, 0, 300), Part(60, 1200)), {9: "", 13: "", 16: ""}),
    "a storm without end": (
        shed(Part(5, 0), Part(60, 0, 300)), {15: "", 15.5: "HandshakesShed warning"}),
    "no room for a moment": ({"accept_pauses_total": after(5, 8)}, {8: "", 10: "", 12: ""}),
    "no room for long": (
        {"accept_pauses_total": after(5, 1, 4)}, {10.75: "", 11: "ConnectionsFull warning"}),
    "log lines dropped": (
        {"log_messages_dropped_total": after(5, 70)},
        {5.75: "", 6: "LogDropsLines warning", 16: ""}),
}


def matches(selector: str, name: str, labels: dict[str, str]) -> bool:
    key, _, rest = selector.partition("{")
    if key == "*":
        return name != "up"
    return name.removeprefix(PREFIX) == key and dict(LABEL.findall(rest)).items() <= labels.items()


def intervals(case: str) -> tuple[int, int]:
    """Seconds between scrapes and between evaluations. Hours have too many to play all of them."""
    minutes = max(CASES[case][1])
    return (15, 15) if minutes <= 30 else (60, 60) if minutes <= 180 else (240, 600)


def group(metrics: Metrics, case: str, **tests: list[dict]) -> dict:
    """What two redirectors, a and b, report in this case, as one of promtool's tests."""
    changes, expected = CASES[case]
    seconds, _ = intervals(case)
    rules, found, used = ALERTS.read_text(), [], set()
    for instance in "ab":
        for name, labels, value in [*series(metrics), *MORE_SERIES]:
            if name not in rules:
                continue
            labels = {**labels, **TARGET_LABELS, "instance": instance}
            parts = always(value)
            for selector in filter(lambda one: matches(one, name, labels), changes):
                used.add(selector)
                parts = changes[selector]
                if selector == "*":
                    parts = [dataclasses.replace(part, value=None if part.value is None else value)
                             for part in parts]
            found.append({
                "series": written(name, labels),
                "values": notation(parts, max(expected) + 1, seconds)})
    assert used == set(changes), "the program has no such series"
    return {"name": case, "interval": f"{seconds}s", "input_series": found, **tests}


def checks(case: str) -> list[dict]:
    return [
        {"expr": FIRING, "eval_time": f"{round(minutes * 60)}s", "exp_samples": [
            {"value": 1, "labels": written(
                "", {"alertname": f"VaultRedirector{name}", "severity": severity})}
            for name, severity in (alert.split() for alert in firing.split(", ") if alert)]}
        for minutes, firing in CASES[case][1].items()]


@pytest.mark.slow
@pytest.mark.ci
@pytest.mark.parametrize("evaluation", sorted({intervals(case)[1] for case in CASES}))
def test_what_fires_when(every_metric, tmp_path, evaluation):
    groups = [
        group(every_metric, case, promql_expr_test=checks(case))
        for case in CASES if intervals(case)[1] == evaluation]
    complaints = play(tmp_path, evaluation, *groups)
    assert not complaints, complaints


# Alerts whose text depends on the value, with a case for each branch of the template.
BRANCHES = {
    "NoActiveNode": ("no active node", "no active node, because nothing answers"),
    "Absent": ("both have left service discovery", "neither was ever scraped"),
    "CertificateExpires": (
        "a leaf with a week left", "a certificate of the chain that has expired"),
    "NodeCertificateExpires": ("a node's leaf in its last 4 %", "a node's leaf that has expired"),
    "RevocationListExpires": (
        "a revocation list with less than an eighth left", "a revocation list that has expired"),
}


def test_texts_expand_and_depend_on_the_value(every_metric, tmp_path):
    def first_firing(alert: str, case: str) -> dict:
        minutes = min(at for at, firing in CASES[case][1].items() if alert in firing)
        return group(every_metric, case, alert_rule_test=[{
            "alertname": f"VaultRedirector{alert}", "eval_time": f"{round(minutes * 60)}s",
            "exp_alerts": []}])

    # promtool prints the alerts that it got in place of none.
    output = play(tmp_path, 15, *(
        first_firing(alert, case) for alert, cases in BRANCHES.items() for case in cases))
    assert not re.search("error expanding template|<no value>", output), output
    reports = output.split("alertname: ")[1:]
    assert len(reports) == 2 * len(BRANCHES), output
    texts = [
        re.sub(r"-?\d+\w*|leaf|chain|\s", "", re.search(r"Annotations:(.*)", report)[1])
        for report in reports]
    for alert, first, second in zip(BRANCHES, texts[::2], texts[1::2]):
        assert first != second, alert


def test_absence_is_per_job_and_ignores_other_targets(tmp_path):
    start, stays, leaves = f"{PREFIX}start_time_seconds", "1x20", "1x4 stale"
    values = {
        'up{job="east",instance="a"}': stays, start + '{job="east",instance="a"}': stays,
        'up{job="west",instance="b"}': leaves, start + '{job="west",instance="b"}': leaves,
        'up{job="west",instance="another-program"}': stays}
    assert play(tmp_path, 60, {
        "interval": "1m",
        "input_series": [{"series": name, "values": each} for name, each in values.items()],
        "promql_expr_test": [{
            "expr": 'count by (alertname, job) (ALERTS{alertstate="firing"})', "eval_time": "15m",
            "exp_samples": [
                {"value": 1, "labels": '{alertname="VaultRedirectorAbsent",job="west"}'}]}]}) == ""


def test_each_alert_has_a_case():
    rules = [
        (name, severity) for name, line in re.findall(
            r"alert: VaultRedirector(\w+)\n.*?severity: ([^\n]+)", ALERTS.read_text(), re.DOTALL)
        for severity in re.findall("warning|critical", line)]
    fired = {alert for _, expected in CASES.values()
             for firing in expected.values() for alert in firing.split(", ") if alert}
    assert {" ".join(rule) for rule in rules} == fired


def test_each_has_only_a_summary_and_a_link(every_metric):
    for rule in ALERTS.read_text().split("- alert: ")[1:]:
        assert "for: " in rule
        expression, _, annotations = rule.partition("annotations:")
        # One that begins with `*` repeats those of the rule before.
        keys = re.findall(r"(?m)^ {10}(\w+): ", annotations)
        assert annotations.startswith(" *") or keys == ["summary", "runbook_url"]
        known = set(TARGET_LABELS)
        for name, labels, _ in series(every_metric):
            if re.search(rf"\b{name}\b", expression):
                known |= labels.keys()
        assert set(re.findall(r"\$labels\.(\w+)", annotations)) <= known, rule


def test_each_reason_is_one_of_the_program(every_metric):
    real = {labels["reason"] for _, labels, _ in every_metric.samples if "reason" in labels}
    for pattern in re.findall(r'reason=~"([^"]*)"', ALERTS.read_text()):
        for one in pattern.split("|"):
            assert any(re.fullmatch(one, reason) for reason in real), one


def test_promtool_has_no_complaint():
    done = subprocess.run(
        ["promtool", "check", "rules", ALERTS], capture_output=True, text=True, timeout=60)
    assert (done.returncode, done.stderr) == (0, "")

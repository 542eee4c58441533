"""The log says why no node is active, in different words for each cause."""

import pytest

from harness.consul import entry
from harness.discovery import logged, wait_for_reason, wait_for_target
from harness.redirector import event_of
from harness.status import Page

TOKEN = {"CONSUL_HTTP_TOKEN": "6f1c2a9e-0d4b-4c57-9a31-7be0c5d8f214"}
SEALED = {
    "tags": ("standby", "initialized"),
    "checks": (("vault:127.0.0.1:8200:vault-sealed-check", "critical"),)}


def wait_for_no_active_node(run, text: str = "") -> str:
    """The first line that reports no active node, with a reason that contains `text`."""

    def matches(line: str) -> bool:
        is_loss = event_of(line) == "active_node_changed" and "to=none" in line.split()
        _, has_reason, reason = line.partition(" reason=")
        return (is_loss or event_of(line) == "no_active_node") and has_reason and text in reason

    line = run.run.wait_for_line(matches)
    losses = [each for each in logged(run, "active_node_changed") if "to=none" in each.split()]
    assert all(" reason=" in each for each in losses + logged(run, "no_active_node"))
    return line


def test_no_token(watch, consul):
    consul.set([], X_Consul_Default_ACL_Policy="deny")
    wait_for_no_active_node(watch(), "CONSUL_HTTP_TOKEN")


@pytest.mark.parametrize("policy", ["allow", "deny"])
def test_a_wrong_service_name(watch, consul, policy):
    consul.service = "vault-production"
    consul.set([entry("vault-a")], X_Consul_Default_ACL_Policy=policy)
    line = wait_for_no_active_node(watch(environment=TOKEN), "--service vault")
    assert "CONSUL_HTTP_TOKEN" not in line


def test_all_sealed_in_consul(watch, consul):
    consul.set([entry(name, **SEALED) for name in ("vault-a", "vault-b")])
    wait_for_no_active_node(watch(), "sealed")


@pytest.mark.parametrize("flag", ["--vault-addr", "--vault-seed"])
def test_all_sealed(probing, fake_node, flag):
    urls = [fake_node(503, leader="").origin for _ in range(2)]
    wait_for_no_active_node(probing(flag, ",".join(urls)), "sealed")


@pytest.mark.parametrize(("status", "text"), [(503, "sealed"), (429, "standby")])
def test_the_loss_of_the_active_node(probing, fake_node, status, text):
    node = fake_node()
    run = probing("--vault-addr", node.origin)
    wait_for_target(run, node.origin)
    node.status = status
    assert event_of(wait_for_no_active_node(run, text)) == "active_node_changed"


def test_the_loss_of_the_active_tag(watch, consul):
    consul.set([entry("vault-a")])
    run = watch()
    run.follow("vault-a")
    consul.set([entry("vault-a", tags=("standby",))])
    assert "sealed" not in wait_for_no_active_node(run)


def test_consul_rejects_the_token(watch, consul):
    consul.status(403, "ACL not found")
    run = watch(environment=TOKEN)
    assert "rejected the token" in run.run.wait_for_event("discovery_failed")
    wait_for_reason(run, "rejected the token")


def test_http_to_a_tls_node(probing, fake_node):
    node = fake_node(400, tls=False, body=b"Client sent an HTTP request to an HTTPS server.\n")
    run = probing("--vault-addr", node.origin)
    wait_for_reason(run, "https://")
    assert run.origin() is None


def test_the_status_page_says_when_the_target_is_not_verified(watch, consul, vault, certificates):
    consul.set([entry("vault-a", port=vault.port)])
    trusting = watch("-I")
    verifying = watch("-I", "--verify-target", "--vault-cacert", certificates.ca)
    for run in (trusting, verifying):
        wait_for_target(run, vault.origin)
    assert "not verified" in Page(trusting.run).text
    assert "not verified" not in Page(verifying.run).text

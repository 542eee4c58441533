"""The CA that verifies the nodes has an alarm. ServerAuthorityExpiryTests has its rules."""

import datetime
import shlex
import subprocess
import types

import pytest

from harness.authority import AUTHORITY, Authority, join
from harness.consul import entry
from harness.metrics import check_format, scrape
from harness.polling import wait_until
from harness.status import Page, ask, status
from harness.terminal import has_lines, steps
from harness.vault import StandInVault

DAY = datetime.timedelta(days=1)
NOT_AFTER = "tls_certificate_not_after_timestamp_seconds"


@pytest.fixture
def site(consul, tmp_path):
    """The README's discovery. `issue_root` makes another certificate for the node's root."""
    authority = Authority(tmp_path / "root")
    leaf = authority.issue()
    ca = tmp_path / "ca.pem"

    def issue_root(end):
        return authority.issue(
            "Root", extensions=AUTHORITY, key=authority.pair.key, start=-3000 * DAY, end=end)

    with StandInVault(types.SimpleNamespace(chain=leaf.certificate, key=leaf.key)) as vault:
        consul.set([entry("vault-a", port=vault.port)])
        flags = ["-IS", "--verify-target", "--vault-cacert", ca, "--probe-timeout", "60",
                 "--bind", "127.0.0.1", consul.address]
        yield types.SimpleNamespace(ca=ca, issue_root=issue_root, flags=list(map(str, flags)))


def test_alarm_lasts_until_the_reissue_is_added(binary, redirector, clock, site):
    old, reissue = site.issue_root(end=30 * DAY), site.issue_root(end=3000 * DAY)
    join(site.ca, old.certificate)
    run = redirector(
        *site.flags, "--admin", "127.0.0.1:0", listeners=2, environment=clock.environment)
    run.wait_for_event("active_node_changed")
    line = run.wait_for_line(lambda line: "event=certificate_expiring" in line)
    for part in ("role=server_ca", "option=--vault-cacert", f"file={site.ca}", old.serial):
        assert part in line
    problem, of_node = status(run)["problems"]
    assert of_node["severity"] == "warning" and "CN=Root" in of_node["text"]
    assert problem["severity"] == "alarm" and f"--vault-cacert ({site.ca})" in problem["text"]
    assert "server CA in --vault-cacert, valid until" in Page(run).text
    metrics = scrape(run)
    check_format(metrics.text)
    assert metrics(NOT_AFTER, role="server_ca", serial=old.serial, cn="Root") > 0
    for path in ("/vault-redirector-health", "/readyz", "/livez"):
        assert ask(run, path).status == 200
    for command in ("--check-config", "--diagnose"):
        subprocess.run([binary, *site.flags, command], check=True, timeout=60)

    join(site.ca.with_suffix(".new"), old.certificate, reissue.certificate).rename(site.ca)
    clock.skip_to(60)
    wait_until("the reissue", lambda: reissue.serial in scrape(run).nonzero(NOT_AFTER, "serial"))
    assert old.serial not in scrape(run).text
    wait_until("the end of the alarm", lambda: status(run)["severity"] == "fine")


def test_runbook_command_shows_an_expired_ca(binary, site):
    join(site.ca, site.issue_root(end=-DAY).certificate)
    typed, shown = steps("runbook")["VaultRedirectorNodeUntrusted"][0]
    diagnose = shlex.join([binary, *site.flags, "--diagnose"])
    printed = subprocess.check_output(
        typed.replace("vault-redirector-diagnose", diagnose), shell=True, text=True, timeout=60)
    cause = f"WARN  configuration: --vault-cacert: {site.ca}: `CN=Root` expired at …"
    assert has_lines(printed, cause) and has_lines(printed, "WARN  member: …untrusted…"), printed

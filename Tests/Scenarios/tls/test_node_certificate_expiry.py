"""A node's dates come from a real handshake.

ChainExpiryTests and NodeCertificateTests have the rules.
"""

import datetime
import signal
import subprocess
import types

import pytest

from harness import real
from harness.authority import AUTHORITY, Authority, join
from harness.certs import Certificates
from harness.consul import entry
from harness.metrics import check_format, scrape
from harness.polling import wait_until
from harness.status import Page, ask, status
from harness.vault import StandInVault

DAY = datetime.timedelta(days=1)
LIFETIME = "node_certificate_lifetime_seconds"
LISTENERS = ("--bind", "127.0.0.1", "--admin", "127.0.0.1:0")


def dates(run):
    return [node["certificate_not_after"] for node in status(run)["nodes"]]


@pytest.mark.vault
def test_warning_for_an_intermediate_ends_with_its_renewal(binary, redirector, tmp_path):
    root = Authority(tmp_path / "root")
    issuer = Authority(tmp_path / "issuer", "Issuer", root)
    leaf = issuer.issue()
    files = Certificates(tmp_path)
    join(files.ca, root.certificate)
    join(files.key, leaf.key)

    def install_intermediate(start, end):
        issued = root.issue(
            "Issuer", extensions=AUTHORITY, key=issuer.pair.key, start=start, end=end)
        join(files.chain, leaf.certificate, issued.certificate)

    install_intermediate(-97 * DAY, 3 * DAY)
    with (real.ConsulAgent(tmp_path / "consul") as agent,
          real.vault(tmp_path / "vault", files, agent) as cluster):
        cluster.serve()
        flags = [*LISTENERS, "-S", "--target", "service", "--verify-target",
                 "--probe-timeout", "60", "--vault-cacert", files.ca, agent.address]
        token = {"CONSUL_HTTP_TOKEN": agent.master}
        run = redirector(*flags, listeners=2, environment=token)
        run.wait_for_event("active_node_changed")
        wait_until("three dates", lambda: len(list(filter(None, dates(run)))) == 3)

        (end,) = set(dates(run))
        (problem,) = status(run)["problems"]
        assert problem["severity"] == "warning"
        assert f"CN=Issuer expires in 2 days, at {end}" in problem["text"]
        assert Page(run).text.count(f"certificate chain valid until {end[:10]}") == 3
        line = run.wait_for_line(lambda line: "event=node_certificate_expiring" in line)
        assert "role=ca" in line and f"expires={end}" in line
        metrics = scrape(run)
        check_format(metrics.text)
        for node in cluster.nodes:
            assert metrics(LIFETIME, node=node.api, role="ca", cn="Issuer") == 100 * 86400

        health = ask(run, "/vault-redirector-health")
        assert health.status == 200 and end not in health.body.decode()
        diagnosis = subprocess.check_output(
            [binary, *flags, "--diagnose"], env=token, text=True, timeout=60)
        assert "WARN" not in diagnosis

        install_intermediate(-DAY, 300 * DAY)
        for node in cluster.nodes:
            node.process.send_signal(signal.SIGHUP)

        def is_renewed():
            run.process.send_signal(signal.SIGHUP)  # Saves the minute until the next connection.
            return all(date and date > end for date in dates(run))

        wait_until("the new dates", is_renewed, interval=1)
        assert status(run)["problems"] == []


@pytest.mark.parametrize(("mode", "variables", "is_watched"), [
    ("verified", {}, True), ("direct", {}, True), ("seed", {}, True), ("consul", {}, False),
    ("direct", {"VAULT_SKIP_VERIFY": "1"}, False)])
def test_only_a_verified_chain_has_dates(redirector, consul, tmp_path, mode, variables, is_watched):
    root = Authority(tmp_path / "root")
    leaf = root.issue(start=-199 * DAY, end=DAY)
    with StandInVault(types.SimpleNamespace(chain=leaf.certificate, key=leaf.key)) as vault:
        vault.leader = url = f"https://127.0.0.1:{vault.port}"
        consul.set([entry("vault-a", port=vault.port)])
        source = {
            "consul": ["-IS", consul.address],
            "verified": ["-IS", "--verify-target", consul.address],
            "direct": ["--vault-addr", url], "seed": ["--vault-seed", url]}[mode]
        run = redirector(
            *LISTENERS, *source, listeners=2,
            environment={"VAULT_CACERT": str(root.certificate), **variables})
        run.wait_for_event("active_node_changed")
        assert [date is not None for date in dates(run)] == [is_watched]
        names = set(scrape(run).nonzero(LIFETIME, "cn"))
        assert names == ({"localhost", "Root"} if is_watched else set())
        assert (status(run)["severity"] == "alarm") == is_watched
        assert ask(run, "/readyz").status == 200


@pytest.mark.parametrize("mode", ["verified", "direct", "seed"])
def test_expiry_is_the_reason_when_an_old_connection_is_replaced(
        redirector, consul, fake_node, certificates, clock, mode):
    node = fake_node()
    node.leader = node.origin
    consul.set([entry("localhost", port=node.port)])
    words = {"verified": ["-S", "--verify-target", consul.address],
             "direct": ["--vault-addr", node.origin], "seed": ["--vault-seed", node.origin]}[mode]
    run = redirector(
        *LISTENERS, *words, "--vault-cacert", certificates.ca, "--probe-timeout", "120",
        listeners=2, environment=clock.environment)
    run.wait_for_event("active_node_changed")
    clock.move(10_000 * DAY, passed=datetime.timedelta(seconds=61))
    line = run.wait_for_line(lambda line: "untrusted: " in line)
    assert "certificate has expired" in line

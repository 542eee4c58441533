"""While Consul is down for maintenance, clients see what operations.md says.

Vault stores its data in Raft, since it would otherwise be down too. The tests share one site.
"""

import contextlib
import re
import urllib.parse

import pytest

from harness.alarms import problems
from harness.classic import ELB_NAME, wait
from harness.deployment import (
    CHANGED,
    CLIENT_PORT,
    add_the_pause,
    deployed_site,
    metrics_of,
    step_down,
)
from harness.http import Connection
from harness.tls import client_context

pytestmark = [pytest.mark.packaging, pytest.mark.timeout(900)]

SECTION = "Consul is down for maintenance"
# In seconds, in place of the default's five minutes.
STALE_LIMIT = 10


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    with deployed_site(tmp_path_factory.mktemp("site"), has_raft=True) as site:
        with site.writing():
            add_the_pause(site)
        yield site


def update(site, host, flags):
    assert CHANGED in site.shells[host].run(f"vault-redirector-setup --update {flags}")


def is_stale(host):
    """What makes `VaultRedirectorDiscoveryStale` fire."""
    return metrics_of(host)("discovery_stale") == 1


def target(site, host):
    """The name of the node that this host redirects to; None if the response is 503."""
    tls = client_context(site.root.certificate)
    with Connection(CLIENT_PORT, host.address, tls, server_hostname=ELB_NAME) as connection:
        response = connection.request("GET", "/v1/sys/health")
    assert response.status in (307, 503)
    return urllib.parse.urlsplit(response["Location"]).hostname if response.status == 307 else None


@contextlib.contextmanager
def consul_down(site):
    """The server stops first, so the other host's agent cannot deregister its node."""
    for host in site.hosts:
        host.shell("systemctl stop consul")
    try:
        wait("the alert's condition", lambda: all(map(is_stale, site.hosts)))
        yield
    finally:
        for host in site.hosts:
            host.shell("systemctl start consul")
    wait("the alert's end", lambda: not any(map(is_stale, site.hosts)))
    wait("both nodes in Consul", lambda: all(
        len(host.listed("vault") or {}) == 2 for host in site.hosts))


def wait_past_the_stale_limit(host):
    """By the outage's length as the status reports it."""
    def failed_for_long():
        found = re.search(r"from Consul for (\d+) s", " ".join(problems(host.system)))
        return found and int(found[1]) > 2 * STALE_LIMIT

    wait("an outage that outlasts the limit", failed_for_long)


def check_each_host(site):
    *_, diagnose = site.operations[SECTION]
    for shell in site.shells.values():
        # Vault's checks in Consul need a moment to pass again.
        wait("a good diagnosis", lambda shell=shell: shell.attempt(diagnose.typed).status == 0)
    site.assert_no_alarm()


def test_with_probes_no_call_fails_and_a_failover_is_followed(site):
    _, show_target, _ = site.operations[SECTION]
    with site.writing():
        for host, _ in site.one_at_a_time():
            update(site, host, f"--stale-limit {STALE_LIMIT}")
        processes = [host.invocation() for host in site.hosts]
        with consul_down(site):
            for host, shell in site.one_at_a_time():
                wait_past_the_stale_limit(host)
                show_target.run(shell)
            successor = step_down(site)
            site.wait_until_both_serve()
            assert [target(site, host) for host in site.hosts] == [successor.name] * 2
        check_each_host(site)
    assert [host.invocation() for host in site.hosts] == processes


def test_without_probes_the_limit_applies_and_no_failover_is_followed(site):
    """Only one host lifts the limit."""
    lift_limit, _, _ = site.operations[SECTION]
    lifted, limited = site.hosts
    for host in site.hosts:
        update(site, host, f"--verify-target=false --stale-limit {STALE_LIMIT} --hold 1")
    lift_limit.run(site.shells[lifted], shown=CHANGED)
    active = site.cluster.active()
    assert [target(site, host) for host in site.hosts] == [active.name] * 2

    with consul_down(site):
        wait("the limit", lambda: target(site, limited) is None)
        assert "event=discovery_expired " in limited.log_of(limited.invocation())
        wait_past_the_stale_limit(lifted)
        assert target(site, lifted) == active.name
        successor = site.cluster.replace_active()
        assert [target(site, host) for host in site.hosts] == [active.name, None]

    wait("the new active node", lambda: all(
        target(site, host) == successor.name for host in site.hosts))
    update(site, lifted, "--unset stale-limit")
    check_each_host(site)

"""On the guide's deployment, `vault-redirector-setup --update` does each routine task, and keeps
what the earlier tasks have added."""

import functools
import re

import pytest
import test_guide
from test_guide import CHANGED, SOURCES, assert_reload_fails, deploy, trusted_roots

from harness.authority import Authority
from harness.background import repeating
from harness.classic import CONSUL_MASTER_TOKEN, Clients, wait
from harness.guide import Shell
from harness.sources import LIVE
from harness.tarball import ENVIRONMENT

pytestmark = [pytest.mark.packaging, pytest.mark.timeout(900)]

layer, site = test_guide.layer, test_guide.site

PASSTHROUGH_PORT = 8082


def update(host, words):
    """In the shell of an admin, whose own token for Consul must not become the service's."""
    shell = Shell(host.system, CONSUL_HTTP_TOKEN=CONSUL_MASTER_TOKEN)
    printed = shell.run(f"vault-redirector-setup --update {words}")
    assert printed.splitlines()[-1] == CHANGED, printed
    assert "your shell's CONSUL_HTTP_TOKEN was not used" in printed, printed
    assert CONSUL_MASTER_TOKEN not in printed + host.shell(f"cat {ENVIRONMENT} {LIVE}/consul-token")


def is_admin_port_open(site, host):
    return site.client_shell.attempt(f"curl -sSf http://{host.address}:9090/metrics").status == 0


def open_the_admin_port(site):
    for host, _ in site.one_at_a_time():
        assert not is_admin_port_open(site, host)
        update(host, "--admin :9090 --admin-allow-remote")
        assert is_admin_port_open(site, host)


def add_the_passthrough_port(site):
    for host, _ in site.one_at_a_time():
        update(host, f"--passthrough-listen :{PASSTHROUGH_PORT} --passthrough-proxy-protocol off")


def rotate_the_token(site, old):
    new = site.create_token()
    for host, _ in site.one_at_a_time():
        host.write(f"{SOURCES}/consul-token", f"{new['SecretID']}\n")
        update(host, f"CONSUL_HTTP_TOKEN_FILE={SOURCES}/consul-token")
        assert host.shell(f"cat {LIVE}/consul-token").strip() == new["SecretID"]

    assert site.consul("DELETE", f"acl/token/{old['AccessorID']}") is True
    # An agent caches tokens.
    request = (f"curl -sS -H 'X-Consul-Token: {old['SecretID']}'"
               " http://127.0.0.1:8500/v1/health/service/vault")
    wait("the old token's end", lambda: all(
        "ACL not found" in host.shell(request) for host in site.hosts))


def remove_all_roots_but(site, root):
    for host, _ in site.one_at_a_time():
        assert trusted_roots(host) > {root}
        host.write(f"{SOURCES}/ca.pem", root)
        assert_reload_fails(site, host)
        update(host, f"--vault-cacert {SOURCES}/ca.pem")
        assert trusted_roots(host) == {root}


def test_routine_tasks_fail_no_call_and_lose_no_write(site, tmp_path):
    root = site.cluster.certificates.ca.read_text()
    retired_root = Authority(tmp_path / "retired", "Retired").certificate.read_text()
    for host in site.hosts:
        host.write("/root/ca.pem", root + retired_root)
    token = deploy(site)
    redirected, relayed = site.clients, Clients(site.cluster)
    relayed_calls = [
        functools.partial(relayed.call_passthrough, host, PASSTHROUGH_PORT) for host in site.hosts]

    with repeating(redirected.call, redirected.call, pause=0.1):
        site.wait_until_both_serve()
        open_the_admin_port(site)
        add_the_passthrough_port(site)
        with repeating(*relayed_calls, pause=0.2):
            rotate_the_token(site, token)
            remove_all_roots_but(site, root)

    for name, clients in (("redirected", redirected), ("relayed", relayed)):
        lost = clients.lost_writes()
        print(f"{name}: {len(clients.failures)} of {clients.calls} calls failed, {len(lost)} lost")
        assert clients.calls > 0
        assert (clients.failures, lost) == ([], set())
    for host, shell in site.shells.items():
        assert is_admin_port_open(site, host)
        assert re.search(r"(?m)^OK +consul", shell.run("vault-redirector-diagnose"))
    site.assert_no_alarm()

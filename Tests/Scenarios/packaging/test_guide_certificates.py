"""The procedures of certificates.md, and the one for a leaked key, work and fail no call.

The tests share one site, and run in order. Those with a passthrough port come last, because each
restart then drains.
"""

import json
import re

import pytest

from harness.classic import CONSUL_MASTER_TOKEN, ELB_NAME, Issuer, wait
from harness.deployment import (
    CHANGED,
    CLIENT_PORT,
    RELOAD,
    SOURCES,
    add_the_pause,
    assert_consul_responds,
    deployed_site,
    follow_certbot,
    from_prose,
    is_confirmed,
    open_the_passthrough_port,
    prepare_pair,
    reload_failures,
    renew_vault,
    rotate,
    trusted_roots,
)
from harness.http import Connection
from harness.sources import LIVE
from harness.tarball import ENVIRONMENT
from harness.tls import client_context

pytestmark = [pytest.mark.packaging, pytest.mark.timeout(900)]

INSTALL = "vault-redirector-install-certificate"
THIRD_NAME = {f"DNS:{ELB_NAME}": f"DNS:{ELB_NAME},DNS:third.example.com"}


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    with deployed_site(tmp_path_factory.mktemp("site")) as site:
        with site.writing():
            add_the_pause(site)
        yield site


@pytest.fixture(scope="module")
def passthrough_port(site):
    with site.writing():
        open_the_passthrough_port(site)


def source_findings(host):
    """The statuses of the diagnosis's checks of the sources, other than `ok`."""
    report = json.loads(host.shell("vault-redirector-diagnose --json 2>/dev/null", check=False))
    return [each["status"] for each in report["checks"]
            if each["check"] == "certificate_source" and each["status"] != "ok"]


def rotate_go_back_and_forward(site, adds_name):
    go_back, go_forward = site.certificates["Go back"]
    previous = site.served(site.hosts[0])
    renewed = prepare_pair(site, THIRD_NAME if adds_name else None)
    rotate(site, renewed)

    for host, shell in site.one_at_a_time():
        if adds_name:
            status, printed = shell.attempt(go_back.typed)
            assert status != 0 and "--force" in printed, printed
            assert site.served(host) == renewed
        go_back.run(shell, {INSTALL: f"{INSTALL} --force"} if adds_name else None)
        assert site.served(host) == previous and not is_confirmed(site, shell)
        assert source_findings(host) == ["warn"]

    for host, shell in site.one_at_a_time():
        shell.run(RELOAD)
        assert site.served(host) == previous
        go_forward.run(shell, shown="installed …")
        assert site.served(host) == renewed
    site.assert_no_alarm()


def test_rotate_go_back_and_forward(site):
    with site.writing():
        rotate_go_back_and_forward(site, adds_name=False)


def test_remove_ec_parameters(site):
    """From a key such as `openssl ecparam -genkey` writes."""
    with site.writing():
        _, remove = site.certificates["Renew automatically"]
        ecparam = "openssl ecparam -genkey -name prime256v1 -out key.pem && openssl req -new"
        leaf = prepare_pair(site, {
            "openssl req -new": ecparam,
            "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -keyout": "-key"})
        rotate(site, leaf)
        for host, shell in site.one_at_a_time():
            assert "EC PARAMETERS" in host.shell(f"cat {LIVE}/key.pem")
            remove.run(shell)
            shell.run(RELOAD)
            assert "EC PARAMETERS" not in host.shell(f"cat {LIVE}/key.pem")
            assert site.served(host) == leaf
        site.assert_no_alarm()


def test_going_back_needs_force_after_a_new_name(site):
    with site.writing():
        rotate_go_back_and_forward(site, adds_name=True)


def test_correct_a_wrong_key(site):
    with site.writing():
        (diagnose,) = site.certificates["If the reload fails"]
        host = site.hosts[0]
        shell, before = site.shells[host], site.served(host)
        shell.run(f"cp -p {SOURCES}/key.pem /root/right-key.pem")
        host.system.put(site.intermediate.issue().key, f"{SOURCES}/key.pem")
        assert shell.attempt(RELOAD).status != 0
        wait("the alert's condition", lambda: reload_failures(host))
        diagnose.run(shell)
        shell.run("systemctl restart vault-redirector")
        assert site.served(host) == before
        site.wait_until_both_serve()

        shell.run(f"mv /root/right-key.pem {SOURCES}/key.pem && {RELOAD}")
        site.assert_no_alarm()


class Session:
    """A client's TLS session with one host."""

    def __init__(self, site, host):
        self._host, self._tls = host, client_context(site.root.certificate)
        self._session, _ = self._request(None)

    def resumes(self):
        _, is_resumed = self._request(self._session)
        return is_resumed

    def _request(self, session):
        """With TLS 1.3, the ticket arrives with the first response."""
        with Connection(CLIENT_PORT, self._host.address) as connection:
            connection.socket = self._tls.wrap_socket(
                connection.socket, server_hostname=ELB_NAME, session=session)
            assert connection.request("GET", "/v1/sys/health").status == 307
            return connection.socket.session, connection.socket.session_reused


@pytest.mark.usefixtures("passthrough_port")
def test_replace_a_leaked_key(site):
    with site.writing(is_relayed_too=True):
        record, delete_stop_and_start, check = site.emergencies["The key has leaked"]
        # The line before this one is almost the same in all P-256 keys.
        secret = site.hosts[0].shell(f"cat {LIVE}/key.pem").splitlines()[2]
        sessions = {host: Session(site, host) for host in site.hosts}

        def copies(host):
            return host.shell(f"grep -rlF '{secret}' /etc /root", check=False).split()

        for shell in site.shells.values():
            assert shell.attempt(check.typed).status != 0
            record.run(shell)
            assert shell.attempt(check.typed).status != 0
        leaf = prepare_pair(site, THIRD_NAME)
        rotate(site, leaf)
        for host, shell in site.one_at_a_time():
            assert sessions[host].resumes()
            assert f"{LIVE}/key.pem~" in copies(host)
            assert shell.attempt(check.typed).status != 0
            delete_stop_and_start.run(shell)
            check.run(shell)
            assert not sessions[host].resumes()
            assert copies(host) == []
            assert site.served(host) == leaf
        site.assert_no_alarm()


def drop_the_old_root_too_early(site, host, needed_by):
    """The setup command refuses, and the backup restores both roots."""
    _, check, drop_old_root = site.certificates["Change the nodes' CA"]
    shell, both_roots = site.shells[host], trusted_roots(host)
    status, printed = shell.attempt(drop_old_root.typed)
    assert status != 0 and re.search(f"{needed_by.node_name}.*untrusted", printed), printed
    assert trusted_roots(host) == both_roots

    (backup,) = from_prose(r"-> '([^']+)'", printed)
    shell.run(f"cp {backup} {SOURCES}/ca.pem && {RELOAD}")
    assert trusted_roots(host, SOURCES) == trusted_roots(host) == both_roots
    check.run(shell)
    site.assert_no_alarm()


@pytest.mark.usefixtures("passthrough_port")
def test_change_the_nodes_ca(site):
    with site.writing(is_relayed_too=True):
        trust_both, check, drop_old_root = site.certificates["Change the nodes' CA"]
        renewed = Issuer(site.directory / "new-ca").issue("nodes")
        old_root, new_root = site.cluster.certificates.ca.read_text(), renewed.ca.read_text()
        active = site.cluster.active()
        (standby,) = [host for host in site.hosts if host is not active]
        site.clients.trust(renewed.ca)
        site.relayed_clients.trust(renewed.ca)
        site.cluster.certificates.ca.write_text(old_root + new_root)
        site.cluster.reload_authorities()

        for host, shell in site.shells.items():
            shell.run("cd")
            host.write("/root/new-ca.pem", new_root)
            assert trust_both.run(shell) == trust_both.shown
            assert trusted_roots(host) == {old_root, new_root}

        renew_vault(standby, renewed)
        for shell in site.shells.values():
            check.run(shell)
        drop_the_old_root_too_early(site, standby, needed_by=active)

        renew_vault(active, renewed)
        for shell in site.shells.values():
            check.run(shell)

        # As if the operator had forgotten the standby.
        renew_vault(standby, site.cluster.certificates)
        drop_the_old_root_too_early(site, active, needed_by=standby)
        renew_vault(standby, renewed)

        for host, shell in site.one_at_a_time():
            drop_old_root.run(shell)
            assert trusted_roots(host) == {new_root}
        site.assert_no_alarm()


@pytest.mark.usefixtures("passthrough_port")
def test_rotate_the_token(site):
    """On the second host, the new token is moved straight into the directory of source files."""
    (overwrite_and_update,) = site.certificates["Rotate Consul's token"]
    old = site.hosts[0].shell(f"cat {LIVE}/consul-token").strip()
    new = site.create_token(is_first=False)
    directories = dict(zip(site.hosts, ("/root", SOURCES), strict=True))
    processes = [host.invocation() for host in site.hosts]
    with site.writing(is_relayed_too=True):
        for host, shell in site.one_at_a_time():
            shell.run(f"cd {directories[host]}")
            host.write("/root/new-token", f"{new}\n")
            shell.run("chmod 600 /root/new-token && mv /root/new-token consul-token")
            printed = overwrite_and_update.run(shell, shown=CHANGED)
            assert host.shell(f"grep -rlF {new} /root").split() == [f"{SOURCES}/consul-token"]
            assert "your shell's CONSUL_HTTP_TOKEN was not used" in printed
            assert CONSUL_MASTER_TOKEN not in printed + host.shell(f"cat {ENVIRONMENT}")
            assert host.shell(f"cat {LIVE}/consul-token").strip() == new

        accessor = site.consul("GET", "acl/token/self", old)["AccessorID"]
        assert site.consul("DELETE", f"acl/token/{accessor}") is True
        # An agent caches tokens, and the probes would hide a token that Consul rejects.
        request = (f"curl -sS -H 'X-Consul-Token: {old}'"
                   " http://127.0.0.1:8500/v1/health/service/vault")
        for host, shell in site.one_at_a_time():
            wait("the old token's end", lambda host=host: "ACL not found" in host.shell(request))
            assert_consul_responds(shell)
        site.assert_no_alarm()
    assert [host.invocation() for host in site.hosts] == processes


@pytest.mark.usefixtures("passthrough_port")
def test_follow_certbot(site):
    with site.writing(is_relayed_too=True):
        follow_certbot(site)


def test_the_tests_above_ran_every_block_of_the_page(site):
    # test_rotation_checks.py gives the query to promtool.
    assert [block.language for block in site.certificates.untested()] == ["promql"]

"""The manual's playbook sets fresh hosts up, changes nothing later, and drops no setting."""

import concurrent.futures
import json
import os
import re
import shutil
import ssl

import pytest

from harness import handbook, releases
from harness.alarms import assert_no_alarm, failed_units
from harness.authority import Authority
from harness.background import repeating
from harness.certs import Certificates
from harness.classic import (
    CONSUL_MASTER_TOKEN,
    ELB_ADDRESS,
    ELB_NAME,
    RELAY_PORT,
    SITE_SYSTEM,
    Clients,
    Elb,
    Issuer,
    running_cluster,
    server_layer,
)
from harness.http import Connection
from harness.playbook import Playbook
from harness.polling import wait_until
from harness.sources import LIVE
from harness.systemd import FreshSystem, fill_apt_cache, obstacle
from harness.vault import StandInVault

pytestmark = [pytest.mark.packaging, pytest.mark.independent]

PACKAGE, SYSTEM = os.environ.get("REDIRECTOR_PACKAGE"), os.environ.get("REDIRECTOR_SYSTEM")
SETUP_WITHOUT_CONSUL, _ = handbook.commands("install", "Without Consul")
(ADD_PASSTHROUGH,) = handbook.commands("deploy", "Open the passthrough port")
(CLOSE_PASSTHROUGH,) = handbook.commands("passthrough", "Close the port")


def test_playbook_changes_nothing_the_second_time(tmp_path, old_package):
    assert obstacle() is None
    fill_apt_cache(SYSTEM, "--no-install-recommends python3-apt curl")
    fill_apt_cache(SYSTEM, "--reinstall ssl-cert")
    certificates = Certificates.make(tmp_path / "files", "vault-nodes.example.com")
    shutil.copy(PACKAGE, tmp_path / "files/vault-redirector.deb")

    with FreshSystem(SYSTEM) as host, StandInVault(certificates) as vault:
        vault.leader = f"https://vault-nodes.example.com:{vault.port}"
        vault.cluster_id = "blue"
        host.run("sh", "-ec", """
            apt-get install -y --no-install-recommends python3-apt curl
            echo 'APT::Install-Recommends 0;' >/etc/apt/apt.conf
            # As in a fresh image: ssl-cert is missing, and apt has no lists yet.
            apt-get purge -y ssl-cert
            mkdir /srv/mirror; cd /srv/mirror
            mv /var/cache/apt/archives/ssl-cert_*.deb ssl-cert.deb
            { dpkg-deb --field ssl-cert.deb; echo Filename: ./ssl-cert.deb
              echo SHA256: $(sha256sum <ssl-cert.deb | cut -d ' ' -f 1)
              stat --format='Size: %s' ssl-cert.deb; } >Packages
            echo 'deb [trusted=yes] file:/srv/mirror ./' >/etc/apt/sources.list
            rm -r /var/lib/apt/lists/*
            echo 127.0.0.1 localhost vault-nodes.example.com >/etc/hosts""")
        playbook = Playbook(tmp_path, {"vault-a": host})
        # This site has no Consul.
        playbook.edit(", consul-token]", "]")
        playbook.edit("environment: {CONSUL_HTTP_TOKEN_FILE: consul-token}", "")
        playbook.edit(
            re.search(r"vault-redirector-setup [^{]+", playbook.text)[0],
            f"{SETUP_WITHOUT_CONSUL.replace(':8200', f':{vault.port}')} ")
        changes = playbook.changes

        assert changes("--check", "--diff") == 2
        vault.status = 503
        with concurrent.futures.ThreadPoolExecutor() as pool:
            first = pool.submit(changes)
            # Set-up has found no target before it starts the service.
            wait_until("the start", lambda: first.done() or host.show("ActiveState") == ["active"],
                       seconds=300, interval=1)
            vault.status = 200
            assert first.result() == 4
        host.run("grep", "CLUSTER_ID=blue", "/etc/default/vault-redirector")
        process = host.show("MainPID")
        assert changes() == changes("--check") == 0
        assert_no_alarm(host, has_one_node=True)

        playbook.edit("--balancer nlb", "--balancer haproxy")
        assert changes("--check") == 1
        playbook.edit("--balancer haproxy", "--balancer nlb")

        names = "DNS:localhost,IP:127.0.0.1,IP:::1,DNS:vault-nodes.example.com"
        pair = Authority(tmp_path / "next").issue(extensions=f"subjectAltName={names}\n")
        host.put(pair.certificate, "/root/next.pem")
        host.put(pair.key, "/root/next.key")
        host.run(
            "vault-redirector-install-certificate", "--force", "/root/next.pem", "/root/next.key")
        assert_no_alarm(host, has_one_node=True)
        assert changes() == 0
        assert_no_alarm(host, has_one_node=True)
        assert host.show("MainPID") == process

        shutil.copy(old_package, tmp_path / "files/vault-redirector.deb")
        # The file and the package change, and the older set-up finds nothing to do.
        assert changes() == 2
        assert host.run("vault-redirector", "--version").split()[1] == releases.PREVIOUS
        assert failed_units(host) == []


@pytest.fixture
def issuer(tmp_path):
    return Issuer(tmp_path / "ca")


@pytest.fixture
def cluster(issuer, tmp_path):
    """The hosts of deploy.md, with Vault and Consul, and with what Ansible needs."""
    assert obstacle() is None
    fill_apt_cache(SITE_SYSTEM, "--no-install-recommends python3-apt")
    certificates = issuer.issue("nodes")
    with (
        server_layer(tmp_path / "layer") as layer,
        running_cluster(
            tmp_path, certificates, layer, short_names=True, has_registration_block=True,
            has_acls=True,
        ) as cluster,
    ):
        for host in cluster.nodes:
            # The hosts reach no mirror.
            host.shell("""
                apt-get install -y --no-install-recommends python3-apt
                echo 'APT::Install-Recommends 0;' >/etc/apt/apt.conf
                : >/etc/apt/sources.list""")
        yield cluster


@pytest.fixture
def playbook(cluster, tmp_path):
    shutil.copytree(cluster.certificates.directory, tmp_path / "files")
    shutil.copy(PACKAGE, tmp_path / "files/vault-redirector.deb")
    create_token = "".join(handbook.blocks("prepare", "Create Consul's token"))
    host = cluster.nodes[0]
    host.shell(f"export CONSUL_HTTP_TOKEN={CONSUL_MASTER_TOKEN}\n{create_token}")
    (tmp_path / "files/consul-token").write_text(host.shell("cat consul-token"))
    return Playbook(tmp_path, {host.name: host.system for host in cluster.nodes})


def has_passthrough_port(host):
    try:
        with Connection(int(RELAY_PORT), host.address):
            return True
    except ConnectionRefusedError:
        return False


def settings(host):
    """The content of the files that set-up may write, and the enabled units."""
    return host.shell(f"""
        find {LIVE} /etc/default /etc/systemd -type l -print -o -type f -exec sha256sum {{}} + |
          sort""")


def refused_play(playbook, hosts, *options):
    """Returns the `--unset` that set-up advises, from what Ansible shows."""
    before = [(settings(host), host.invocation()) for host in hosts]
    play = playbook.attempt(*options)
    assert play.status != 0, play.printed
    assert (play.recap("failed"), play.recap("changed")) == ([1, 1], [0, 0]), play.printed
    assert [(settings(host), host.invocation()) for host in hosts] == before
    assert all(map(has_passthrough_port, hosts))

    results = [json.loads(each) for each in re.findall(r"FAILED! => (.*)", play.printed)]
    assert [result["rc"] for result in results] == [78, 78], play.printed
    (message,) = {result["stderr"] for result in results}
    assert "--passthrough-listen" in message
    return re.search(r"--unset [a-z,-]*[a-z]", message)[0]


@pytest.mark.timeout(900)
def test_playbook_keeps_a_port_that_an_update_added_until_it_is_unset(cluster, playbook, tmp_path):
    hosts = first, _ = cluster.nodes
    assert playbook.changes() == 2 * 4
    original = [settings(host) for host in hosts]
    redirected, relayed = Clients(cluster), Clients(cluster)

    with Elb(tmp_path) as elb:
        elb.check_by("http")
        with repeating(redirected.call, redirected.call, pause=0.1):
            for host in hosts:
                host.shell(ADD_PASSTHROUGH)
                elb.wait_until_both_serve(redirected)
            with repeating(relayed.call_passthrough, pause=0.1):
                refused_play(playbook, hosts, "--check")
                unset = refused_play(playbook, hosts)

            # One host's port is closed by hand, and the other's by the playbook.
            first.shell(CLOSE_PASSTHROUGH)
            assert not has_passthrough_port(first)
            elb.wait_until_both_serve(redirected)
            playbook.edit("--port 8443", f"--port 8443 {unset}")
            for host in hosts:
                playbook.changes("--limit", host.name)
                elb.wait_until_both_serve(redirected)
            playbook.edit(f" {unset}", "")
            assert not any(map(has_passthrough_port, hosts))

            processes = [host.invocation() for host in hosts]
            assert playbook.changes() == 0
            assert [host.invocation() for host in hosts] == processes
            assert [settings(host) for host in hosts] == original
            for host in hosts:
                assert_no_alarm(host.system)
    redirected.assert_all_stored("redirected")
    relayed.assert_all_stored("relayed")


def serves_a_client_that_needs_rsa(cluster):
    tls = cluster.certificates.client_context()
    tls.maximum_version = ssl.TLSVersion.TLSv1_2
    tls.set_ciphers("ECDHE+aRSA+AESGCM")
    tls.set_ecdh_curve("prime256v1")
    with Connection(443, ELB_ADDRESS, tls, server_hostname=ELB_NAME) as connection:
        return connection.request("GET", "/v1/sys/health").status == 307


@pytest.mark.timeout(900)
def test_playbook_keeps_a_certificate_that_an_update_added(cluster, playbook, issuer, tmp_path):
    hosts = cluster.nodes
    assert playbook.changes() == 2 * 4
    rsa = issuer.issue("rsa", kind=("rsa:2048",))
    redirected, results = Clients(cluster), []

    with Elb(tmp_path) as elb:
        elb.check_by("http")
        with repeating(redirected.call, pause=0.1):
            for host in hosts:
                host.system.put(rsa.chain, "/root/redirector/rsa-chain.pem")
                host.system.put(rsa.key, "/root/redirector/rsa-key.pem")
                host.shell(f"""
                    cd /root/redirector
                    vault-redirector-setup --update -c {LIVE}/chain.pem -k {LIVE}/key.pem \\
                      -c rsa-chain.pem -k rsa-key.pem""")
                elb.wait_until_both_serve(redirected)
            before = [(settings(host), host.invocation()) for host in hosts]
            with repeating(
                lambda: results.append(serves_a_client_that_needs_rsa(cluster)), pause=0.1
            ):
                play = playbook.attempt()
            assert (play.recap("failed"), play.recap("changed")) == ([1, 1], [0, 0]), play.printed
            assert "--update --cert-path /root/redirector/chain.pem" in play.printed
            assert [(settings(host), host.invocation()) for host in hosts] == before
    print(f"RSA: {results.count(True)} of {len(results)} requests served")
    assert results and all(results)
    redirected.assert_all_stored("redirected")

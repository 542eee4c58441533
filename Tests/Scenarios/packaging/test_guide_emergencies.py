"""Hosts are restored, and a CA is dropped at once, as emergencies.md says.

The tests share one site, and run in order. test_guide_certificates.py replaces a leaked key.
"""

import pytest

from harness.classic import ELB_NAME, Issuer, wait
from harness.deployment import (
    CHANGED,
    CLIENT_PORT,
    RELOAD,
    SOURCES,
    deployed_site,
    install_package,
    is_confirmed,
    prepare_pair,
    renew_vault,
    rotate,
    trusted_roots,
)
from harness.http import Connection
from harness.sources import LIVE
from harness.tarball import ENVIRONMENT
from harness.tls import client_context

pytestmark = [pytest.mark.packaging, pytest.mark.timeout(900)]


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    with deployed_site(tmp_path_factory.mktemp("site")) as site:
        yield site


def lose_and_reinstall(site, host):
    host.shell(f"yes | apt purge vault-redirector; rm -rf {LIVE} {SOURCES} {ENVIRONMENT}*")
    install_package(site, host)


def test_hosts_are_restored_from_the_archive_and_from_etc(site):
    _, pack, unpack = site.hosts_page["Add a host"]
    (recreate,) = site.emergencies["All redirector hosts are lost"]
    (rotation,) = site.certificates["Rotate the certificate"]
    with_archive, with_etc = site.hosts
    outdated = site.served(with_archive)
    pack.run(site.shells[with_archive])
    with_etc.shell(f"tar -cPf /root/etc.tar {ENVIRONMENT} {LIVE}")
    current = prepare_pair(site)
    rotate(site, current)

    for host in site.hosts:
        lose_and_reinstall(site, host)
    unpack.run(site.shells[with_archive], shown=CHANGED)
    with_etc.shell("tar -xPf /root/etc.tar")
    recreate.run(site.shells[with_etc], shown=CHANGED)
    with_etc.shell(f"cp {LIVE}/consul-token {SOURCES}")

    for host, shell in site.shells.items():
        assert site.served(host) == outdated and not is_confirmed(site, shell)
        rotation.run(shell)
        wait("the current certificate", lambda shell=shell: is_confirmed(site, shell))
        assert site.served(host) == current
    with site.writing():
        site.assert_no_alarm()


def status_at(site, host):
    tls = client_context(site.root.certificate)
    with Connection(CLIENT_PORT, host.address, tls, server_hostname=ELB_NAME) as connection:
        return connection.request("GET", "/v1/sys/health").status


def test_a_compromised_ca_is_dropped_at_once(site):
    (overwrite_and_restart,) = site.emergencies["The nodes' CA is compromised"]
    renewed = Issuer(site.directory / "new-ca").issue("nodes")
    old_root, new_root = site.cluster.certificates.ca.read_text(), renewed.ca.read_text()
    for host, shell in site.shells.items():
        shell.run("cd && vault-redirector-setup --update --hold 1")
        host.write("/root/new-ca.pem", new_root)

    host = site.hosts[0]
    shell = site.shells[host]
    shell.run(f"cp new-ca.pem {SOURCES}/ca.pem")
    forced = f"vault-redirector-setup --update --force --vault-cacert {SOURCES}/ca.pem"
    assert shell.attempt(RELOAD).status != 0 and shell.attempt(forced).status == 69
    assert old_root in trusted_roots(host)

    for host, shell in site.shells.items():
        overwrite_and_restart.run(shell)
        assert trusted_roots(host) == {new_root}
        assert status_at(site, host) == 503

    for host in site.hosts:
        renew_vault(host, renewed)
    wait("redirects", lambda: all(status_at(site, host) == 307 for host in site.hosts))

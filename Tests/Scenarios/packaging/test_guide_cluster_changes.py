"""The redirectors move to hosts of their own, as hosts.md says, and no call fails."""

import re

import pytest

from harness.classic import SPARE_ADDRESSES, Host, wait
from harness.deployment import (
    CHANGED,
    CLIENT_PORT,
    SOURCES,
    add_a_host,
    add_the_pause,
    deployed_site,
    drain,
    is_listening,
)
from harness.guide import Shell
from harness.sources import LIVE

pytestmark = [pytest.mark.packaging, pytest.mark.timeout(900)]

PAUSE_NAME = "redirectors.example.com"


@pytest.fixture
def site(tmp_path):
    with deployed_site(tmp_path, other_addresses=tuple(SPARE_ADDRESSES.values())) as site:
        yield site


@pytest.fixture
def new_hosts(site):
    """Each has a Consul agent, and no Vault."""
    hosts = []
    for name, address in SPARE_ADDRESSES.items():
        node_name, system = name.partition(".")[0], site.other_systems[address]
        host = Host(name, node_name, system, site.directory / name, has_acls=True)
        host.set_up_consul()
        site.shells[host] = Shell(system)
        hosts.append(host)
    return hosts


def point_the_name_at(site, redirectors):
    records = "".join(f"{each.address} {PAUSE_NAME}\n" for each in redirectors)
    for host in site.shells:
        others = host.shell(f"grep -vF ' {PAUSE_NAME}' /etc/hosts")
        host.write("/etc/hosts", others + records)


def paused(printed):
    """The addresses of the redirectors that the pause command reports as paused."""
    return set(re.findall(r"(?m)^(\S+):9090: paused$", printed))


def test_move_the_redirectors_to_hosts_of_their_own(site, new_hosts):
    rename, try_pause = site.hosts_page["Move the redirectors to hosts of their own"]
    disable, _, delete = site.hosts_page["Retire a host"]
    old_hosts = list(site.hosts)
    new_addresses = set(SPARE_ADDRESSES.values())
    with site.writing():
        add_the_pause(site)
        for host in new_hosts:
            add_a_host(site, old_hosts[0], host)
        site.hosts += new_hosts

        point_the_name_at(site, site.hosts)
        for _, shell in site.one_at_a_time():
            rename.run(shell, shown=CHANGED)

        for host in new_hosts:
            site.elb.add(host)
        site.wait_until_both_serve()

        for host in old_hosts:
            drain(site, host)
            site.elb.remove(host)
            disable.run(site.shells[host], shown="Removed …")
            site.hosts.remove(host)
            site.wait_until_both_serve()

        point_the_name_at(site, new_hosts)
        active = site.cluster.active()
        assert paused(try_pause.run(site.shells[active], shown="…: paused")) == new_addresses
        site.wait_until_both_serve()

        for host in old_hosts:
            delete.run(site.shells[host])
            assert host.shell(f"ls -d {LIVE} {SOURCES} 2>/dev/null", check=False) == ""
        site.assert_no_alarm()

        # A redirector rejects a pause that closely follows another, but a new process has had none.
        for _, shell in site.one_at_a_time():
            shell.run("systemctl restart vault-redirector")

        # The package that stayed still pauses the redirectors when Vault stops.
        active.shell("systemctl stop vault")
        site.cluster.wait_for_active(other_than=active, seconds=120)
        wait("the pause in Vault's journal", lambda: new_addresses == paused(
            active.shell("journalctl --unit vault --output cat")))

    for host in old_hosts:
        assert not is_listening(host, CLIENT_PORT)
        assert host.shell("systemctl list-units --failed --no-legend 'vault-redirector*'") == ""

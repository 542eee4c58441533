"""The commands of deploy.md and passthrough.md work, and fail no call.

`deployed_site` runs those that install the hosts. The tests share that site, and run in order.
"""

import os
import subprocess

import pytest

from harness import handbook
from harness.classic import (
    ADDRESSES,
    ELB_ADDRESS,
    ELB_NAME,
    ELB_SECTION,
    README_ELB,
    RELAY_LISTENER,
    RELAY_PORT,
)
from harness.deployment import (
    CHANGED,
    CLIENT_PORT,
    add_a_host,
    add_the_pause,
    deployed_site,
    drain,
    follow_certbot,
    from_prose,
    is_listening,
    open_the_passthrough_port,
)
from harness.guide import Shell
from harness.sources import LIVE

pytestmark = [pytest.mark.packaging, pytest.mark.timeout(900)]

CLIENT_ADDRESS = "192.0.2.30"
MONITOR = "Monitor with Prometheus"


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    with deployed_site(tmp_path_factory.mktemp("site"), other_addresses=(CLIENT_ADDRESS,)) as site:
        yield site


@pytest.fixture(scope="module")
def client_shell(site):
    """On a client's host, which has both roots."""
    system = site.other_systems[CLIENT_ADDRESS]
    system.put(site.cluster.certificates.ca, "/root/ca.pem")
    system.put(site.root.certificate, "/root/chain-root.pem")
    shell = Shell(system, VAULT_TOKEN=site.cluster.root_token)
    for name, address in {ELB_NAME: ELB_ADDRESS, **ADDRESSES}.items():
        shell.run(f"echo {address} {name} >>/etc/hosts")
    shell.run("apt-get install --yes --no-install-recommends curl")
    return shell


@pytest.fixture(scope="module")
def passthrough_port(site):
    with site.writing():
        open_the_passthrough_port(site)


def test_health_check_passes(site, client_shell):
    (check_health,) = site.deploy[ELB_SECTION]
    for host in site.hosts:
        check_health.run(client_shell, {"HOST": host.address})


def test_write_through_the_elb(site, client_shell):
    ask_for_redirect, write_and_read = site.deploy["Test through the ELB"]
    with_only_ca = ask_for_redirect.edited({"chain-root.pem": "ca.pem"})
    with site.writing():
        assert client_shell.attempt(with_only_ca).status == 60  # curl: an untrusted certificate.
        ask_for_redirect.run(client_shell)
        write_and_read.run(client_shell)


def test_monitor_with_prometheus(site, client_shell):
    update, scrape = site.deploy[MONITOR]
    with site.writing():
        for host, shell in site.one_at_a_time():
            assert client_shell.attempt(scrape.edited({"HOST": host.address})).status != 0
            update.run(shell, shown=CHANGED)
            scrape.run(client_shell, {"HOST": host.address})

    (rules_path,) = from_prose(r"`(/usr/share/\S+\.yml)`", handbook.sections("deploy")[MONITOR])
    rules = site.hosts[0].shell(f"cat {rules_path}")
    assert "SET THIS" in rules
    (site.directory / os.path.basename(rules_path)).write_text(rules)
    (configuration,) = handbook.blocks("deploy", MONITOR, "yaml")
    (site.directory / "prometheus.yml").write_text(configuration)
    checked = subprocess.run(
        ["promtool", "check", "config", site.directory / "prometheus.yml"],
        capture_output=True, text=True, check=False)
    assert checked.returncode == 0, checked.stdout + checked.stderr
    assert f"SUCCESS: {rules.count('- alert:') + rules.count('- record:')} rules" in checked.stdout


def test_add_the_pause(site):
    with site.writing():
        add_the_pause(site)


@pytest.mark.usefixtures("passthrough_port")
def test_write_through_the_passthrough_port(site, client_shell):
    _, write_and_read = site.deploy["Test through the ELB"]
    address = f"VAULT_ADDR=https://{ELB_NAME}"
    with site.writing(is_relayed_too=True):
        write_and_read.run(client_shell, {address: f"{address}:{RELAY_LISTENER}"})


def retire(site, host):
    disable, uninstall, delete = site.operations["Retire a host"]
    shell = site.shells[host]
    token = host.shell(f"cat {LIVE}/consul-token").strip()
    shell.run("cd")
    disable.run(shell, shown="Removed …")
    for port in (CLIENT_PORT, int(RELAY_PORT), int(README_ELB["check_port"])):
        assert not is_listening(host, port), port
    uninstall.run(shell, {"apt purge": "yes | apt purge"}, "Purging configuration files …")
    assert token in host.shell(f"cat {LIVE}/consul-token")
    delete.run(shell)
    assert host.shell(f"grep -rlF {token} /etc /root", check=False) == ""
    assert host.shell("find /etc -name '*redirector*'") == ""


@pytest.mark.usefixtures("passthrough_port")
def test_retire_a_host_and_add_it_again_with_certbot(site):
    working, host = site.hosts
    with site.writing(is_relayed_too=True):
        follow_certbot(site)
        drain(site, host)
        with site.elb.out_of_rotation(host):
            retire(site, host)
            host.shell("rm -r /etc/letsencrypt")
            add_a_host(site, working, host, has_certbot=True)
        site.wait_until_both_serve()
        site.assert_no_alarm()


@pytest.mark.usefixtures("passthrough_port")
def test_close_the_passthrough_port(site):
    with site.writing():
        (update,) = site.passthrough["Close the port"]
        for host, shell in site.one_at_a_time():
            assert is_listening(host, int(RELAY_PORT))
            update.run(shell, shown=CHANGED)
            assert not is_listening(host, int(RELAY_PORT))


def test_the_tests_above_ran_every_block_of_the_page(site):
    # The only block `yaml` went to promtool.
    assert [(block.section, block.language) for block in site.deploy.untested()] == [
        (MONITOR, "yaml")]

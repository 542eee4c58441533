"""The firewall rule that set-up prints, and the manual's steps that save it, on a fresh host."""

import contextlib
import os
import re
import socket
import subprocess

import pytest

from harness.lan import Lan
from harness.network import private_network
from harness.systemd import FreshSystem, fill_apt_cache, obstacle
from harness.terminal import Terminal, steps

pytestmark = pytest.mark.packaging

PACKAGE, SYSTEM = os.environ.get("REDIRECTOR_PACKAGE"), os.environ.get("REDIRECTOR_SYSTEM")
STEPS = steps("operations")["Protect the admin port"]
UPGRADE = steps("changelog")["1.10.0 (2027-01-02)"]
STEPS_OF_1_9_0 = """
nft list table inet vault_redirector >/etc/nftables-vault-redirector.conf
printf '\\n%s\\n' 'include "/etc/nftables-vault-redirector.conf"' >>/etc/nftables.conf
systemctl enable nftables
"""
LIKE_FIREWALLD = """
[Unit]
Conflicts=nftables.service

[Service]
ExecStart=sleep infinity

[Install]
WantedBy=multi-user.target
"""
TOOLS = "--no-install-recommends nftables"
HOST = "192.0.2.1"
PEERS = OLD_NODE, NEW_NODE, PROMETHEUS, CLIENT = [f"192.0.2.{number}" for number in range(2, 6)]


class Host:
    def __init__(self, system, lan):
        self._system = system
        self._lan = lan
        self.terminal = Terminal(system)
        lan.connect(HOST, system.pid)

    def reboot(self):
        self._system.shut_down()
        self._lan.disconnect(HOST)
        self._system.reset()
        self._lan.connect(HOST, self._system.pid)
        self.terminal.type("systemctl start multi-user.target")

    def table(self):
        return self.terminal.type("nft list table inet vault_redirector")

    def tables_after_an_upgrade_of_nftables(self):
        """With the table of another firewall, which was turned on after the boot."""
        self.terminal.type(f"nft add table inet other; apt-get install --yes --reinstall {TOOLS}")
        return set(re.findall(r"table inet (\w+)", self.terminal.type("nft list tables")))


def allowed():
    """The peers that reach the admin port. Each must reach the health port."""
    found = set()
    for peer in PEERS:
        socket.create_connection((HOST, 8081), 30, (peer, 0)).close()
        with contextlib.suppress(TimeoutError):
            socket.create_connection((HOST, 9090), 2, (peer, 0)).close()
            found.add(peer)
    return found


@pytest.fixture
def host(certificates):
    assert obstacle() is None
    fill_apt_cache(SYSTEM, TOOLS)
    with FreshSystem(SYSTEM) as system, private_network():
        lan = Lan(PEERS[0])
        for peer in PEERS[1:]:
            subprocess.run(["ip", "address", "add", f"{peer}/24", "dev", "lan"], check=True)
        for file in (certificates.chain, certificates.key):
            system.put(file, f"/root/{file.name}")
        system.put(PACKAGE, "/root/package.deb")
        host = Host(system, lan)
        # The presets enable that unit, and each boot would then wait two minutes for a network.
        host.terminal.type(f"""
            dpkg --install package.deb
            apt-get install --yes {TOOLS}
            systemctl mask systemd-networkd-wait-online""")
        yield host


@pytest.fixture
def allow(host):
    """Runs set-up. Returns a function that types its rule, for one node and Prometheus."""
    output = host.terminal.type(
        "vault-redirector-setup --balancer haproxy --drain-delay 0 -c chain.pem -k key.pem"
        f" --https 127.0.0.1:8500 --pause {HOST}")
    rule = re.search(r"nft '[^']*'", output)[0].replace("PROMETHEUS", PROMETHEUS)
    return lambda node: host.terminal.type(rule.replace("VAULT_NODES", node))


def test_the_rule_can_be_repeated_and_saved_beside_another_firewall(host, allow):
    debians_file = host.terminal.type("cat /etc/nftables.conf")
    assert allowed() == set(PEERS)
    for node in (OLD_NODE, NEW_NODE):
        allow(node)
        host.terminal.follow(STEPS)
        assert allowed() == {node, PROMETHEUS}

    # Without a table, the steps must not replace the saved one.
    host.terminal.type("nft delete table inet vault_redirector")
    for step in STEPS:
        host.terminal.type(step.typed, check=False)

    host.reboot()
    assert allowed() == {NEW_NODE, PROMETHEUS}
    assert host.tables_after_an_upgrade_of_nftables() == {"vault_redirector", "other"}
    assert host.terminal.type("cat /etc/nftables.conf") == debians_file


def test_a_host_that_uses_nftables_service_keeps_one_copy_of_the_rule(host, allow):
    host.terminal.type("systemctl enable --now nftables")
    allow(NEW_NODE)
    table = host.table()
    host.terminal.follow(STEPS)
    assert host.table() == table
    host.reboot()
    assert host.table() == table

    for command in (
        "systemctl reload nftables", "systemctl restart nftables",
        "systemctl stop nftables; systemctl start nftables",
    ):
        host.terminal.type(command)
        host.terminal.expect("systemctl list-jobs", "No jobs running.")
        assert host.table() == table, command

    host.terminal.type("systemctl stop nftables")
    assert allowed() == set(PEERS)
    host.terminal.type("systemctl start nftables-vault-redirector")
    assert allowed() == {NEW_NODE, PROMETHEUS}


def test_the_rule_is_loaded_beside_a_unit_that_conflicts_with_nftables_service(host, allow):
    allow(NEW_NODE)
    table = host.table()
    host.terminal.follow(STEPS)
    host.terminal.type(f"""
        echo '{LIKE_FIREWALLD}' >/etc/systemd/system/other-firewall.service
        systemctl enable --now other-firewall""")
    host.reboot()
    host.terminal.type("systemctl is-active other-firewall")
    assert host.table() == table


def test_the_upgrade_steps_end_the_hazard_of_1_9_0(host, allow):
    allow(NEW_NODE)
    table = host.table()
    host.terminal.type(STEPS_OF_1_9_0)
    host.reboot()
    assert "other" not in host.tables_after_an_upgrade_of_nftables()

    host.terminal.type("nft add table inet other")
    host.terminal.follow([*STEPS, *UPGRADE])
    assert "inet other" in host.terminal.type("nft list tables")
    assert "vault-redirector" not in host.terminal.type("cat /etc/nftables.conf")
    assert host.table() == table

    host.reboot()
    assert host.tables_after_an_upgrade_of_nftables() == {"vault_redirector", "other"}
    assert host.table() == table

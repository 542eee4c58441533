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
CHECK, SAVE = steps("operations")["Protect the admin port"]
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


def test_the_rule_can_be_repeated_and_saved(host):
    output = host.terminal.type(
        "vault-redirector-setup --balancer haproxy --drain-delay 0 -c chain.pem -k key.pem"
        f" --https 127.0.0.1:8500 --pause {HOST}")
    rule = re.search(r"nft '[^']*'", output)[0].replace("PROMETHEUS", PROMETHEUS)
    assert allowed() == set(PEERS)

    host.terminal.type(rule.replace("VAULT_NODES", OLD_NODE))
    assert allowed() == {OLD_NODE, PROMETHEUS}
    # An editor may have left the last line without its end.
    host.terminal.type("truncate --size=-1 /etc/nftables.conf")
    host.terminal.follow([CHECK, SAVE])
    saved = host.terminal.type("cat /etc/nftables.conf")

    host.terminal.type(rule.replace("VAULT_NODES", NEW_NODE))
    assert allowed() == {NEW_NODE, PROMETHEUS}
    host.terminal.follow([CHECK, SAVE])
    assert host.terminal.type("cat /etc/nftables.conf") == saved

    # Without a table, the steps must not replace the saved one.
    host.terminal.type("nft delete table inet vault_redirector")
    host.terminal.type(SAVE.typed, check=False)

    host.reboot()
    assert allowed() == {NEW_NODE, PROMETHEUS}

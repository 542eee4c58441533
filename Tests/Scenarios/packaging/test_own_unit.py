"""The unit of docs/own-unit.md, beside the real package, on a fresh host."""

import contextlib
import os
import subprocess

import pytest

from harness import handbook
from harness.authority import Authority
from harness.certs import Certificates
from harness.consul import StandInConsul, entry
from harness.polling import wait_until
from harness.systemd import UNIT, FreshSystem, fill_apt_cache, obstacle
from harness.terminal import Terminal, steps
from harness.tls import fetch
from harness.vault import StandInVault

pytestmark = pytest.mark.packaging

PACKAGE, SYSTEM = os.environ.get("REDIRECTOR_PACKAGE"), os.environ.get("REDIRECTOR_SYSTEM")
(UNFILLED_UNIT,) = handbook.blocks("own-unit", language="ini")
OWN_UNIT = UNFILLED_UNIT.replace("--cluster-id=", "--cluster-id=blue")
(START,) = handbook.blocks("own-unit")
(ROTATION,) = handbook.blocks("renewals", "Install a certificate by hand")
README_SETUP, _ = handbook.blocks("../README", "Deploy with systemd, Consul and an ELB")
(BY_HAND,) = handbook.blocks("setup", "By hand")
LIVE = "/etc/vault-redirector"
NODE = "192.0.2.1"
SOCKET = "vault-redirector.socket"
TOOLS = "--no-install-recommends curl jq"
# systemd's default: a unit that starts more often than this in 10 s stays failed.
START_LIMIT_BURST = 5


class Host:
    def __init__(self, system, certificates):
        self.system = system
        self.terminal = Terminal(system)
        self.type = self.terminal.type
        self._tls = certificates.client_context()

    def save_unit(self, text=OWN_UNIT):
        self.type(f"cat >/etc/systemd/system/{UNIT} <<'END'\n{text}END")

    def start_own_unit(self):
        self.save_unit()
        self.type(START)
        assert self.redirects()

    def redirects(self):
        return fetch(self.system, self._tls)[0].status == 307

    def serving_ports(self):
        """Those that complete a TLS handshake. Unlike `redirects`, this works after a boot."""
        return self.type("""
            for port in 8080 8443; do
              if openssl s_client -connect 127.0.0.1:$port </dev/null >/dev/null 2>&1; then
                echo $port
              fi
            done""").split()

    def boot(self):
        self.system.reset()
        self.type("systemctl start multi-user.target")


@pytest.fixture(scope="module")
def tools_in_apt_s_cache():
    fill_apt_cache(SYSTEM, TOOLS)


@pytest.fixture(scope="module")
def certificates(tmp_path_factory):
    return Certificates.make(tmp_path_factory.mktemp("certs"), NODE)


@pytest.fixture
def host(tools_in_apt_s_cache, certificates):
    """With the package, the operator's files in /root, and an active node in Consul."""
    assert obstacle() is None
    consul = StandInConsul()
    consul.port = 8500  # The unit asks this one, and nobody else has it in that network.
    with FreshSystem(SYSTEM) as system, consul, contextlib.ExitStack() as stack:
        # This thread is in the container's network.
        subprocess.run(["ip", "address", "add", NODE, "dev", "lo"], check=True)
        vault = stack.enter_context(StandInVault(certificates, host=NODE))
        vault.cluster_id = "blue"
        consul.set([entry(NODE, address=NODE, port=vault.port)])
        system.port = 8443
        for file in (certificates.chain, certificates.key, certificates.ca):
            system.put(file, f"/root/{file.name}")
        system.put(PACKAGE, "/root/package.deb")
        host = Host(system, certificates)
        host.type("dpkg --install package.deb")
        # The presets enable it, and each boot would then wait two minutes for a network.
        host.type("systemctl mask systemd-networkd-wait-online")
        yield host


def test_rotation_with_another_certificate_s_key_is_refused(host, tmp_path):
    host.start_own_unit()
    before = host.system.show("InvocationID"), host.type(f"sha256sum {LIVE}/*")
    host.system.put(Authority(tmp_path / "other").issue().key, "/root/key.pem")
    output = host.type(ROTATION, check=False)
    assert (host.system.show("InvocationID"), host.type(f"sha256sum {LIVE}/*")) == before
    assert "nothing was installed" in output
    assert host.redirects()


def test_start_fails_without_a_cluster_id(host):
    host.save_unit(UNFILLED_UNIT)
    assert "failed" in host.type(START, check=False)
    host.system.wait_for_line("--cluster-id: the value is empty")


def test_key_that_arrives_late_is_awaited(host):
    host.save_unit()
    host.type(f"install -g ssl-cert -m 640 chain.pem ca.pem {LIVE}; systemctl daemon-reload")
    host.type("systemctl start vault-redirector", check=False)

    def has_passed_the_limit():
        state, restarts = host.system.show("ActiveState", "NRestarts")
        assert state != "failed", host.system.journal()
        return int(restarts) > START_LIMIT_BURST

    wait_until("more starts than the limit allows at once", has_passed_the_limit, seconds=120)
    host.type(f"install -g ssl-cert -m 640 key.pem {LIVE}")
    wait_until("the start", lambda: host.system.show("ActiveState") == ["active"])
    assert host.redirects()


def test_runbook_metrics_and_reload_work(host):
    host.type(f"apt-get install --yes {TOOLS}")
    host.start_own_unit()
    runbook = steps("runbook")
    host.terminal.follow(runbook["Diagnose"])
    assert host.type(runbook["Read the status"][0].typed).split() == ["fine"]
    (confirm,) = steps("certificates")["Confirm the rotation"]
    served, new = host.type(confirm.typed.replace("/root/next", "/root")).split()
    assert served == new

    process = host.system.show("MainPID")
    host.type("systemctl reload vault-redirector")
    host.system.wait_for_event("certificate_unchanged")
    assert host.system.show("MainPID") == process


def test_exec_stop_that_signals_the_process_is_named_in_the_log(host):
    """This one returns only after the first signal was read, so that the two cannot merge."""
    wait = "until journalctl -u vault-redirector | grep -q event=stopping; do sleep 0.1; done"
    stop = f"ExecStop=+/bin/sh -c 'kill $MAINPID; {wait}'\n"
    host.save_unit(OWN_UNIT.replace("[Service]\n", f"[Service]\n{stop}"))
    host.type(f"{START}systemctl stop vault-redirector")
    host.terminal.expect("journalctl -u vault-redirector", "…event=forced_exit …ExecStop=…")


def test_set_up_with_force_replaces_the_running_unit(host):
    host.start_own_unit()
    host.type(f"{README_SETUP.strip()} --force")
    assert host.type(f"cat /etc/systemd/system/{UNIT}~") == OWN_UNIT
    assert host.type(f"systemctl is-active {SOCKET}") == "active\n"
    assert host.redirects()


@pytest.mark.parametrize(
    "command", ["systemctl preset-all", "echo uninitialized >/etc/machine-id"],
    ids=["preset-all", "first boot"])
def test_presets_leave_the_unit_its_port(host, command):
    host.start_own_unit()
    # It has no preset, and shows that the presets were applied.
    host.type("""printf '[Service]\\nExecStart=true\\n[Install]\\nWantedBy=multi-user.target' \
        >/etc/systemd/system/witness.service""")
    host.type(command)
    host.boot()
    assert host.type("systemctl is-enabled witness") == "enabled\n"
    assert host.serving_ports() == ["8443"]


def test_host_with_set_up_serves_after_a_full_preset(host):
    host.type(README_SETUP)
    host.type("systemctl preset-all")
    # The socket is disabled now, and neither the diagnosis nor a restart minds.
    host.type("vault-redirector-diagnose; systemctl restart vault-redirector")
    host.system.wait_for_line("restarting without a drain")
    host.boot()
    assert host.serving_ports() == ["8443"]


def test_socket_that_was_enabled_by_hand_outlasts_a_full_preset(host):
    """The seed does not resolve here, so the steps' diagnosis fails."""
    host.type(f"""
        mkdir /etc/systemd/system/{SOCKET}.d
        printf '[Socket]\\nListenStream=\\nListenStream=8443\\n' \
          >/etc/systemd/system/{SOCKET}.d/port.conf""")
    host.type(BY_HAND.replace("vault-redirector-diagnose &&", ""))
    host.type("systemctl preset-all")
    host.boot()
    assert host.serving_ports() == ["8443"]

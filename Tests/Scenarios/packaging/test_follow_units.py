"""The timer that follows set-up's sources, through each action of the real dpkg and rpm."""

import os
import subprocess

import pytest

from harness import releases
from harness.alarms import failed_units, refusals, run_tick, timer_state
from harness.authority import Authority
from harness.certs import REPOSITORY
from harness.polling import wait_until
from harness.systemd import FOLLOW_SERVICE, UNIT, FreshSystem, fill_apt_cache, obstacle
from harness.terminal import Terminal

pytestmark = pytest.mark.packaging

PACKAGE, SYSTEM = os.environ.get("REDIRECTOR_PACKAGE"), os.environ.get("REDIRECTOR_SYSTEM")
INSTALL = {"deb": "dpkg --install", "rpm": "rpm --upgrade --oldpackage --nodeps"}
REINSTALL = {"deb": "dpkg --install", "rpm": "rpm --reinstall --nodeps"}
REMOVE = {"deb": "dpkg --remove", "rpm": "rpm --erase"}
# Vault is not up, so set-up installs the service, and exits with 75.
SET_UP = ("vault-redirector-setup --balancer haproxy --drain-delay 0 -c chain.pem -k key.pem"
          " --vault-seed https://127.0.0.1:1 || test $? = 75")
both_kinds = pytest.mark.parametrize("host", ["deb", "rpm"], indirect=True)


class Host:
    """Has the packages `new` and `old` in /root, in the format `kind`."""

    def __init__(self, system, kind, authority):
        self.system = system
        self.type = Terminal(system).type
        self._kind = kind
        self._authority = authority

    def install(self, name):
        self.type(f"{INSTALL[self._kind]} {name}.{self._kind}")

    def reinstall(self):
        self.type(f"{REINSTALL[self._kind]} new.{self._kind}")

    def remove(self):
        self.type(f"{REMOVE[self._kind]} vault-redirector")

    def set_up(self):
        self.overwrite_pair()
        self.type(SET_UP)

    def overwrite_pair(self):
        """Returns the new chain."""
        pair = self._authority.issue()
        self.system.put(pair.certificate, "/root/chain.pem")
        self.system.put(pair.key, "/root/key.pem")
        return pair.certificate.read_text()

    def cause_refusal(self):
        self.system.put(self._authority.issue().certificate, "/root/chain.pem")
        run_tick(self.system)
        assert "/root/chain.pem" in refusals(self.system)

    def live_chain(self):
        return self.type("cat /etc/vault-redirector/chain.pem")


def repack(checkout, package, directory):
    directory.mkdir()
    subprocess.run([checkout / "scripts/packaging/repack", package, directory], check=True)
    (rpm,) = directory.glob("*.rpm")
    return rpm


@pytest.fixture(scope="module")
def packages(tmp_path_factory, old_package):
    """By their names on a host. Each RPM has the scriptlets of its own release."""
    fill_apt_cache(SYSTEM, "--no-install-recommends rpm")
    directory = tmp_path_factory.mktemp("rpm")
    return {
        "new.deb": PACKAGE, "new.rpm": repack(REPOSITORY, PACKAGE, directory / "new"),
        "old.deb": old_package,
        "old.rpm": repack(releases.PREVIOUS_CHECKOUT, old_package, directory / "old")}


@pytest.fixture
def host(request, packages, tmp_path):
    assert obstacle() is None
    kind = getattr(request, "param", "deb")
    with FreshSystem(SYSTEM) as system:
        if kind == "rpm":
            system.run("apt-get", "install", "-y", "--no-install-recommends", "rpm")
        for name in (f"new.{kind}", f"old.{kind}"):
            system.put(packages[name], f"/root/{name}")
        yield Host(system, kind, Authority(tmp_path / "authority"))


@both_kinds
def test_timer_runs_from_set_up_on_and_after_a_reinstallation(host):
    host.install("new")
    assert timer_state(host.system) == "inactive"
    host.set_up()
    assert timer_state(host.system) == "active"

    host.reinstall()
    assert timer_state(host.system) == "active"
    chain = host.overwrite_pair()
    run_tick(host.system)
    assert host.live_chain() == chain
    assert failed_units(host.system) == []


@both_kinds
def test_an_upgrade_and_a_rollback_keep_the_timer_and_a_refusal(host):
    host.install("old")
    host.set_up()
    host.install("new")
    assert timer_state(host.system) == "active"
    run_tick(host.system)
    assert refusals(host.system) is None

    host.set_up()
    host.cause_refusal()
    host.install("old")
    assert host.system.show("ActiveState") == ["active"]
    assert timer_state(host.system) == "active"
    assert failed_units(host.system) == []
    assert "/root/chain.pem" in refusals(host.system)


@both_kinds
def test_refusal_outlasts_a_reinstallation_but_not_a_removal(host):
    host.install("new")
    host.set_up()
    host.cause_refusal()
    refused = refusals(host.system)
    host.reinstall()
    assert refusals(host.system) == refused

    host.remove()
    assert refusals(host.system) is None
    assert timer_state(host.system) == "inactive"
    assert failed_units(host.system) == []


@both_kinds
def test_removal_ends_a_tick_that_hangs(host):
    def state():
        return host.type(f"systemctl is-active {FOLLOW_SERVICE}", check=False).strip()

    host.install("new")
    host.type(f"""
        printf '[Service]\\nExecStartPre=-sleep infinity\\nTimeoutStartSec=infinity\\n' |
          install -D -m 644 /dev/stdin /etc/systemd/system/{FOLLOW_SERVICE}.d/hang.conf
        systemctl daemon-reload""")
    host.set_up()
    wait_until("the tick", lambda: state() == "activating")
    host.remove()
    assert state() == "inactive"
    assert failed_units(host.system) == []


def test_timer_follows_the_package_where_policy_forbids_a_restart(host):
    host.install("new")
    host.set_up()
    process = host.system.show("MainPID")
    host.type("printf '#!/bin/sh\\nexit 101\\n' | install /dev/stdin /usr/sbin/policy-rc.d")
    for package in ("new", "old", "new"):
        host.install(package)
        assert timer_state(host.system) == "active"
        assert failed_units(host.system) == []
    assert host.system.show("MainPID") == process


def test_installation_leaves_no_timer_beside_a_unit_that_wants_none(host):
    host.type(f"""
        printf '[Service]\\nExecStart=sleep infinity\\n' >/etc/systemd/system/{UNIT}
        systemctl start {UNIT}""")
    host.install("new")
    wait_until("the timer's stop", lambda: timer_state(host.system) == "inactive")
    assert host.system.show("ActiveState") == ["active"]
    assert failed_units(host.system) == []

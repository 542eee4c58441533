"""The real package, on a host that loses power before each rename of a renewal or a set-up."""

import itertools
import os

import pytest

from harness.authority import Authority
from harness.preload import preload
from harness.systemd import FreshSystem, obstacle
from harness.terminal import Terminal

pytestmark = pytest.mark.packaging

PACKAGE, SYSTEM = os.environ.get("REDIRECTOR_PACKAGE"), os.environ.get("REDIRECTOR_SYSTEM")
LIVE = "/etc/vault-redirector"
JOURNAL = f"{LIVE}/transaction.applying"
RECOVER = "vault-redirector-recover.service"
# Vault is not up, so set-up installs the service, and exits with 75.
SET_UP = ("vault-redirector-setup --balancer haproxy --drain-delay 0 -c old.pem -k old.key"
          " --vault-seed https://127.0.0.1:1")
RENEW = "vault-redirector-install-certificate new.pem new.key"
CHANGE_PORTS = f"{SET_UP} --port 8443 --passthrough-listen :8082"
# Kills the program, and not its child systemctl, before its rename number $CUT.
CUT = r"""
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>

int renameat(int from_directory, const char *from, int to_directory, const char *to) {
    static int count;
    int is_ours = strcmp(program_invocation_short_name, "vault-redirector") == 0;
    if (is_ours && ++count == atoi(getenv("CUT"))) raise(SIGKILL);
    int (*next)(int, const char *, int, const char *) = dlsym(RTLD_NEXT, "renameat");
    return next(from_directory, from, to_directory, to);
}
"""


class Host:
    def __init__(self, system):
        self.system = system
        self.type = Terminal(system).type

    def install(self, package):
        self.system.put(package, "/root/package.deb")
        self.type("dpkg --install package.deb")

    def set_up(self, command):
        self.type(f"{command} || test $? = 75")

    def is_cut(self, command, number):
        """False if the command has fewer renames, and has reached its end."""
        output = self.type(f"CUT={number} LD_PRELOAD=/root/cut.so {command} || echo code $?")
        last = output.splitlines()[-1]
        assert "code 137" in output or last == "code 75" or "code " not in last, output
        return "code 137" in output

    def boot(self):
        self.system.reset()
        self.type("systemctl start multi-user.target")

    def wait_for_jobs(self):
        self.type('until test -z "$(systemctl list-jobs --no-legend)"; do sleep 0.05; done')

    def state(self):
        """The files, the enabled units, the ports that the service has, and its certificate."""
        assert self.system.show("ActiveState") == ["active"], self.system.journal()
        return self.type(f"""
            find {LIVE} /etc/default /etc/systemd -type l -print -o -type f -exec sha256sum {{}} + |
              sort
            systemctl list-sockets --no-legend 'vault-redirector*' | sort
            for port in 8080 8443; do
              echo $port; openssl s_client -connect 127.0.0.1:$port </dev/null 2>&1 |
                openssl x509 -noout -serial 2>/dev/null || true
            done
            vault-redirector-diagnose | grep -E 'FAIL  (socket|transaction)' || true""")


@pytest.fixture
def host(tmp_path):
    assert obstacle() is None
    authority = Authority(tmp_path / "authority")
    with FreshSystem(SYSTEM) as system:
        for name in ("old", "new"):
            pair = authority.issue()
            system.put(pair.certificate, f"/root/{name}.pem")
            system.put(pair.key, f"/root/{name}.key")
        system.put(preload(tmp_path, CUT)["LD_PRELOAD"], "/root/cut.so")
        host = Host(system)
        # The container boots to basic.target. A real boot has queued the service's start too.
        host.type("""mkdir /etc/systemd/system/basic.target.d
            printf '[Unit]\\nWants=multi-user.target' >/etc/systemd/system/basic.target.d/a.conf""")
        yield host


@pytest.mark.parametrize("command", [RENEW, CHANGE_PORTS], ids=["renewal", "ports"])
def test_each_cut_boots_into_the_old_service(host, command):
    host.install(PACKAGE)
    host.set_up(SET_UP)
    old = host.state()
    assert "8080\nserial=" in old
    for number in itertools.count(1):
        if not host.is_cut(command, number):
            break
        host.boot()
        assert host.state() == old, number
    assert number > 4
    new = host.state()
    host.boot()
    assert host.state() != old
    # A running process takes ten seconds to serve a new certificate.
    assert host.state().split("8080\n")[0] == new.split("8080\n")[0]


def test_cut_in_the_removal_of_the_passthrough_port_keeps_that_port(host):
    host.install(PACKAGE)
    host.set_up(CHANGE_PORTS)
    old = host.state()
    assert host.is_cut(f"{SET_UP} --unset port,passthrough-listen", 4)
    host.boot()
    assert host.state() == old


def test_journal_of_the_last_release_is_rolled_back(host, old_package):
    host.install(old_package)
    host.set_up(SET_UP)
    old = host.type(f"cat {LIVE}/* /etc/systemd/system/*.socket.d/*")
    assert host.is_cut(CHANGE_PORTS, 4)
    # The upgrade of a stopped host starts nothing, and leaves the journal to the boot.
    host.type("systemctl stop vault-redirector.socket vault-redirector.service")
    host.install(PACKAGE)
    host.type(f"test -e {JOURNAL}")
    host.boot()
    assert host.type(f"cat {LIVE}/* /etc/systemd/system/*.socket.d/*") == old
    assert "8080\nserial=" in host.state()


@pytest.mark.parametrize("number", [4, 7])
def test_upgrade_of_a_serving_host_first_rolls_a_killed_run_back(host, number, old_package):
    host.install(old_package)
    host.set_up(f"{SET_UP} --port 8443")
    old = host.state()
    assert "8443\nserial=" in old
    assert host.is_cut(f"{SET_UP} --port 9443 --passthrough-listen :8082", number)
    host.install(PACKAGE)
    host.wait_for_jobs()
    assert host.state() == old


def test_upgrade_that_may_not_restart_the_service_recovers_nothing(host, old_package):
    host.install(old_package)
    host.set_up(SET_UP)
    assert host.is_cut(CHANGE_PORTS, 4)
    process = host.system.show("MainPID")
    host.type("printf '#!/bin/sh\\nexit 101\\n' | install /dev/stdin /usr/sbin/policy-rc.d")
    host.install(PACKAGE)
    host.type(f"test -e {JOURNAL}")
    assert host.system.show("MainPID") == process


def test_diagnosis_names_the_journal_and_its_remedy_works_without_a_boot(host):
    host.install(PACKAGE)
    host.set_up(SET_UP)
    old = host.state()
    assert host.is_cut(CHANGE_PORTS, 4)
    assert JOURNAL in host.state()
    host.type(f"flock /run/vault-redirector.lock systemctl start {RECOVER}; test -e {JOURNAL}")
    host.type(f"systemctl start {RECOVER}")
    host.wait_for_jobs()
    assert host.state() == old


@pytest.mark.parametrize("case", ["damaged", "foreign"])
def test_unusable_journal_changes_nothing_and_does_not_block_the_boot(host, case):
    host.install(PACKAGE)
    host.set_up(SET_UP)
    journal = '{"version":1,"files":[{"path":"/root/old.pem","new":"\'$sum\'"}]}'
    host.type(f"""sum=$(sha256sum <old.pem | cut -d ' ' -f 1)
        echo '{journal if case == "foreign" else "{"}' |
          install -m 600 -o {"daemon" if case == "foreign" else "root"} /dev/stdin {JOURNAL}""")
    host.boot()
    assert "8080\nserial=" in host.state()
    assert JOURNAL in host.type(f"test -e old.pem; journalctl --unit {RECOVER}")

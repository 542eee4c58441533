"""A copy of the unit does not act on the host. UnitCopyTests has the rules for its text."""

import pytest

from harness.service import diagnose
from harness.sources import LIVE
from harness.systemd import UNIT, Systemd, obstacle
from harness.terminal import Terminal

pytestmark = [
    pytest.mark.systemd, pytest.mark.skipif(obstacle() is not None, reason=str(obstacle()))]

START = f"/usr/local/bin/vault-redirector -S 127.0.0.1:8500 -c {LIVE}/chain.pem -k {LIVE}/key.pem"
# A copy of the stopped service lacks this directory, and so cannot start.
FAILING = "ProtectSystem=strict\nRuntimeDirectory=vr\nReadWritePaths=/run/vr"
SOCKET = "vault-redirector.socket"
# The container's /etc is read-only.
RENEWAL = f"""
    cp -a {LIVE} /run/live; mount --bind /run/live {LIVE}
    vault-redirector-install-certificate {LIVE}/chain.pem {LIVE}/key.pem"""


@pytest.fixture
def systemd(binary, certificates, tmp_path):
    """With a stopped service outside the key's group, so that a renewal makes its trial."""
    systemd = Systemd(tmp_path, binary, certificates)
    etc = tmp_path / "etc"
    (etc / "passwd").write_text("root:x:0:0::/root:/bin/sh\nfront:x:900:900::/:/bin/false\n")
    with (etc / "group").open("a") as groups:
        groups.write("front:x:900:\n")
    for name in ("chain.pem", "key.pem"):
        (systemd.files / name).chmod(0o644)
    (etc / "systemd/system" / UNIT).write_text(
        f"[Service]\nType=notify\nUser=front\nExecStart={START}\n")
    with systemd:
        yield systemd


def add_drop_in(systemd, units, text):
    """`units` is a unit's name, the beginning of one, or a type."""
    Terminal(systemd).type(f"""
        mkdir -p /run/systemd/system/{units}.d
        echo '{text}' >/run/systemd/system/{units}.d/z.conf
        systemctl daemon-reload""")


def assert_no_action(systemd):
    """An action would have queued its job when the copy ended."""
    assert "reboot" not in systemd.run("systemctl", "list-jobs")
    assert systemd.run("systemctl", "is-system-running", check=False).strip() != "stopping"


@pytest.mark.parametrize(("units", "section"), [(UNIT, "Service"), ("service", "Unit")])
def test_failing_copy_runs_no_action(systemd, units, section):
    systemd.add(f"[Service]\n{FAILING}\n")
    add_drop_in(systemd, units, f"[{section}]\nFailureAction=reboot")
    text, code = diagnose(systemd)
    assert code == 71 and "could not run a copy" in text, text
    assert "cannot try the files" in Terminal(systemd).type(RENEWAL)
    assert_no_action(systemd)


@pytest.mark.parametrize("units", ["service", "socket"])
def test_ending_copy_runs_no_action(systemd, units):
    systemd.install(SOCKET)
    systemd.run("systemctl", "enable", "--runtime", SOCKET)
    add_drop_in(systemd, units, "[Unit]\nSuccessAction=reboot")
    assert "certificate" in diagnose(systemd)[0]
    assert_no_action(systemd)


@pytest.mark.parametrize("units", [UNIT, "vault-.service"])
def test_copy_starts_despite_an_exit_type(systemd, units):
    add_drop_in(systemd, units, "[Service]\nExitType=cgroup")
    assert "OK    certificate" in diagnose(systemd)[0]
    assert "warning: cannot" not in Terminal(systemd).type(RENEWAL)


def test_a_host_without_network_namespaces_is_told_the_limit(systemd):
    """The container has a user namespace, and so a limit of its own."""
    systemd.install(SOCKET)
    systemd.run("systemctl", "enable", "--runtime", SOCKET)
    limit = "mkdir -p /run/proc; mount -t proc proc /run/proc; echo $0 >/run/proc/sys/user/$1"
    systemd.run("unshare", "--mount", "sh", "-ec", limit, "0", "max_net_namespaces")
    text, code = diagnose(systemd)
    assert code == 71 and "sysctl user.max_net_namespaces" in text, text

    systemd.run("unshare", "--mount", "sh", "-ec", limit, "100", "max_net_namespaces")
    assert "OK    certificate" in diagnose(systemd)[0]

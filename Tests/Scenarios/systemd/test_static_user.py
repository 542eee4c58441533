"""A rotation by hand under units that do not have the group ssl-cert, such as 0.2.0's."""

import pytest

from harness import handbook
from harness.authority import Authority, join
from harness.consul import StandInConsul, entry
from harness.service import serial_with_redirect
from harness.sources import LIVE
from harness.systemd import KEY_GROUP, UNIT, Systemd, obstacle
from harness.terminal import Terminal

pytestmark = [
    pytest.mark.systemd, pytest.mark.skipif(obstacle() is not None, reason=str(obstacle()))]

(ROTATION,) = handbook.blocks("renewals", "Install a certificate by hand")
RESTORE, _ = handbook.blocks("certificates", "Go back")
# With the settings that 0.2.0 publishes, and the new program's command line.
OLD_UNIT = f"""
[Service]
Type=simple
Restart=always
RestartSec=5s
TimeoutStopSec=30s
NoNewPrivileges=yes
CapabilityBoundingSet=
ProtectSystem=full
ProtectHome=read-only
PrivateTmp=yes
PrivateDevices=yes
ExecStart=/usr/local/bin/vault-redirector -S -c {LIVE}/chain.pem -k {LIVE}/key.pem 127.0.0.1:8500
"""
# The unit's account, and the access of the chain and the key before and after a rotation.
SITES = {
    "owner": ("User=front\nGroup=front", 2 * ["front:front:600"], None),
    "group": ("User=front", ["root:root:644", "root:front:640"], None),
    "dynamic": ("DynamicUser=yes\nSupplementaryGroups=tls", 2 * ["root:tls:440"], None),
    "only dynamic": ("DynamicUser=yes", 2 * ["root:root:444"], None),
    "member of ssl-cert": ("User=member", 2 * ["member:front:600"], 2 * ["root:ssl-cert:640"]),
}


@pytest.fixture
def authority(tmp_path):
    return Authority(tmp_path / "ca")


@pytest.fixture
def pairs(authority):
    return {"old": authority.issue(), "new": authority.issue()}


@pytest.fixture
def systemd(binary, certificates, authority, pairs, tmp_path):
    """Each pair is in a directory of /etc."""
    systemd = Systemd(tmp_path, binary, certificates)
    etc = tmp_path / "etc"
    for name, pair in pairs.items():
        (etc / name).mkdir()
        join(etc / name / "chain.pem", pair.certificate, authority.certificate)
        join(etc / name / "key.pem", pair.key)
    (etc / "passwd").write_text(
        "root:x:0:0::/root:/bin/sh\nfront:x:900:900::/:/bin/false\nmember:x:910:900::/:/bin/false\n")
    (etc / "group").write_text(
        f"root:x:0:\nssl-cert:x:{KEY_GROUP}:member\nfront:x:900:\ntls:x:901:\n")
    (etc / "systemd/system" / UNIT).write_text(OLD_UNIT)
    with systemd:
        systemd.run("mount", "-t", "tmpfs", "-o", "mode=755", "tmpfs", LIVE)  # /etc is read-only.
        yield systemd


@pytest.mark.parametrize("site", SITES)
def test_rotation_and_restore_keep_the_service_running(systemd, authority, pairs, site):
    account, before, after = SITES[site]
    terminal = Terminal(systemd)
    systemd.add(f"[Service]\n{account}\n")
    for name, access in zip(("chain", "key"), before, strict=True):
        owner, group, mode = access.split(":")
        terminal.type(f"install -o {owner} -g {group} -m {mode} /etc/old/{name}.pem {LIVE}")
    consul = StandInConsul()
    consul.port = 8500
    with consul:
        consul.set([entry("vault-a", address="192.0.2.1")])
        systemd.systemctl("start")
        assert serial_with_redirect(systemd, authority) == pairs["old"].serial

        for commands, served in ((ROTATION, "new"), (RESTORE, "old")):
            output = terminal.type(f"cd /etc/new; {commands}")
            assert serial_with_redirect(systemd, authority) == pairs[served].serial
            assert "warning" not in output, output
            listed = terminal.type(f"stat -c %U:%G:%a {LIVE}/{{chain,key}}.pem {LIVE}/*.pem~")
            assert listed.split() == 2 * (after or before)


def test_a_renewal_s_user_gains_nothing_from_a_link(systemd):
    systemd.add("[Service]\nUser=front\n")
    output = Terminal(systemd).type(f"""
        install -g ssl-cert -m 775 -d {LIVE}; install -m 700 -d /run/closed
        install -m 644 /etc/old/chain.pem {LIVE}; install -m 644 /etc/old/key.pem /run/closed
        setpriv --reuid 1000 --regid 1000 --groups ssl-cert ln -s /run/closed/key.pem {LIVE}
        cd /etc/new; set +e; {ROTATION}
        echo "exit $?"; ls {LIVE}""")
    assert output.split()[-4:] == ["exit", "78", "chain.pem", "key.pem"], output

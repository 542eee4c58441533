"""The RPM's tmpfiles entry, in a fresh Debian with systemd. No SELinux policy is loaded there."""

import os
import subprocess

import pytest

from harness.certs import REPOSITORY
from harness.systemd import FreshSystem
from harness.terminal import Terminal

pytestmark = pytest.mark.packaging

# The packaged unit, with a command that only writes to its runtime directory.
DROP_IN = """[Service]
Type=oneshot
RemainAfterExit=yes
Restart=no
ExecStartPre=
ExecStart=
ExecStart=touch /run/vault-redirector/written
"""


@pytest.fixture(scope="module")
def rpm(tmp_path_factory):
    directory = tmp_path_factory.mktemp("rpm")
    subprocess.run(
        [REPOSITORY / "scripts/packaging/repack", os.environ["REDIRECTOR_PACKAGE"], directory],
        check=True)
    (package,) = directory.glob("*.rpm")
    return package


@pytest.mark.parametrize("user", ["", "DynamicUser=no\nUser=daemon"], ids=["dynamic", "static"])
def test_service_starts_with_the_link_from_the_rpm(rpm, tmp_path, user):
    archive = tmp_path / "files.tgz"
    archive.write_bytes(subprocess.check_output(["rpm2archive", "-"], input=rpm.read_bytes()))
    scriptlets = subprocess.check_output(
        ["rpm", "--query", "--queryformat", "%{PREIN}\n%{POSTIN}", rpm], text=True)
    with FreshSystem(os.environ["REDIRECTOR_SYSTEM"]) as system:
        terminal = Terminal(system)
        system.put(archive, "/root/files.tgz")
        terminal.type(f"""
            tar -xf /root/files.tgz -C /
            install -D -m 644 /dev/stdin /etc/systemd/system/vault-redirector.service.d/test.conf \
              <<<'{DROP_IN}{user}'""")
        terminal.type(scriptlets)
        assert terminal.type("readlink /run/vault-redirector") == "private/vault-redirector\n"
        terminal.type("systemctl start vault-redirector")

        listing = "stat -L -c '%u %a' /run/vault-redirector{,/written}"
        before = terminal.type(listing)
        terminal.type(scriptlets)  # As in an upgrade.
        assert terminal.type(listing) == before

        terminal.type("systemctl stop vault-redirector")
        if not user:
            terminal.type("test -L /run/vault-redirector")
        terminal.type("systemctl start vault-redirector")

"""The manual's playbook sets a fresh host up, and then changes nothing, whatever is renewed."""

import concurrent.futures
import os
import re
import shutil
import subprocess
import sys

import pytest

from harness import handbook, releases
from harness.alarms import assert_no_alarm, failed_units
from harness.authority import Authority
from harness.certs import Certificates
from harness.polling import wait_until
from harness.systemd import FreshSystem, fill_apt_cache, obstacle
from harness.vault import StandInVault

pytestmark = pytest.mark.packaging

PACKAGE, SYSTEM = os.environ.get("REDIRECTOR_PACKAGE"), os.environ.get("REDIRECTOR_SYSTEM")
TOOLS = handbook.REPOSITORY / ".tools/ansible"
# Takes the place of ssh, whose last argument is the command.
SSH = """#!/bin/bash
exec nsenter --target {pid} --all env -i HOME=/root PATH=/usr/sbin:/usr/bin sh -c "${{@: -1}}"
"""


def test_playbook_changes_nothing_the_second_time(tmp_path):
    assert obstacle() is None
    fill_apt_cache(SYSTEM, "--no-install-recommends python3-apt curl")
    fill_apt_cache(SYSTEM, "--reinstall ssl-cert")
    certificates = Certificates.make(tmp_path / "files", "vault-nodes.example.com")
    shutil.copy(PACKAGE, tmp_path / "files/vault-redirector.deb")
    (playbook,) = handbook.blocks("setup", "Ansible", "yaml")

    with FreshSystem(SYSTEM) as host, StandInVault(certificates) as vault:
        vault.leader = f"https://vault-nodes.example.com:{vault.port}"
        vault.cluster_id = "blue"
        host.run("sh", "-ec", """
            apt-get install -y --no-install-recommends python3-apt curl
            echo 'APT::Install-Recommends 0;' >/etc/apt/apt.conf
            # As in a fresh image: ssl-cert is missing, and apt has no lists yet.
            apt-get purge -y ssl-cert
            mkdir /srv/mirror; cd /srv/mirror
            mv /var/cache/apt/archives/ssl-cert_*.deb ssl-cert.deb
            { dpkg-deb --field ssl-cert.deb; echo Filename: ./ssl-cert.deb
              echo SHA256: $(sha256sum <ssl-cert.deb | cut -d ' ' -f 1)
              stat --format='Size: %s' ssl-cert.deb; } >Packages
            echo 'deb [trusted=yes] file:/srv/mirror ./' >/etc/apt/sources.list
            rm -r /var/lib/apt/lists/*
            echo 127.0.0.1 localhost vault-nodes.example.com >/etc/hosts""")
        (tmp_path / "site.yml").write_text(playbook.replace(":8200", f":{vault.port}"))
        (tmp_path / "hosts").write_text("[redirectors]\nvault-a\n")
        (tmp_path / "ssh").write_text(SSH.format(pid=host.pid))
        (tmp_path / "ssh").chmod(0o755)

        def changes(*options):
            done = subprocess.run(
                [sys.executable, "-m", "ansible", "playbook", "-i", "hosts", "site.yml", *options],
                cwd=tmp_path, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False,
                env={"PATH": os.environ["PATH"], "PYTHONPATH": TOOLS, "HOME": tmp_path,
                     "LANG": "C.UTF-8", "ANSIBLE_SSH_EXECUTABLE": tmp_path / "ssh",
                     "ANSIBLE_SSH_TRANSFER_METHOD": "piped", "ANSIBLE_REMOTE_USER": "root"})
            assert done.returncode == 0, done.stdout + done.stderr
            assert "PRIVATE KEY" not in done.stdout
            return int(re.search(r"changed=(\d+)", done.stdout)[1])

        assert changes("--check", "--diff") == 2
        vault.status = 503
        with concurrent.futures.ThreadPoolExecutor() as pool:
            first = pool.submit(changes)
            # Set-up has found no target before it starts the service.
            wait_until("the start", lambda: first.done() or host.show("ActiveState") == ["active"],
                       seconds=300, interval=1)
            vault.status = 200
            assert first.result() == 4
        host.run("grep", "CLUSTER_ID=blue", "/etc/default/vault-redirector")
        process = host.show("MainPID")
        assert changes() == changes("--check") == 0
        assert_no_alarm(host, has_one_node=True)

        original = (tmp_path / "site.yml").read_text()
        (tmp_path / "site.yml").write_text(original.replace("--balancer nlb", "--balancer haproxy"))
        assert changes("--check") == 1
        (tmp_path / "site.yml").write_text(original)

        names = "DNS:localhost,IP:127.0.0.1,IP:::1,DNS:vault-nodes.example.com"
        pair = Authority(tmp_path / "next").issue(extensions=f"subjectAltName={names}\n")
        host.put(pair.certificate, "/root/next.pem")
        host.put(pair.key, "/root/next.key")
        host.run(
            "vault-redirector-install-certificate", "--force", "/root/next.pem", "/root/next.key")
        assert_no_alarm(host, has_one_node=True)
        assert changes() == 0
        assert_no_alarm(host, has_one_node=True)
        assert host.show("MainPID") == process

        shutil.copy(os.environ["REDIRECTOR_OLD_PACKAGE"], tmp_path / "files/vault-redirector.deb")
        # The file and the package change, and the older set-up finds nothing to do.
        assert changes() == 2
        assert host.run("vault-redirector", "--version").split()[1] == releases.PREVIOUS
        assert failed_units(host) == []

"""A start or a reload installs a renewal of the files that set-up has copied. OperatorTests has the
verdict; these tests have the unit, the kernel's paths and real clients."""

import contextlib
import os
import shlex
import subprocess

import pytest

import test_setup_command
from harness.authority import Authority
from harness.systemd import FILES, obstacle
from harness.tls import client_context, fetch, leaf, leaf_of
from test_a_real_systemd_runs_the_unit import UnitClients
from test_setup_command import command, shell

pytestmark = [
    pytest.mark.systemd, pytest.mark.skipif(obstacle() is not None, reason=str(obstacle()))]

host, vault = test_setup_command.host, test_setup_command.vault


class Site:
    def __init__(self, host, vault, directory):
        self.host = host
        self._vault = vault
        self._authority = Authority(directory)
        self.tls = client_context(self._authority.certificate)

    def run(self, script):
        text, code = shell(self.host, f"set -e\n{script}")
        assert code == 0, text
        return text

    def write(self, directory, owner=0):
        """Puts a new pair there, and returns its leaf."""
        pair = self._authority.issue()
        for name, file in (("chain.pem", pair.certificate), ("key.pem", pair.key)):
            self.run(f"echo '{file.read_text()}' |"
                     f" install -D -o {owner} -m 600 /dev/stdin {directory}/{name}")
        return leaf_of(pair.certificate)

    def set_up(self, directory, flags=""):
        line = command(self._vault, flags).replace("ca.pem", "/root/ca.pem")
        return self.run(f"cd {directory}; {line}")

    def after(self, verb):
        self.host.systemctl(verb)
        return leaf(self.host, self.tls)

    def diagnosis(self):
        text, code = shell(self.host, "vault-redirector-diagnose")
        return [line for line in text.splitlines() if "certificate_source" in line], code


@pytest.fixture
def site(host, vault, tmp_path):
    return Site(host, vault, tmp_path / "authority")


def test_an_overwritten_pair_is_served_after_a_quick_restart(site, host):
    site.write("/root")
    output = site.set_up("/root", "--drain-delay 1h")
    assert "follows /root/chain.pem and /root/key.pem" in output
    clients = UnitClients(host, site.tls, keep_alive=0, count=2)
    for owner in (0, 1000):
        renewed = site.write("/root", owner)
        assert site.after("restart") == renewed  # A drain would take an hour.
        clients.wait()
    assert [client.failure for client in clients.clients] == [None, None]
    assert site.diagnosis() == (
        ["OK    certificate_source: /root/chain.pem and /root/key.pem: the live pair"], 0)

    site.write("/root/next")
    site.run("cp next/chain.pem .")
    assert site.after("restart") == renewed
    host.wait_for_line("the live pair stays, in place of /root/chain.pem and /root/key.pem")
    (line,), code = site.diagnosis()
    assert line.startswith("FAIL") and code == 69
    clients.wait()
    for client in clients.clients:
        client.stopping.set()
    host.systemctl("kill", "--signal=KILL")
    host.systemctl("stop", "vault-redirector.socket")
    for client in clients.clients:
        client.join(60)


def test_a_reload_follows_certbot_s_links_and_the_shell_s(site, host):
    def link(number):
        site.run(f"""
            mkdir -p /etc/letsencrypt/live/a; cd /etc/letsencrypt/live/a
            ln -sf ../../archive/{number}/chain.pem ../../archive/{number}/key.pem .""")

    site.write("/etc/letsencrypt/archive/1")
    link(1)
    site.run("ln -s /etc/letsencrypt/live/a current")
    assert "follows /root/current/chain.pem" in site.set_up("current", "--cert-watch off")

    renewed = site.write("/etc/letsencrypt/archive/2")
    link(2)
    host.systemctl("reload")
    host.wait_for_event("certificate_reloaded")
    assert leaf(host, site.tls) == renewed

    moved = site.write("/root/other")
    site.run("ln -sfn other current")
    assert site.after("restart") == moved


@pytest.mark.parametrize("host", ["newest"], indirect=True)
def test_notify_reload_returns_with_the_renewal_in_effect(site, host):
    version = int(host.run("systemctl", "--version").split()[1])
    if version < 253:
        pytest.skip(f"platform lacks systemd 253: this is {version}")
    site.run(
        f"echo {shlex.quote((FILES / 'notify-reload.conf').read_text())} | install -D -m 644"
        " /dev/stdin /etc/systemd/system/vault-redirector.service.d/notify-reload.conf")
    host.run("systemctl", "daemon-reload")
    site.write("/root")
    assert "WARN  certificate_source" not in site.set_up("/root", "--cert-watch off")
    for _ in range(5):
        renewed = site.write("/root")
        assert site.after("reload") == renewed


def test_a_directory_that_every_user_may_write_is_not_followed(site):
    site.run("mkdir -m 1777 /var/public")
    first = site.write("/var/public/mine")
    warning = "cannot be followed: every user may write /var/public"
    assert warning in site.set_up("/var/public/mine")
    site.write("/var/public/mine")
    assert site.after("restart") == first
    (line,), code = site.diagnosis()
    assert line.startswith("WARN") and warning in line and code == 0


def test_a_user_s_link_leads_only_to_that_user_s_files(site, host):
    def link(directory):
        site.run(f"ln -sfn {directory} /var/acme/live")

    site.run("install -d -o 1000 /var/acme")
    site.write("/var/acme/1", owner=1000)
    link("1")
    site.set_up("/var/acme/live")
    renewed = site.write("/var/acme/2", owner=1000)
    link("2")
    assert site.after("restart") == renewed

    site.write("/root/private")
    link("/root/private")
    assert site.after("restart") == renewed
    host.wait_for_line("it leads to a file of another user")

    site.write("/var/acme/3", owner=1000)
    link("3")
    site.run("chmod g+w /var/acme")
    assert site.after("restart") == renewed
    host.wait_for_line("a group or several users may write on its path")


@contextlib.contextmanager
def hung_mount(host, path):
    """A FUSE file system whose server never reads a request."""
    try:
        device = os.open("/dev/fuse", os.O_RDWR)
    except OSError as error:
        pytest.skip(f"platform lacks FUSE: {error}")
    try:
        subprocess.run(
            ["nsenter", "--target", str(host.pid), "--mount", "--pid", "mount", "-i", "-t", "fuse",
             "-o", f"fd={device},rootmode=40000,user_id=0,group_id=0,allow_other", "hung", path],
            pass_fds=[device], check=True)
        yield
    finally:
        os.close(device)


def test_the_service_starts_whatever_has_become_of_the_source(site, host):
    first = site.write("/root/pair")
    site.set_up("/root/pair")
    with hung_mount(host, "/root/pair"):
        assert site.after("restart") == first
        host.wait_for_line("its file system has not responded within 2 s")
        assert "has not responded" in site.diagnosis()[0][0]
    site.run("umount pair; rm pair/key.pem; mkfifo pair/key.pem")
    assert site.after("restart") == first
    host.wait_for_line("is a FIFO and not a regular file")
    site.run("rm -r pair")
    assert site.after("restart") == first
    assert site.diagnosis() == ([], 0)


def test_a_renewed_crl_is_in_effect_after_a_restart(site, host, vault, tmp_path):
    clients = Authority(tmp_path / "clients")
    client = clients.issue()
    site.tls.load_cert_chain(client.certificate, client.key)

    def write_crl(mode):
        site.run(f"echo '{clients.revocation_list().read_text()}' |"
                 f" install -m {mode} /dev/stdin /etc/clients.crl")

    site.write("/root")
    site.run(f"echo '{clients.certificate.read_text()}' >client-ca.pem; touch clients.crl")
    line = command(vault, "--client-ca client-ca.pem --client-crl")
    text, code = shell(host, f"{line} clients.crl")
    assert code == 78 and "--client-crl: the service cannot see /root" in text, text
    write_crl(600)
    text, code = shell(host, f"{line} /etc/clients.crl")
    assert code in (66, 78) and "chgrp ssl-cert /etc/clients.crl" in text, text
    write_crl(644)
    site.run(f"{line} ../etc/clients.crl")
    assert fetch(host, site.tls)[0].status == 307

    clients.revoke(client)
    write_crl(644)
    host.systemctl("restart")
    with pytest.raises(OSError, match="REVOKED|EOF|reset|pipe"):
        fetch(host, site.tls)

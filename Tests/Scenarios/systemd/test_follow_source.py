"""The service serves a renewal of the files that set-up has copied. OperatorTests has the verdict;
these tests have the units, the kernel's paths and real clients."""

import shutil
import ssl

import pytest

from harness import tarball
from harness.alarms import failed_units, timer_state
from harness.authority import RSA, Authority
from harness.background import repeating
from harness.fuse import hung_mount
from harness.polling import wait_until
from harness.preload import preload
from harness.sources import LIVE, ODD_DIRECTORY, Site, command_after, command_for
from harness.systemd import FILES, FOLLOW_SERVICE, FOLLOW_TIMER, UNIT, obstacle
from harness.tarball import command, shell
from harness.tls import client_context, fetch

pytestmark = [
    pytest.mark.systemd, pytest.mark.skipif(obstacle() is not None, reason=str(obstacle()))]

host, vault = tarball.host, tarball.vault

VAULT_CA = "/opt/vault/tls/ca.pem"

KILL_BEFORE_THE_SECOND_RENAME = r"""
#define _GNU_SOURCE
#include <dlfcn.h>
#include <signal.h>
#include <string.h>

int renameat(int from_directory, const char *from, int to_directory, const char *to) {
    static int count;
    if (strstr(from, ".pem.new~") && ++count == 2) raise(SIGKILL);
    int (*next)(int, const char *, int, const char *) = dlsym(RTLD_NEXT, "renameat");
    return next(from_directory, from, to_directory, to);
}
"""

# At this level, OpenSSL rejects an RSA key of 2,048 bits.
SECURITY_LEVEL_3 = """\
openssl_conf = init
[init]
ssl_conf = ssl
[ssl]
system_default = policy
[policy]
CipherString = DEFAULT:@SECLEVEL=3
"""


@pytest.fixture
def site(host, vault, tmp_path):
    return Site(host, vault, tmp_path / "authority")


def test_the_timer_serves_an_overwritten_pair_and_is_silent_at_rest(site, host):
    def wait_for_two_ticks():
        starts = set()
        show = f"systemctl show --value -p ExecMainStartTimestampMonotonic {FOLLOW_SERVICE}"
        wait_until("ticks", lambda: starts.add(site.run(show)) or len(starts) > 2, interval=0.2)

    def logged():
        return site.run(f"journalctl --quiet -o cat --unit {FOLLOW_SERVICE}").splitlines()

    # This adds to the unit's own times.
    site.add_drop_in(FOLLOW_TIMER, "[Timer]\nOnUnitInactiveSec=200ms\nAccuracySec=1ms\n")
    site.write(ODD_DIRECTORY)
    files = f"{ODD_DIRECTORY}/chain.pem and {ODD_DIRECTORY}/key.pem"
    assert f"follows {files}" in site.set_up(ODD_DIRECTORY)
    process = host.show("InvocationID")
    wait_for_two_ticks()
    assert logged() == []

    site.wait_until_served(site.write(ODD_DIRECTORY))
    wait_for_two_ticks()
    # The lines before it name each file.
    assert logged().index(f"installed the renewal in {files}") == len(logged()) - 1
    assert host.show("InvocationID") == process
    assert "Reloading" not in host.journal()
    site.assert_nothing_to_report()


def test_a_series_of_starts_leaves_the_timer_active(site, host):
    site.write("/root")
    site.set_up("/root")
    # With the default of ten seconds, a slow machine would stay below the limit of five starts.
    site.put("/etc/systemd/system.conf", "[Manager]\nDefaultStartLimitIntervalSec=1h\n")
    site.run("systemctl daemon-reload")
    for _ in range(6):
        host.systemctl("restart")
    assert (timer_state(host), failed_units(host)) == ("active", [])


@pytest.mark.slow
def test_a_tick_refuses_a_pair_that_the_service_s_openssl_conf_rejects(site):
    first = site.write("/root")
    site.set_up("/root")
    site.put("/etc/strict.cnf", SECURITY_LEVEL_3)
    site.run("chmod 644 /etc/strict.cnf")
    site.add_drop_in(UNIT, "[Service]\nEnvironment=OPENSSL_CONF=/etc/strict.cnf\n")
    site.write("/root", kind=RSA)
    site.tick()
    assert "is too weak" in "".join(site.refusals())
    assert site.after("restart") == first


def test_an_overwritten_pair_is_served_after_a_quick_restart(site, host):
    def call():
        assert fetch(host, site.tls)[0].status == 307

    site.write("/root")
    site.set_up("/root", "--drain-delay 1h")
    with repeating(call, call, pause=0.02):
        renewed = site.write("/root", owner=1000)
        assert site.after("restart") == renewed  # A drain would take an hour.
        site.assert_nothing_to_report()

        site.write("/root/next")
        site.run("cp next/chain.pem .")
        assert site.after("restart") == renewed
        assert len(site.refusals()) == 1
    host.systemctl("kill", "--signal=KILL")
    host.systemctl("stop", "vault-redirector.socket")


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
    assert site.served() == renewed

    moved = site.write("/root/other")
    site.run("ln -sfn other current")
    assert site.after("restart") == moved


@pytest.mark.slow
def test_without_the_watch_a_pair_is_staged_and_a_tick_only_ends_refusals(site):
    first = site.write("/root")
    site.set_up("/root", "--cert-watch off")
    site.run("echo junk >key.pem")
    site.tick()
    assert site.refusals() == []
    assert site.reload() == 1

    staged = site.write("/root")
    site.tick()
    assert site.refusals() == []
    assert shell(site.host, f"cmp chain.pem {LIVE}/chain.pem")[1] == 1
    assert site.served() == first
    site.run(site.remedy("warn", "not served yet"))
    site.wait_until_served(staged)


@pytest.mark.parametrize("host", ["newest"], indirect=True)
def test_notify_reload_returns_with_the_renewal_in_effect_or_fails(site, host):
    version = int(host.run("systemctl", "--version").split()[1])
    if version < 253:
        pytest.skip(f"platform lacks systemd 253: this is {version}")
    site.add_drop_in(UNIT, (FILES / "notify-reload.conf").read_text())
    site.write("/root")
    assert "WARN  certificate_source" not in site.set_up("/root", "--cert-watch off")
    site.run("echo junk >key.pem")
    assert site.reload() == 1
    for _ in range(5):
        renewed = site.write("/root")
        assert site.after("reload") == renewed


def test_one_overwrite_brings_the_nodes_next_root_and_its_chain(
    site, host, vault, certificates, tmp_path
):
    def is_untrusted():
        return site.metrics()("vault_nodes", state="untrusted") == 1

    site.write("/root")
    site.set_up("/root")
    process = host.show("InvocationID")
    site.authority = Authority(tmp_path / "next", "Next")
    node = site.authority.issue()
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(node.certificate, node.key)
    vault.use_tls(context)
    vault.keeps_alive = False
    wait_until("an untrusted node", is_untrusted, interval=0.1)

    site.put("ca.pem", certificates.ca.read_text() + site.authority.certificate.read_text())
    renewed = site.write("/root")
    site.tick()
    site.run(f"cmp ca.pem {LIVE}/ca.pem")
    site.tls.load_verify_locations(site.authority.certificate)
    site.wait_until_served(renewed)
    wait_until("a trusted node", lambda: not is_untrusted(), interval=0.1)
    response, _, _ = fetch(host, client_context(site.authority.certificate))
    assert response["Location"].startswith(vault.origin)
    assert host.show("InvocationID") == process


@pytest.mark.parametrize(("source", "access"), [
    ("/home/user/ca.pem", "chown -R 1000 /home/user; chmod 700 /home/user"),
    ("/root/shared/ca.pem", "chmod 755 /root /root/shared; chmod 666 /root/shared/ca.pem"),
], ids=["home", "mode-666"])
@pytest.mark.slow
def test_a_ca_source_that_others_may_write_needs_set_up(site, vault, certificates, source, access):
    site.write("/root")
    site.put(source, certificates.ca.read_text())
    site.run(access)
    output = site.run(command(vault).replace("ca.pem", source))
    site.run(f"echo '{site.authority.certificate.read_text()}' >>{source}")
    site.tick()
    site.run(f"cmp ca.pem {LIVE}/ca.pem")

    update = command_after("once that file is right, run", site.remedy("fail", "than root"))
    note = f"{source}, which other users than root may write; after a change, run"
    assert command_after(note, output) == update
    site.run(update)
    site.run(f"cmp {source} {LIVE}/ca.pem")
    site.assert_nothing_to_report()


def set_up_with_vault_s_ca(site, vault):
    """The source has the owners and modes that Vault's package gives it."""
    site.write("/root")
    site.run(f"""
        echo vault:x:990:990::/opt/vault:/bin/false >>/etc/passwd
        echo app:x:991:991::/home/app:/bin/false >>/etc/passwd
        echo vault:x:990: >>/etc/group
        install -d -m 755 /opt /opt/vault
        install -d -m 700 /opt/vault/tls
        install -m 600 ca.pem {VAULT_CA}
        chown -R vault:vault /opt/vault""")
    return site.run(command(vault).replace("ca.pem", VAULT_CA))


def add_root(site, source, directory):
    root = Authority(directory, directory.name).certificate.read_text().strip()
    site.run(f"echo '{root}' >>{source}")
    return root


def test_a_ca_source_of_the_user_vault_is_followed(site, vault, tmp_path):
    output = set_up_with_vault_s_ca(site, vault)
    root = add_root(site, VAULT_CA, tmp_path / "second")
    site.tick()
    assert root in site.run(f"cat {LIVE}/ca.pem"), site.refusals()

    root = add_root(site, VAULT_CA, tmp_path / "third")
    assert site.reload() == 0
    assert root in site.run(f"cat {LIVE}/ca.pem")
    assert f"follows {VAULT_CA}" in output
    site.assert_nothing_to_report()


@pytest.mark.parametrize(
    "access",
    ["chown -R app /opt/vault", "chmod 770 /opt/vault/tls", f"chmod g+rw {VAULT_CA}"],
    ids=["another-user", "group-directory", "group-file"])
@pytest.mark.slow
def test_a_ca_source_in_vault_s_directory_is_refused_if_others_may_write(
    site, vault, tmp_path, access
):
    set_up_with_vault_s_ca(site, vault)
    site.run(access)
    add_root(site, VAULT_CA, tmp_path / "second")
    site.tick()
    (line,) = site.refusals()
    assert "may write" in line
    assert site.reload() == 1
    site.run(f"cmp ca.pem {LIVE}/ca.pem")

    site.run(command_after("is right, run", line))
    site.run(f"cmp {VAULT_CA} {LIVE}/ca.pem")
    assert site.refusals() == []


@pytest.mark.slow
def test_a_ca_source_in_root_s_closed_home_is_followed_with_any_owner_and_mode(site, tmp_path):
    site.write("/root")
    site.run("chmod 700 /root; chown 1000:1000 ca.pem; chmod 666 ca.pem")
    assert "follows /root/ca.pem" in site.set_up("/root")
    for mode, is_followed in (("700", True), ("550", True), ("755", False)):
        added = Authority(tmp_path / mode, f"Root {mode}").certificate.read_text()
        site.run(f"chmod {mode} /root; echo '{added}' >>ca.pem")
        site.tick()
        assert (added.strip() in site.run(f"cat {LIVE}/ca.pem")) == is_followed, mode


@pytest.mark.slow
def test_a_source_in_tmp_is_not_recorded_and_raises_no_alarm(site):
    site.run("chmod 1777 /tmp")
    first = site.write("/tmp/mine")
    output = site.set_up("/tmp/mine")
    assert "cannot be followed: every user may write /tmp" in output
    assert "/tmp" not in site.run("grep _SOURCE= /etc/default/vault-redirector")
    renewed = site.write("/tmp/mine")
    assert site.after("reload") == first
    assert site.refusals() == []
    site.run(command_after("After a renewal, run", output))
    site.wait_until_served(renewed)

    remedy = site.remedy("advice", f"no source of {LIVE}/chain.pem, {LIVE}/key.pem")
    assert "in a directory that only root may write" in remedy
    moved = site.write("/root/mine")
    site.run(command_for("/root/mine", remedy))
    assert site.served() == moved
    site.assert_nothing_to_report()


@pytest.mark.slow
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


@pytest.mark.slow
def test_a_hung_fuse_mount_gets_no_request(site, host):
    first = site.write("/root/pair")
    site.set_up("/root/pair")
    with hung_mount(host, "/root/pair") as requests:
        site.tick()
        assert requests == []
        assert site.after("restart") == first
        assert site.refusals() == []
        remedy = site.remedy("warn", "its path crosses FUSE")
        assert remedy.startswith("keep the source on another file system")
        moved = site.write("/root/local")
        site.run(command_for("/root/local", remedy))
        assert site.served() == moved
        site.assert_nothing_to_report()
        assert requests == []


@pytest.mark.slow
def test_the_service_starts_with_a_fifo_for_its_source_or_without_one(site):
    first = site.write("/root/pair")
    site.set_up("/root/pair")
    site.run("rm pair/key.pem; mkfifo pair/key.pem")
    assert site.after("restart") == first
    remedy = site.remedy("fail", "is a FIFO")
    assert remedy.startswith("correct the source")
    site.run("mv pair/key.pem fifo")
    assert site.after("restart") == first
    assert site.refusals() == []
    site.remedy("advice", "missing")

    site.run("mv fifo pair/key.pem")
    site.run(command_after("If another program now uses the source's path, run", remedy))
    assert site.after("reload") == first
    site.assert_nothing_to_report()


@pytest.mark.slow
def test_a_default_acl_that_denies_the_group_does_not_lock_the_service_out(site, host):
    site.write("/root")
    site.set_up("/root")
    text, code = shell(host, f"setfacl -dm u:1001:r,g::- {LIVE}")
    if code != 0 and "not supported" in text:
        pytest.skip(f"platform lacks ACLs: {text}")
    directory = site.run(f"getfacl -p {LIVE}")
    assert "default:group::---" in directory
    renewed = site.write("/root")
    assert site.after("restart") == renewed
    assert site.run(f"getfacl -pcn {LIVE}/key.pem").split() == [
        "user::rw-", "user:1001:r--", "group::r--", "mask::r--", "other::---"]
    assert site.run(f"getfacl -p {LIVE}") == directory


@pytest.mark.slow
def test_a_start_repairs_a_renewal_that_was_killed_between_its_renames(site, host, tmp_path):
    library = preload(tmp_path, KILL_BEFORE_THE_SECOND_RENAME)["LD_PRELOAD"]
    shutil.copy(library, tmp_path / "usr/local/lib/kill.so")
    site.write("/root")
    site.set_up("/root")
    host.systemctl("stop")
    renewed = site.write("/root")
    killed = "LD_PRELOAD=/usr/local/lib/kill.so vault-redirector-install-certificate"
    assert shell(host, f"{killed} chain.pem key.pem")[1] == 137
    is_new = [shell(host, f"cmp {name} {LIVE}/{name}")[1] == 0 for name in ("chain.pem", "key.pem")]
    assert sorted(is_new) == [False, True]

    assert site.after("start") == renewed
    site.assert_nothing_to_report()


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

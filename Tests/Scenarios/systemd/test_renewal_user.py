"""A user who may write /etc/vault-redirector gains nothing from root's commands."""

import base64
import gzip
import pathlib

import pytest

from harness import tarball
from harness.authority import Authority
from harness.preload import preload
from harness.service import serves
from harness.systemd import obstacle
from harness.tarball import ENVIRONMENT, command, set_up, shell

pytestmark = [
    pytest.mark.systemd, pytest.mark.slow,
    pytest.mark.skipif(obstacle() is not None, reason=str(obstacle()))]

host, vault = tarball.host, tarball.vault

LIVE = "/etc/vault-redirector"
USER = "setpriv --reuid 1000 --regid 1000 --groups ssl-cert"
# The next pair has fewer names than the first.
RENEW = "vault-redirector-install-certificate --force /run/next/chain.pem /run/next/key.pem"
SECRET = "not-for-this-user"
# One by its mode, and one by its directory alone.
HIDDEN = ["/run/hidden", "/run/closed/readable"]
# Does what the kernel does with fs.suid_dumpable=1, and prints the flag at the exit.
SUID_DUMPABLE = r"""
#define _GNU_SOURCE
#include <dlfcn.h>
#include <stdio.h>
#include <sys/prctl.h>
#include <sys/syscall.h>

static int has_changed_user;

long syscall(long number, long a, long b, long c, long d, long e, long f) {
    long (*next)(long, ...) = dlsym(RTLD_NEXT, "syscall");
    long result = next(number, a, b, c, d, e, f);
    if (number == SYS_setresuid && result == 0) {
        has_changed_user = 1;
        prctl(PR_SET_DUMPABLE, 1);
    }
    return result;
}

__attribute__((destructor)) static void report(void) {
    if (has_changed_user) dprintf(2, "dumpable=%d\n", prctl(PR_GET_DUMPABLE));
}
"""


@pytest.fixture
def shared(host, vault, tmp_path):
    """A host after set-up, whose directory the group may write, and a pair in /run/next."""
    assert set_up(host, vault)[1] == 0
    pair = Authority(tmp_path / "next").issue()
    host.run("sh", "-ec", f"""
        mkdir /run/next; mkdir -m 700 /run/closed
        echo '{pair.certificate.read_text()}' >/run/next/chain.pem
        echo '{pair.key.read_text()}' >/run/next/key.pem
        chgrp ssl-cert {LIVE} /run/next/key.pem; chmod g+w {LIVE}; chmod 640 /run/next/key.pem
        echo {SECRET} | tee {" ".join(HIDDEN)}; chmod 600 {HIDDEN[0]}
        cp -a {LIVE} /run/original""")
    return host


def as_user(host, script):
    host.run(*USER.split(), "sh", "-ec", f"cd {LIVE}\n{script}")


def restore(host):
    host.run("sh", "-ec", f"rm -r {LIVE}; cp -a /run/original {LIVE}")


def assert_refused(host, line, link):
    text, code = shell(host, line)
    assert code == 78 and link in text, (line, text)
    assert SECRET not in text
    # The user can rename any file there, so the modes do not matter. grep -r follows no link.
    assert shell(host, f"grep -rl {SECRET} {LIVE}") == ("", 1)


def test_no_link_brings_content_into_the_directory(shared, vault):
    in_place = f"-c {LIVE}/chain.pem -k {LIVE}/key.pem"
    for hidden in HIDDEN:
        for name, line in [
            ("key.pem", RENEW),
            ("chain.pem", RENEW),
            ("key.pem", command(vault, "--force")),
            ("key.pem", command(vault).replace("-c chain.pem -k key.pem", in_place)),
            ("ca.pem", command(vault, "--force")),
            ("ca.pem", command(vault).replace("ca.pem", f"{LIVE}/ca.pem")),
            ("setup.sha256", command(vault, "--force")),
            ("key.pem~", f"cd {LIVE}; vault-redirector-install-certificate chain.pem key.pem~"),
            ("token", f"CONSUL_HTTP_TOKEN_FILE={LIVE}/token vault-redirector-setup"
                      " --balancer haproxy 127.0.0.1:1"),
        ]:
            as_user(shared, f"ln -sf {hidden} {name}")
            assert_refused(shared, line, f"{LIVE}/{name} is a symbolic link")
            restore(shared)

    as_user(shared, "ln -s /run/closed below")
    line = command(vault).replace("ca.pem", f"{LIVE}/below/readable")
    assert_refused(shared, line, f"{LIVE}/below is a symbolic link")
    shared.run("sed", "-i", f"s,KEY_PATH=.*,KEY_PATH={LIVE}/below/readable,", ENVIRONMENT)
    assert_refused(shared, RENEW, f"{LIVE}/below")
    assert shared.run("cat", HIDDEN[1]) == f"{SECRET}\n"


def test_set_up_s_copy_of_a_link_s_target_is_only_for_root(shared, vault):
    """This user may write the directory, and is not in the key's group."""
    outsider = "setpriv --reuid 1001 --regid 1001 --clear-groups"
    shared.run("sh", "-ec", f"""
        chgrp ssl-cert /run/closed; chmod 750 /run/closed; chown 1001 {LIVE}
        {outsider} ln -sf {HIDDEN[1]} {LIVE}/ca.pem; echo >>/root/ca.pem""")
    text, code = set_up(shared, vault, "--force")
    assert code == 0 and shared.run("cat", f"{LIVE}/ca.pem~") == f"{SECRET}\n", text
    assert shell(shared, f"{outsider} grep -rls {SECRET} {LIVE}")[0] == ""


def test_links_that_give_nothing_away_still_work(shared, vault, certificates):
    shared.run("install", "-m", "640", "-g", "ssl-cert", "/root/key.pem", "/run/for-the-service")
    as_user(shared, "ln -sf /run/for-the-service key.pem")
    text, code = set_up(shared, vault, "--hold 5")
    assert code == 0 and serves(shared, certificates), text
    text, code = shell(shared, f"{RENEW} && cmp {LIVE}/key.pem~ /root/key.pem")
    assert code == 0, text

    # A link to a directory within the directory.
    restore(shared)
    as_user(shared, "mkdir v1; mv key.pem v1; ln -s v1 current")
    shared.run("sed", "-i", f"s,KEY_PATH=.*,KEY_PATH={LIVE}/current/key.pem,", ENVIRONMENT)
    text, code = shell(shared, f"{RENEW} && cmp {LIVE}/v1/key.pem /run/next/key.pem")
    assert code == 0, text

    # Where only root may write, every link is root's own.
    restore(shared)
    shared.run("sed", "-i", "s,/current/,/,", ENVIRONMENT)
    text, code = shell(shared, f"chmod g-w {LIVE}; ln -sf /root/key.pem {LIVE}/key.pem; {RENEW}")
    assert code == 0, text


@pytest.fixture
def linked(shared):
    """The live key is a link to a file that the group can read."""
    shared.run("install", "-m", "640", "-g", "ssl-cert", "/root/key.pem", "/run/for-the-service")
    as_user(shared, "ln -sf /run/for-the-service key.pem")
    return shared


@pytest.mark.parametrize("setting", [
    "RestrictSUIDSGID=yes", "CapabilityBoundingSet=~CAP_SETUID", "SystemCallFilter=~openat2:EPERM",
    "SystemCallFilter=~setresuid:EACCES"])
def test_sandbox_that_keeps_root_from_following_a_link_is_named(linked, setting):
    linked.run("sh", "-c", f"""cat >/etc/systemd/system/renew.service <<END
[Service]
Type=oneshot
ExecStart=/usr/local/bin/{RENEW}
StandardOutput=file:/run/renew.log
{setting}
END""")
    text, _ = shell(linked, "systemctl start renew; cat /run/renew.log")
    assert linked.run("systemctl", "show", "--value", "-p", "ExecMainStatus", "renew") == "78\n"
    assert "cannot read its target" not in text
    assert all(cause in text for cause in ("RestrictSUIDSGID=", "CAP_SETUID", "5.6")), text


@pytest.mark.ci
def test_process_is_not_dumpable_after_it_has_followed_a_link(linked, tmp_path):
    library = pathlib.Path(preload(tmp_path, SUID_DUMPABLE)["LD_PRELOAD"])
    encoded = base64.b64encode(gzip.compress(library.read_bytes())).decode()
    linked.run("sh", "-ec", f"echo {encoded} | base64 -d | gunzip >/run/dumpable.so")
    text, code = shell(linked, f"LD_PRELOAD=/run/dumpable.so {RENEW}")
    assert code == 0 and text.endswith("dumpable=0"), text


def test_line_in_the_record_removes_nothing(shared, vault):
    paths = ["/etc/systemd/system/other.service", "/etc/systemd/system/../../../root/ca.pem"]
    shared.run("sh", "-c", f"echo '[Unit]' >{paths[0]}")
    lines = shared.run("sha256sum", *paths)
    as_user(shared, f"cp setup.sha256 new; printf '{lines}' >>new; mv -f new setup.sha256")
    text, code = set_up(shared, vault, "--force")
    assert code == 0, text
    assert shared.run("sha256sum", *paths) == lines


def test_user_who_cannot_read_the_settings_renews_only_the_pair_of_set_up(shared):
    shared.run("chmod", "600", ENVIRONMENT)
    text, code = shell(shared, f"{USER} {RENEW} && cmp {LIVE}/key.pem /run/next/key.pem")
    assert code == 0 and "cannot read the service's settings" in text, text

    as_user(shared, "mv chain.pem own-chain.pem")
    text, code = shell(shared, f"{USER} {RENEW}")
    assert code == 78 and f"{LIVE}/chain.pem is missing" in text, text

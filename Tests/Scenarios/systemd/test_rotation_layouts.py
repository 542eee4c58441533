"""Whatever its files and its unit, a rotation by hand serves the new pair, or warns, or fails
with nothing changed. And no key gets a new reader."""

import dataclasses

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

ROTATION = handbook.blocks("renewals", "Install a certificate by hand")[0]
PROGRAM = "/usr/local/bin/vault-redirector -S 127.0.0.1:8500"
PAIR = f"-c {LIVE}/chain.pem -k {LIVE}/key.pem"
SITE_PAIR = f"-c {LIVE}/site.crt -k {LIVE}/site.key"
STRANGER = "setpriv --reuid 1000 --regid 1000 --clear-groups"
INSTALL = "vault-redirector-install-certificate"
CERTBOT = """
    install -g front -m 750 -d /run/certbot; chmod 644 *.pem; mv *.pem /run/certbot
    ln -s /run/certbot/*.pem ."""
SITE_NAMES = "mv chain.pem site.crt; mv key.pem site.key"


@dataclasses.dataclass
class Layout:
    # `serves` without a warning, `warns`, or `refuses` with 78.
    result: str
    # Run in the live directory, which has the old pair: a public chain, and a key for `front`.
    files: str = ""
    unit: str = "User=front"
    start: str = f"{PROGRAM} {PAIR}"
    # The directory in /etc with the new chain.pem and key.pem.
    source: str = "new"
    is_running: bool = True
    says: str = ""


DENIED = f"cannot read {LIVE}/key.pem"
LAYOUTS = {
    "ordinary": Layout("serves"),
    "-k is forgotten": Layout(
        "warns", start=f"{PROGRAM} -c {LIVE}/chain.pem", is_running=False,
        says=f"cannot read {LIVE}/chain.pem"),
    "placeholders": Layout(
        "warns", "for f in *.pem; do install -m 644 /dev/null $f; done", is_running=False,
        says=DENIED),
    "one file, and a key in a closed directory": Layout(
        "refuses", "install -g front -m 750 -d private; chmod 644 key.pem; mv key.pem private",
        start=f"{PROGRAM} -c {LIVE}/chain.pem -k {LIVE}/private/key.pem", source="both",
        says=f"cannot read {LIVE}/chain.pem"),
    "one file, and a stale key in the chain": Layout(
        "serves", "cat key.pem >>chain.pem", source="both"),
    "ACL": Layout("serves", "chown root: key.pem; chmod 600 key.pem; setfacl -m u:front:r key.pem"),
    "links": Layout("refuses", CERTBOT, says="SupplementaryGroups=ssl-cert"),
    "links and a default ACL": Layout(
        "serves", f"{CERTBOT}; setfacl -dm u:front:r .", says="no longer reach the service"),
    "capability": Layout(
        "serves", "chown root: key.pem; chmod 600 key.pem",
        unit="User=front\nAmbientCapabilities=CAP_DAC_READ_SEARCH"),
    "ExecStart=+": Layout("serves", "chmod 600 key.pem", start=f"+{PROGRAM} {PAIR}"),
    "ExecStart=!": Layout("serves", "chmod 600 key.pem", start=f"!{PROGRAM} {PAIR}"),
    "quoted program": Layout("serves", start='"{}" {}'.format(*f"{PROGRAM} {PAIR}".split(" ", 1))),
    "primary group root": Layout("serves", "chgrp root key.pem", unit="User=member\nGroup=root"),
    "wrapper with other names": Layout(
        "refuses", SITE_NAMES, start=f"/bin/sh -c 'exec {PROGRAM} {SITE_PAIR}'",
        says="--check-replacement"),
    "wrapper with set-up's names": Layout(
        "warns", start=f"/bin/sh -c 'exec {PROGRAM} {PAIR}'", says="names are assumed"),
    "wrapper with variables": Layout(
        "serves", SITE_NAMES, start=f"/bin/sh -c 'exec {PROGRAM}'",
        unit=f"User=front\nEnvironment=VAULT_REDIRECTOR_CERT_PATH={LIVE}/site.crt"
             f" VAULT_REDIRECTOR_KEY_PATH={LIVE}/site.key"),
    "wrapper with variables and links": Layout(
        "refuses", CERTBOT, start=f"/bin/sh -c 'exec {PROGRAM}'", says=DENIED,
        unit=f"User=front\nEnvironment='OPTIONS={PAIR}' VAULT_REDIRECTOR_KEY_PATH={LIVE}/key.pem"
             f" VAULT_REDIRECTOR_CERT_PATH={LIVE}/chain.pem"),
    "relative paths": Layout(
        "serves", unit=f"User=front\nWorkingDirectory=-{LIVE}",
        start=f"{PROGRAM} -c chain.pem -k key.pem"),
    "relative to the home": Layout(
        "serves", unit="User=front\nWorkingDirectory=~",
        start=f"{PROGRAM} -c chain.pem -k key.pem"),
    "relative to the root": Layout("serves", start=f"{PROGRAM} {PAIR.replace(' /', ' ')}"),
    "a directory with an odd name": Layout(
        "serves", r"""d=$'a "%n\n$X\\'; mkdir "$d"; mv key.pem "$d"; ln -s "$d" current""",
        start=f"{PROGRAM} -c {LIVE}/chain.pem -k {LIVE}/current/key.pem"),
    "a sandbox that hides staged files": Layout(
        "warns", unit=f"User=front\nTemporaryFileSystem={LIVE}\n"
                      f"BindReadOnlyPaths={LIVE}/chain.pem {LIVE}/key.pem",
        says="cannot try the files"),
}


class Host:
    def __init__(self, systemd, etc, authority, pairs):
        self.systemd, self._etc, self._authority, self._pairs = systemd, etc, authority, pairs
        self.type = Terminal(systemd).type

    def save_unit(self, layout):
        (self._etc / "systemd/system" / UNIT).write_text(
            "[Unit]\nStartLimitIntervalSec=0\n"
            f"[Service]\nType=notify\n{layout.unit}\nExecStart={layout.start}\n")

    def arrange(self, layout):
        self.systemd.systemctl("stop")
        self.save_unit(layout)
        self.type(f"""
            systemctl daemon-reload; rm -rf /run/certbot /run/closed
            umount {LIVE} || true; mount -t tmpfs -o mode=755 tmpfs {LIVE}; cd {LIVE}
            install -m 644 /etc/old/chain.pem .; install -g front -m 640 /etc/old/key.pem .
            {layout.files}""")
        if layout.is_running:
            self.systemd.systemctl("start")
            assert self.served() == "old"

    def served(self):
        serial = serial_with_redirect(self.systemd, self._authority)
        return next(name for name, pair in self._pairs.items() if pair.serial == serial)

    def state(self):
        files = self.type(f"find {LIVE} -mindepth 1 ! -type d -printf '%p %i %C@\\n'")
        return files, self.systemd.show("InvocationID")

    def run(self, commands):
        """Returns the exit code and the output."""
        text, _, code = self.type(f"set +e\n{commands}\necho $?").rstrip().rpartition("\n")
        return int(code), text

    def readable_with_key(self, name):
        """The files in which a user without any rights finds the key of this pair."""
        line = self._pairs[name].key.read_text().splitlines()[2]
        return self.type(f"{STRANGER} grep -rlsF -e '{line}' {LIVE} || true").split()

    def assert_refuses(self, commands, says):
        before = self.state()
        code, text = self.run(commands)
        assert code == 78 and says in text, text
        assert self.state() == before


@pytest.fixture(scope="module")
def host(binary, certificates, tmp_path_factory):
    directory = tmp_path_factory.mktemp("layouts")
    authority = Authority(directory / "ca")
    pairs = {"old": authority.issue(), "new": authority.issue()}
    systemd = Systemd(directory, binary, certificates)
    etc = directory / "etc"
    for name, pair in pairs.items():
        (etc / name).mkdir()
        join(etc / name / "chain.pem", pair.certificate, authority.certificate)
        join(etc / name / "key.pem", pair.key)
    (etc / "both").mkdir()
    for name in ("chain.pem", "key.pem"):
        join(etc / "both" / name, etc / "new/chain.pem", etc / "new/key.pem")
    (etc / "passwd").write_text(
        f"root:x:0:0::/root:/bin/sh\nfront:x:900:900::{LIVE}:/bin/false\n"
        "member:x:910:900::/:/bin/false\n")
    (etc / "group").write_text(f"root:x:0:\nssl-cert:x:{KEY_GROUP}:member\nfront:x:900:\n")
    consul = StandInConsul()
    consul.port = 8500
    with systemd, consul:
        consul.set([entry("vault-a", address="192.0.2.1")])
        yield Host(systemd, etc, authority, pairs)


@pytest.mark.parametrize("name", LAYOUTS)
def test_rotation(host, name):
    layout = LAYOUTS[name]
    host.arrange(layout)
    rotation = f"cd /etc/{layout.source}; {ROTATION}"
    if layout.result == "refuses":
        host.assert_refuses(rotation, layout.says)
        assert host.served() == "old"
        code, text = host.run(f"cd /etc/{layout.source}; {INSTALL} --force chain.pem key.pem")
        assert code == 0 and "warning" in text, text
    else:
        code, text = host.run(rotation)
        assert host.readable_with_key("new") == []
        assert layout.says in text and ("warning" in text) == (layout.result == "warns"), text
        if layout.is_running:
            assert code == 0 and host.served() == "new", text
    assert host.readable_with_key("new") == []


@pytest.mark.parametrize("damage", [
    "chgrp ssl-cert *.pem; chmod 640 *.pem",
    "install -m 600 /etc/new/*.pem ."])
def test_files_that_the_service_has_lost_are_refused_until_the_remedy(host, damage):
    host.arrange(LAYOUTS["ordinary"])
    host.type(f"cd {LIVE}; {damage}")
    host.assert_refuses(f"cd /etc/new; {ROTATION}", DENIED)
    host.assert_refuses(
        f"cd /etc/new; LEGO_CERT_PATH=chain.pem LEGO_CERT_KEY_PATH=key.pem {INSTALL}", DENIED)

    host.save_unit(Layout("serves", unit="User=front\nSupplementaryGroups=ssl-cert"))
    host.assert_refuses(f"cd /etc/new; {ROTATION}", "has changed on disk")
    code, text = host.run(f"systemctl daemon-reload; cd /etc/new; {ROTATION}")
    assert code == 0 and "warning" not in text and host.served() == "new", text


def test_the_printed_remedy_makes_a_hook_s_pair_live(host):
    """The running process lacks the group, so a reload cannot read the new files."""
    hook = f"cd /etc/new; LEGO_CERT_PATH=chain.pem LEGO_CERT_KEY_PATH=key.pem {INSTALL}"
    host.arrange(LAYOUTS["links"])
    code, text = host.run(hook)
    assert code == 78, text
    reload, restart = text.split("`")[1::2]
    host.save_unit(Layout("serves", unit="User=front\nSupplementaryGroups=ssl-cert"))
    host.type(f"{reload}; {hook}; {restart}")
    assert host.served() == "new"


@pytest.mark.parametrize("files", [
    "install -m 700 -d /run/closed; mv *.pem /run/closed; ln -s /run/closed/*.pem .",
    "install -m 700 -d v1; mv *.pem v1; ln -s v1/*.pem .",
    "chmod 700 ."])
def test_the_printed_commands_open_a_pair_in_a_closed_directory(host, files):
    host.arrange(Layout("serves", files, is_running=False))
    check = f"setpriv --reuid front --regid front --clear-groups {PROGRAM} {PAIR} --check-config"
    code, text = host.run(check)
    assert code != 0 and "mode 700" in text, text
    host.type("\n".join(text.split("`")[1::2]))
    host.systemd.systemctl("start")
    assert host.served() == "old"


def test_a_script_may_chown_a_first_pair(host):
    host.arrange(Layout("serves", "rm *.pem", is_running=False))
    text = host.type(f"""
        {INSTALL} /etc/new/chain.pem /etc/new/key.pem; chown front {LIVE}/*.pem
        systemctl start {UNIT}""")
    assert "had no pair" in text and "the live one" not in text
    assert host.served() == "new"


def test_the_trial_leaves_the_state_of_a_unit_that_has_changed_on_disk(host):
    directories = "StateDirectory=vault-redirector\nRuntimeDirectory=vault-redirector"
    host.arrange(Layout("serves", unit=f"User=front\n{directories}"))
    look = "stat -c '%N %F %U %i' /var/lib/vault-redirector /run/vault-redirector"
    before = host.type(look)
    host.save_unit(Layout("serves", unit=f"DynamicUser=yes\n{directories}"))
    text = host.type(f"{INSTALL} /etc/new/chain.pem /etc/new/key.pem")
    assert text.count("warning") == 1 and "has changed on disk" in text, text
    assert host.type(look) == before


def test_a_default_acl_gives_a_renewal_s_user_no_copy_of_a_link_s_target(host):
    host.arrange(Layout("serves", unit="User=member", is_running=False, files=f"""
        install -g ssl-cert -m 750 -d /run/closed; install -m 644 /etc/old/key.pem /run/closed
        setfacl -m u:1000:rwx -m d:u:1000:r .; {STRANGER} ln -sf /run/closed/key.pem ."""))
    host.type(f"{INSTALL} /etc/new/chain.pem /etc/new/key.pem")
    host.type(f"cmp {LIVE}/key.pem~ /etc/old/key.pem")
    assert host.readable_with_key("old") == []

"""The packages destroy no file of the operator's, with the real dpkg and rpm in a fresh Debian."""

import os
import re
import subprocess

import pytest

from harness.authority import Authority
from harness.certs import REPOSITORY
from harness.consul import StandInConsul, entry
from harness.polling import wait_until
from harness.systemd import UNIT, FreshSystem, fill_apt_cache, obstacle
from harness.terminal import Terminal

pytestmark = pytest.mark.packaging

PACKAGE, SYSTEM = os.environ.get("REDIRECTOR_PACKAGE"), os.environ.get("REDIRECTOR_SYSTEM")
DIRECTORY, SETTINGS = "/etc/vault-redirector", "/etc/default/vault-redirector"
STATE, UNITS = "/var/lib/vault-redirector", "/etc/systemd/system"
PACKAGED, LOCAL = f"/usr/lib/systemd/system/{UNIT}", f"{UNITS}/{UNIT}"
OLD_UNIT = "[Service]\nExecStart=sleep infinity\n[Install]\nWantedBy=multi-user.target\n"
INSTALL = {"deb": "dpkg --install package.deb", "rpm": "rpm --install --nodeps package.rpm"}
REMOVE = {"deb": "dpkg --remove vault-redirector", "rpm": "rpm --erase vault-redirector"}
PURGE = "dpkg --purge vault-redirector"


@pytest.fixture(scope="module")
def rpm(tmp_path_factory):
    fill_apt_cache(SYSTEM, "--no-install-recommends rpm")
    directory = tmp_path_factory.mktemp("rpm")
    subprocess.run([REPOSITORY / "scripts/packaging/repack", PACKAGE, directory], check=True)
    (package,) = directory.glob("*.rpm")
    return package


@pytest.fixture
def system():
    assert obstacle() is None
    with FreshSystem(SYSTEM) as system:
        system.put(PACKAGE, "/root/package.deb")
        yield system


@pytest.fixture
def shell(system):
    return Terminal(system).type


@pytest.fixture(params=["deb", "rpm"])
def kind(request, rpm, system, shell):
    if request.param == "rpm":
        shell("apt-get install -y --no-install-recommends rpm")
        system.put(rpm, "/root/package.rpm")
    return request.param


@pytest.fixture
def set_up(system, shell, tmp_path):
    """Its result is not checked: the diagnosis fails, because Consul's node does not exist."""
    pair = Authority(tmp_path / "authority").issue()
    system.put(pair.certificate, "/srv/chain.pem")
    system.put(pair.key, "/srv/key.pem")
    with StandInConsul() as consul:
        consul.set([entry("vault-a", address="192.0.2.1")])
        yield lambda options="": shell(
            "vault-redirector-setup --balancer haproxy --drain-delay 0 -S --verify-target=false"
            f" -c /srv/chain.pem -k /srv/key.pem {options} {consul.address}", check=False)


def kept(output: str) -> set[str]:
    (line,) = [line for line in output.splitlines() if "the purge has kept" in line]
    return {word for word in line.split() if word.startswith("/")}


def test_a_purge_without_set_up_keeps_the_operator_s_files(shell):
    files = f"{DIRECTORY}/key.pem {SETTINGS} {SETTINGS}~ {STATE}/key.pem"
    shell(f"mkdir {DIRECTORY} {STATE}; echo own | tee {files}")
    for removal in (PURGE, f"{REMOVE['deb']}; {PURGE}"):
        output = shell(f"{INSTALL['deb']}; {removal}")
        assert shell(f"cat {files}") == 4 * "own\n"
        assert kept(output) == {DIRECTORY, SETTINGS, f"{SETTINGS}~", STATE}


def test_a_purge_of_an_unused_package_leaves_nothing(shell):
    assert "has kept" not in shell(f"{INSTALL['deb']}; {PURGE}")
    assert shell("find /etc /run /var/lib -maxdepth 4 -name '*redirector*'") == ""


def test_a_purge_in_an_image_leaves_the_host_alone(shell, set_up):
    shell(INSTALL["deb"])
    assert "\nchanged: " in set_up()
    files = f"cat {SETTINGS} {UNITS}/*.d/*.conf; ls /run/vault-redirector.lock"
    before = shell(files)
    image = "dpkg --root /root/image --force-script-chrootless --force-depends"
    shell("mkdir -p image/var/lib/dpkg image/etc; cp /etc/passwd /etc/group image/etc")
    shell(f"{image} --unpack package.deb")
    output = shell(f"{image} --purge vault-redirector")
    assert shell(files) == before
    assert "the purge has kept the settings and the state in /root/image" in output


def test_the_news_has_the_steps_before_each_breaking_upgrade(shell):
    shell(INSTALL["deb"])
    news = shell("zcat /usr/share/doc/vault-redirector/NEWS.Debian.gz")
    versions = re.findall(r"(?m)^vault-redirector \((.*)-1~deb\d+\) \w+;", news)
    assert versions == ["4.1.2", "4.1.1", "4.1.0", "4.0.0", "3.2.0", "3.1.0", "3.0.0", "2.0.0"]
    assert "--passthrough-proxy-protocol off" in news and "@MAINTAINER@" not in news


def test_set_up_works_again_with_the_keys_and_records_that_a_purge_keeps(shell, set_up):
    shell(f"echo OPTIONS=own >{SETTINGS}; {INSTALL['deb']}")
    assert "\nchanged: " in set_up("--force")
    shell("vault-redirector-install-certificate /srv/chain.pem /srv/key.pem")
    listing = f"sha256sum {DIRECTORY}/* {SETTINGS}~"
    before = shell(listing)
    assert "superseded.sha256" in before
    wait_until("the state file", lambda: "state.json" in shell(f"ls {STATE}/"))
    shell(f"touch {DIRECTORY}/transaction.{{staged,applying}}")

    assert kept(shell(PURGE)) == {DIRECTORY, f"{SETTINGS}~"}
    assert shell(listing) == before
    assert set(shell("find /etc /var/lib -name '*redirector*'").split()) == {
        DIRECTORY, f"{SETTINGS}~"}

    shell(INSTALL["deb"])
    assert "\nchanged: " in set_up()
    shell("systemctl is-active vault-redirector")


def test_a_purge_keeps_the_files_that_were_edited_after_set_up(shell, set_up):
    edited = [SETTINGS, f"{UNITS}/vault-redirector.socket.d/port.conf",
              f"{UNITS}/vault-redirector-passthrough.socket"]
    backup = f"{LOCAL}.d/sockets.conf~"
    shell(INSTALL["deb"])
    assert "\nchanged: " in set_up("--passthrough-listen :8082")
    shell(f"echo '# own' | tee -a {' '.join(edited)} {backup}")
    listing = f"sha256sum {' '.join(edited)} {backup}"
    before = shell(listing)
    output = shell(PURGE)
    assert shell(listing) == before
    assert shell(f"ls {LOCAL}.d") == "sockets.conf~\n"
    assert kept(output) == {DIRECTORY, backup, *edited}


def test_an_installation_saves_another_program_s_unit(kind, system, shell):
    for text in (OLD_UNIT, f"{OLD_UNIT}# Restored after a removal.\n"):
        shell(f"""
            printf '{text}' >{PACKAGED}; chmod 640 {PACKAGED}
            systemctl daemon-reload; systemctl enable --now {UNIT}""")
        assert "now needs --force" in shell(INSTALL[kind])
        assert shell(f"cat {LOCAL}; stat -c %a {LOCAL}") == text + "640\n"
        system.systemctl("restart")
        assert system.show("FragmentPath", "ActiveState") == [LOCAL, "active"]
        shell(f"{REMOVE[kind]}; rm {LOCAL}")


def test_a_local_unit_stays_unless_it_is_a_link_to_the_overwritten_unit(kind, shell):
    shell(f"printf '{OLD_UNIT}' >{PACKAGED}; printf '{OLD_UNIT}# local' >{LOCAL}")
    assert "--force" not in shell(INSTALL[kind])
    assert shell(f"cat {LOCAL}") == f"{OLD_UNIT}# local"

    shell(f"{REMOVE[kind]}; printf '{OLD_UNIT}' >{PACKAGED}; ln -sf {PACKAGED} {LOCAL}")
    shell(INSTALL[kind])
    assert shell(f"cat {LOCAL}") == OLD_UNIT


def test_the_package_s_own_unit_is_not_saved(kind, shell):
    """The second installation finds the unit as after an interrupted one."""
    shell(f"""
        {INSTALL[kind]}; cp {PACKAGED} unit; {REMOVE[kind]}
        cp unit {PACKAGED}; {INSTALL[kind]}
        test ! -e {LOCAL}""")


def test_set_up_replaces_a_saved_unit_only_with_force(shell, set_up):
    shell(f"printf '{OLD_UNIT}' >{PACKAGED}; {INSTALL['deb']}")
    assert f"written or edited by hand: {LOCAL}" in set_up()
    assert "\nchanged: " in set_up("--force")
    shell(PURGE)
    assert shell(f"cat {LOCAL}~") == OLD_UNIT

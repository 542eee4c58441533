"""The packages in a fresh Debian: installed, configured, upgraded under load, and purged.

scripts/test-in builds the package, makes the system, and runs this. dpkg and systemd are real,
and so are the files that the package installs.
"""

import datetime
import os
import pathlib
import re
import subprocess

import pytest

from harness import handbook
from harness.alarms import run_tick, timer_state
from harness.authority import Authority
from harness.consul import StandInConsul, entry
from harness.load import UnitClients
from harness.polling import wait_until
from harness.systemd import FreshSystem, fill_apt_cache, obstacle
from harness.tls import fetch

PACKAGE, SYSTEM = os.environ.get("REDIRECTOR_PACKAGE"), os.environ.get("REDIRECTOR_SYSTEM")
UNITS = ("vault-redirector.socket", "vault-redirector.service")
HOOK = "/usr/lib/vault-redirector/install-certificate"
CHAIN, KEY = "/etc/vault-redirector/chain.pem", "/etc/vault-redirector/key.pem"
DEFAULT, SYSCONFIG = "/etc/default/vault-redirector", "/etc/sysconfig/vault-redirector"
TICKET_KEYS, STATE = "/run/vault-redirector/ticket-keys", "/var/lib/vault-redirector/state.json"
OPTIONS = ("-v", "-S", "-c", CHAIN, "-k", KEY, "127.0.0.1:8500")
# What certbot, lego 4 and lego 5 tell their hooks.
TOLD_TO_HOOKS = [
    ["RENEWED_LINEAGE=/srv"],
    ["LEGO_CERT_PATH=/srv/fullchain.pem", "LEGO_CERT_KEY_PATH=/srv/privkey.pem"],
    ["LEGO_HOOK_CERT_PATH=/srv/fullchain.pem", "LEGO_HOOK_CERT_KEY_PATH=/srv/privkey.pem"]]

pytestmark = pytest.mark.packaging


@pytest.fixture
def consul():
    """`system` starts it, in the container's network."""
    consul = StandInConsul()
    consul.port = 8500  # The unit asks this one, and nobody else has it in that network.
    return consul


@pytest.fixture
def system(consul):
    assert obstacle() is None
    with FreshSystem(SYSTEM) as system, consul:
        consul.set([entry("vault-a", address="192.0.2.1")])
        yield system


def older(folder: pathlib.Path) -> pathlib.Path:
    """The same package with a version just below its own."""
    subprocess.run(["dpkg-deb", "--raw-extract", PACKAGE, folder / "tree"], check=True)
    control = folder / "tree/DEBIAN/control"
    lines = control.read_text().splitlines()
    lines = [f"{line}~before" if line.startswith("Version: ") else line for line in lines]
    control.write_text("\n".join(lines) + "\n")
    package = folder / "older.deb"
    subprocess.run(
        ["dpkg-deb", "--root-owner-group", "-Znone", "--build", folder / "tree", package],
        check=True, stdout=subprocess.DEVNULL)
    return package


def install(system: FreshSystem, package: str | pathlib.Path):
    system.put(package, "/srv/package.deb")
    system.run("dpkg", "--install", "/srv/package.deb")
    system.run("rm", "/srv/package.deb")


def files(system: FreshSystem) -> set[str]:
    """All files but the records of dpkg and of systemd, and the place for units' own
    directories."""
    others = ["/var/lib/dpkg/*", "/run/systemd/*", "/run/log/journal/*", "/run/private"]
    words = [word for path in others for word in ("-not", "-path", path)]
    return set(system.run("find", "/", "/run", "-xdev", *words).splitlines())


def states(system: FreshSystem) -> list[str]:
    return [system.run("systemctl", verb, unit, check=False).strip()
            for unit in UNITS for verb in ("is-enabled", "is-active")]


def print_sizes(system: FreshSystem):
    """Of the package, of its files, and of the service while no client is connected."""
    installed = system.run("dpkg-query", "-Wf", "${Installed-Size}", "vault-redirector")
    status = system.run("cat", f"/proc/{system.show('MainPID')[0]}/status")
    memory = dict(re.findall(r"(\w+):\s+(\d+) kB", status))
    kibibytes = {
        "package size": os.path.getsize(PACKAGE) // 1024, "installed size": installed,
        "resident memory at rest": memory["VmRSS"], "of that, anonymous": memory["RssAnon"]}
    for name, size in kibibytes.items():
        print(f"{name}: {int(size) / 1024:.1f} MiB")


def test_the_handbook_s_command_installs_it_and_starts_nothing(system, old_package):
    name = os.path.basename(PACKAGE)
    system.put(PACKAGE, f"/srv/{name}")
    # A package that was kept for a rollback. As text, this name sorts last.
    system.put(old_package, "/srv/vault-redirector_1.9.0-1.deb")
    # The container has no network, so apt cannot fetch what the package only recommends.
    system.run("sh", "-c", "echo 'APT::Install-Recommends 0;' >/etc/apt/apt.conf")
    system.run("sh", "-ec", "cd /srv\n" + "".join(handbook.blocks("deploy", "Install the package")))
    version = system.run("vault-redirector", "--version").split()[1]
    assert name.startswith(f"vault-redirector_{version}-")
    assert states(system) == 2 * ["disabled", "inactive"]


def test_the_upgrade_from_the_last_release_and_the_rollback_keep_state_and_tickets(
    system, consul, certificates, old_package,
):
    """Consul fails during both, so the next process has its target only from the state file."""
    old_version = re.search(r"_([\d.]+)-", old_package.name)[1]
    install(system, old_package)
    system.run("sh", "-c", f"echo VAULT_REDIRECTOR_HOLD=30 >>{DEFAULT}")
    start(system, certificates, HOOK)
    assert running_version(system) == old_version
    wait_until("the state file", lambda: has_state(system))

    consul.status(500)
    assert_upgrade_is_unnoticed(system, certificates, lambda: install(system, PACKAGE))

    # After a failover, the rollback must read a file that the new release has written.
    consul.set([entry("vault-b", address="192.0.2.2")])
    consul.answer()
    system.run("systemctl", "start", *UNITS)
    assert running_version(system) != old_version
    wait_until("the new target", lambda: "vault-b" in system.run("cat", STATE))

    consul.status(500)
    system.put(old_package, f"/srv/{old_package.name}")
    system.run("sh", "-c", "echo 'APT::Install-Recommends 0;' >/etc/apt/apt.conf")
    rollback = "cd /srv\n" + "".join(handbook.blocks("operations", "Roll back"))
    assert_upgrade_is_unnoticed(system, certificates, lambda: system.run("sh", "-ec", rollback))
    system.run("systemctl", "start", *UNITS)
    assert running_version(system) == old_version
    assert system.run("tail", "-n", "1", DEFAULT) == "VAULT_REDIRECTOR_HOLD=30\n"
    assert "state_file_ignored" not in system.journal()


def set_up(system: FreshSystem, certificates, *options: str):
    """The nodes that Consul lists do not exist, so they are not probed."""
    system.put(certificates.chain, "/srv/fullchain.pem")
    system.put(certificates.key, "/srv/privkey.pem")
    output = system.run(
        "vault-redirector-setup", "--balancer", "haproxy", "--drain-delay", "0", "-S",
        "--verify-target=false", "-c", "/srv/fullchain.pem", "-k", "/srv/privkey.pem", *options,
        "127.0.0.1:8500", check=False)
    system.run("rm", "/srv/fullchain.pem", "/srv/privkey.pem")
    assert states(system) == 2 * ["enabled", "active"], output
    return output


def test_a_rollback_keeps_what_setup_wrote(system, certificates, old_package):
    install(system, PACKAGE)
    set_up(system, certificates)
    settings = system.run("cat", DEFAULT)
    system.put(old_package, f"/srv/{old_package.name}")
    system.run("sh", "-c", "echo 'APT::Install-Recommends 0;' >/etc/apt/apt.conf")
    system.run("sh", "-ec", "cd /srv\n" + "".join(handbook.blocks("operations", "Roll back")))
    assert system.run("cat", DEFAULT) == settings
    wait_until("a redirect", lambda: fetch(system, certificates.client_context())[0].status == 307)
    # The older set-up knows the newer one's files by their record.
    assert "\nchanged: the new settings" in set_up(system, certificates, "--hold", "5")


def test_a_host_of_the_last_release_is_taken_over_with_its_rotated_certificate(
    system, certificates, tmp_path, old_package,
):
    install(system, old_package)
    set_up(system, certificates)
    record = system.run("cat", "/etc/vault-redirector/setup.sha256").splitlines()
    pair = Authority(tmp_path / "next").issue(start=datetime.timedelta(0))
    system.put(pair.certificate, "/srv/next.pem")
    system.put(pair.key, "/srv/next.key")
    system.run(HOOK, "--force", "/srv/next.pem", "/srv/next.key")
    install(system, PACKAGE)
    process = system.show("MainPID")

    assert "is kept" in set_up(system, certificates)
    assert system.run("cat", CHAIN) == pair.certificate.read_text()
    assert system.show("MainPID") == process
    assert UNITS[0] in system.show("Wants")[0].split()
    paths = system.run("cat", "/etc/vault-redirector/setup.sha256").split()
    assert all(line.split()[-1] in paths for line in record)
    assert set_up(system, certificates).count("unchanged: nothing") == 1


@pytest.mark.parametrize(
    "options", [(), ("--passthrough-listen", ":8082", "--passthrough-proxy-protocol", "off")],
    ids=["redirect", "passthrough"])
def test_set_up_keeps_the_sockets_after_an_upgrade_or_a_rollback(
    system, certificates, options, old_package
):
    """A changed socket would drain the host, and automation may run set-up on all hosts at once."""
    install(system, old_package)
    set_up(system, certificates, *options)
    load = UnitClients(system, certificates.client_context(), keep_alive=0)
    for package in (PACKAGE, old_package):
        install(system, package)
        assert f"_{running_version(system)}-" in str(package)
        process = system.show("MainPID")
        assert "systemctl stop" not in set_up(system, certificates, *options)
        assert system.show("MainPID") == process
        assert "unchanged: nothing" in set_up(system, certificates, *options)
        load.wait()
    load.stop(system, "vault-redirector*.socket")


def overwrite(system: FreshSystem, authority: Authority) -> str:
    """Returns the serial number of the new pair in /srv."""
    pair = authority.issue()
    system.put(pair.certificate, "/srv/chain.pem")
    system.put(pair.key, "/srv/key.pem")
    return pair.serial


def served_serial(system: FreshSystem) -> str:
    return system.run("sh", "-c", """
        openssl s_client -connect 127.0.0.1:8080 </dev/null 2>&1 | openssl x509 -noout -serial
        """).strip().removeprefix("serial=")


def follow_srv(system: FreshSystem, *options: str):
    """The diagnosis fails, because the node that Consul lists does not exist."""
    output = system.run(
        "vault-redirector-setup", "--balancer", "haproxy", "-S", "--verify-target=false",
        "-c", "/srv/chain.pem", "-k", "/srv/key.pem", *options, "127.0.0.1:8500", check=False)
    assert output.endswith("changed: the new settings are in effect\n"), output


def test_an_overwritten_pair_is_served_after_a_boot(system, tmp_path):
    authority = Authority(tmp_path / "authority")
    install(system, PACKAGE)
    overwrite(system, authority)
    follow_srv(system)
    serial = overwrite(system, authority)
    system.reset()
    system.run("systemctl", "start", "multi-user.target")
    assert served_serial(system) == serial


def test_the_last_release_restarts_quickly_with_the_source_s_variables(
    system, tmp_path, old_package
):
    authority = Authority(tmp_path / "authority")
    install(system, PACKAGE)
    overwrite(system, authority)
    follow_srv(system, "--drain-delay", "1h")
    serial = overwrite(system, authority)
    system.systemctl("restart")
    install(system, old_package)
    system.systemctl("restart")  # A drain would take an hour.
    assert served_serial(system) == serial


def test_notify_reload_returns_with_the_new_serial(system, tmp_path):
    """`scripts/test-in debian:13` runs this with systemd 257, which sends its signal first."""
    if int(system.run("systemctl", "--version").split()[1]) < 253:
        pytest.skip("platform lacks systemd 253")
    authority = Authority(tmp_path / "authority")
    install(system, PACKAGE)
    system.run(
        "install", "-D", "-t", f"/etc/systemd/system/{UNITS[1]}.d",
        "/usr/share/doc/vault-redirector/examples/notify-reload.conf")
    overwrite(system, authority)
    follow_srv(system, "--cert-watch", "off")
    for _ in range(10):
        serial = overwrite(system, authority)
        system.systemctl("reload")
        assert served_serial(system) == serial


def test_a_purge_removes_what_setup_wrote(system, certificates):
    system.run("apt-get", "install", "-y", "--no-install-recommends", "curl")
    system.run("sh", "-c", "printf '[Service]\\nExecStart=sleep infinity\\n' "
               ">/etc/systemd/system/vault.service")
    install(system, PACKAGE)
    set_up(system, certificates, "--pause", "127.0.0.1", "--passthrough-listen", ":8082")
    assert "vault-redirector-pause" in system.run("systemctl", "cat", "vault")
    system.run("dpkg", "--purge", "vault-redirector")
    assert system.run("find", "/etc", "-name", "*redirector*") == "/etc/vault-redirector\n"
    assert system.run("systemctl", "list-sockets", "--no-legend", "vault-redirector*") == ""


def test_a_purge_ignores_the_lines_that_a_renewal_s_user_has_added(system, certificates):
    units = "/etc/systemd/system"
    names = ["other.socket", "other.service", "../../../srv/file", "other.service.d/own.conf",
             "../other.service.d/pause-redirectors.conf"]
    install(system, PACKAGE)
    set_up(system, certificates)
    system.run("sh", "-ec", f"""
        chgrp ssl-cert /etc/vault-redirector; chmod g+w /etc/vault-redirector
        cd {units}; mkdir other.service.d ../other.service.d; touch {" ".join(names)}
        printf '[Socket]\\nListenStream=7000\\n' >other.socket
        printf '[Service]\\nExecStart=sleep infinity\\n' >other.service
        systemctl start other.socket""")
    lines = system.run("sha256sum", *(f"{units}/{name}" for name in names), KEY)
    lines += f"{lines.split()[0]}  {units}/../../..{units}/*\n"
    system.run("setpriv", "--reuid", "1000", "--regid", "1000", "--groups", "ssl-cert", "sh", "-ec",
               f"cd /etc/vault-redirector; cp setup.sha256 new; printf '{lines}' >>new;"
               " mv -f new setup.sha256; mkdir transaction.staged")
    system.run("dpkg", "--purge", "vault-redirector")
    system.run("ls", *(f"{units}/{name}" for name in names), KEY)
    assert system.run("systemctl", "is-active", "other.socket") == "active\n"
    assert system.run("find", units, "-name", "*redirector*") == ""


def test_removal_closes_every_port_and_a_new_install_opens_them(system, certificates):
    def listening():
        return sorted(re.findall(r":(\d+) ", system.run(
            "systemctl", "list-sockets", "--no-legend", "vault-redirector*")))

    install(system, PACKAGE)
    set_up(system, certificates, "--port", "443", "--passthrough-listen", ":8082")
    system.run("dpkg", "--remove", "vault-redirector")
    assert listening() == []
    install(system, PACKAGE)
    assert listening() == ["443", "8082"]
    system.port = 443
    wait_until("a redirect", lambda: fetch(system, certificates.client_context())[0].status == 307)

    system.run("systemctl", "stop", UNITS[0])
    assert f"{UNITS[0]} is enabled, but does not listen" in system.run(
        "sh", "-c", "! vault-redirector-diagnose")


def test_consul_s_agent_outlasts_the_drain_and_cannot_prevent_a_start(system, certificates):
    """This agent never reports that it is ready, as when its servers are down."""
    system.run("sh", "-c", "printf '[Service]\\nType=notify\\nTimeoutStartSec=1\\n"
               "ExecStart=sleep infinity\\n' >/etc/systemd/system/consul.service")
    install(system, PACKAGE)
    set_up(system, certificates)
    assert "consul.service" in system.show("After")[0].split()
    system.systemctl("stop")
    system.run("systemctl", "start", "consul", UNITS[1], check=False)
    assert system.run("systemctl", "is-failed", "consul") == "failed\n"
    wait_until("a redirect", lambda: fetch(system, certificates.client_context())[0].status == 307)


def running_version(system: FreshSystem) -> str:
    (process,) = system.show("MainPID")
    return system.run(f"/proc/{process}/exe", "--version").split()[1]


def has_state(system: FreshSystem) -> bool:
    """Whether the state file names the active node."""
    return "vault-a" in system.run("cat", STATE, check=False)


def start(system: FreshSystem, certificates, hook: str):
    """Installs the certificate, and starts the units with their default options."""
    system.put(certificates.chain, "/srv/fullchain.pem")
    system.put(certificates.key, "/srv/privkey.pem")
    system.run("env", "RENEWED_LINEAGE=/srv", hook)
    system.run("systemctl", "enable", "--now", *UNITS)


def assert_upgrade_is_unnoticed(system: FreshSystem, certificates, upgrade):
    """Ends with a stop of the units, which discards the ticket keys."""
    tls = certificates.client_context()
    before, session, _ = fetch(system, tls)
    load = UnitClients(system, tls, keep_alive=0)
    replaced = system.show("MainPID")
    checksum = system.run("sha256sum", TICKET_KEYS)
    upgrade()
    assert system.run("sha256sum", TICKET_KEYS) == checksum
    assert system.show("MainPID") != replaced
    after, _, resumed = fetch(system, tls, session)
    assert (after.status, after["Location"], resumed) == (307, before["Location"], True)
    assert states(system) == 2 * ["enabled", "active"]
    load.wait()
    load.stop(system, UNITS[0])
    print("requests:", sum(client.answers for client in load.clients), "failed: 0")


@pytest.fixture(scope="module")
def repacked(tmp_path_factory) -> pathlib.Path:
    """The directory with the RPM and the tarball."""
    folder = tmp_path_factory.mktemp("repacked")
    subprocess.run([handbook.REPOSITORY / "scripts/packaging/repack", PACKAGE, folder], check=True)
    return folder


@pytest.fixture(scope="module")
def rpm_in_apt_s_cache():
    """The container has no network."""
    fill_apt_cache(SYSTEM, "--no-install-recommends rpm")


def test_the_rpm_is_installed_upgraded_and_erased(
    rpm_in_apt_s_cache, system, repacked, certificates,
):
    """Debian 12 has the systemd of RHEL 9, 252. Its libraries are unknown to rpm."""
    system.run("apt-get", "install", "-y", "--no-install-recommends", "rpm")
    system.run("groupdel", "ssl-cert")
    system.put(*repacked.glob("*.rpm"), "/srv/package.rpm")
    system.run("rpm", "--install", "--nodeps", "/srv/package.rpm")
    assert states(system) == 2 * ["disabled", "inactive"]
    system.run("sh", "-c", f"echo VAULT_REDIRECTOR_HEALTH_LISTEN=127.0.0.1:0 >>{SYSCONFIG}")
    start(system, certificates, HOOK)
    system.wait_for_line("listener=health")
    # This runs the same scriptlets as an upgrade.
    assert_upgrade_is_unnoticed(system, certificates, lambda: system.run(
        "rpm", "--reinstall", "--nodeps", "/srv/package.rpm"))
    # A killed renewal has replaced the key, and not yet the chain.
    system.run("systemctl", "start", *UNITS)
    system.run("sh", "-ec", f"""
        sum() {{ sha256sum <$1 | cut -d ' ' -f 1; }}
        mv {KEY} {KEY}.old~; echo another >{KEY}
        printf '{{"version":1,"files":[{{"path":"%s","old":"%s","new":"%s"}}]}}' \\
          {KEY} $(sum {KEY}.old~) $(sum {KEY}) >/etc/vault-redirector/transaction.applying""")
    assert_upgrade_is_unnoticed(system, certificates, lambda: system.run(
        "rpm", "--reinstall", "--nodeps", "/srv/package.rpm"))
    relay = "vault-redirector-passthrough.socket"
    system.run("cp", f"/usr/share/doc/vault-redirector/examples/{relay}", "/run/systemd/system")
    system.run("systemctl", "start", relay, *UNITS)
    system.run("rpm", "--erase", "vault-redirector")
    assert states(system)[1::2] == 2 * ["inactive"]
    assert system.run("systemctl", "is-active", relay, check=False) == "inactive\n"
    left = system.run("find", "/etc", "/usr", "-name", "*vault-redirector*").split()
    assert set(left) == {"/etc/vault-redirector", f"{SYSCONFIG}.rpmsave"}
    assert has_state(system)


def test_the_handbook_s_commands_install_the_tarball(system, repacked, certificates):
    (tarball,) = repacked.glob("*.tar.gz")
    system.put(tarball, f"/srv/{tarball.name}")
    system.run("groupdel", "ssl-cert")
    system.run("sh", "-ec", "cd /srv\n" + "".join(handbook.blocks("install", "Tarball")))
    assert system.run("readlink", "/run/vault-redirector") == "private/vault-redirector\n"
    start(system, certificates, HOOK.replace("/usr/", "/usr/local/"))
    assert fetch(system, certificates.client_context())[0].status == 307
    assert "active_node" in system.run("vault-redirector-diagnose", check=False)
    assert timer_state(system) == "active"
    run_tick(system)
    system.systemctl("reload")
    wait_until("the state file", lambda: has_state(system))


def test_from_the_first_install_to_the_purge(system, certificates, tmp_path):
    before = files(system)
    install(system, older(tmp_path))
    # Without a certificate, it would be in vain to start it.
    assert states(system) == 2 * ["disabled", "inactive"]

    system.put(certificates.chain, "/srv/fullchain.pem")
    system.put(certificates.key, "/srv/privkey.pem")
    for variables in TOLD_TO_HOOKS:
        system.run("rm", "-f", CHAIN, KEY)
        system.run("env", *variables, HOOK)
        report = system.run("vault-redirector", "--check-config", *OPTIONS)
    system.run("rm", "/srv/fullchain.pem", "/srv/privkey.pem")
    print(report)
    assert not [path for path in before if "libswift" in path]

    system.run("sh", "-c", f"echo 'OPTIONS={' '.join(OPTIONS)}' >>/etc/default/vault-redirector")
    system.run("systemctl", "enable", "--now", *UNITS)
    tls = certificates.client_context()
    location = fetch(system, tls)[0]["Location"]
    # With the options in the unit, it would be the address.
    assert location == "https://vault-a:8200/v1/sys/health"
    print("redirects to", location)
    print_sizes(system)

    load = UnitClients(system, tls, keep_alive=0)
    replaced = system.show("MainPID")
    install(system, PACKAGE)
    assert system.show("MainPID") != replaced
    assert states(system) == 2 * ["enabled", "active"]
    assert fetch(system, tls)[0]["Location"] == location
    load.wait()
    load.stop(system, UNITS[0])
    print(
        "answers during the upgrade:", sum(client.answers for client in load.clients), "refused: 0")

    system.run("systemctl", "start", *UNITS)
    wait_until("the state file", lambda: has_state(system))
    system.run("dpkg", "--purge", "vault-redirector")
    left = files(system) - before
    print("files left after the purge:", *sorted(left) or ["none"])
    assert {path.rstrip("~") for path in left} == {"/etc/vault-redirector", CHAIN, KEY, DEFAULT}

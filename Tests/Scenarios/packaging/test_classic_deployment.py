"""A new site follows the README, and a site with 0.2.0 follows the migration."""

import contextlib
import json
import os
import re
import shutil
import ssl
import subprocess

import pytest

from harness import handbook, real, releases
from harness.alarms import assert_no_alarm, failed_units, refusals
from harness.background import repeating
from harness.classic import (
    DEPLOYMENT,
    ELB_ADDRESS,
    ELB_NAME,
    NLB_LISTENER,
    README_ELB,
    SITE_SYSTEM,
    Clients,
    Elb,
    Issuer,
    running_cluster,
    self_signed,
    wait,
)
from harness.http import Connection
from harness.pebble import Pebble
from harness.sources import LIVE, command_after
from harness.systemd import UNIT, fill_apt_cache, obstacle

pytestmark = [pytest.mark.packaging, pytest.mark.independent]

PACKAGE = os.environ.get("REDIRECTOR_PACKAGE")
UNIT_FILE = f"/etc/systemd/system/{UNIT}"

README_SETUP, _ = handbook.blocks("../README", DEPLOYMENT)
(OWN_UNIT,) = handbook.blocks("own-unit", language="ini")
(OWN_START,) = handbook.blocks("own-unit")
OPTIONS, *CHECKS = handbook.commands("migration", "Before you switch")
(SETUP,) = handbook.commands("migration", "With the setup command")
CHECK_HOST, CHECK_HEALTH_PORT = handbook.commands("migration", "Switch")
REMOVE_NEW, START_OLD = handbook.blocks("migration", "Roll back")
RESTART = "systemctl restart vault-redirector"
ROTATION_BY_HAND = handbook.blocks("renewals", "Install a certificate by hand")[0]

CERTBOT = "REQUESTS_CA_BUNDLE=/root/acme-ca.pem certbot --non-interactive"
LINEAGE = f"/etc/letsencrypt/live/{ELB_NAME}"
HOOK = "/usr/lib/vault-redirector/install-certificate"

# The old unit and its environment file have the names of ours, which is the harder case.
ENVIRONMENT_FILE = "/etc/default/vault-redirector"
OLD_DIRECTORY = "/srv/redirector"
OLD_UNIT = f"""
[Service]
WorkingDirectory={OLD_DIRECTORY}
Environment=PYTHONPATH=/opt/seed
EnvironmentFile={ENVIRONMENT_FILE}
ExecStart=python3 -m vault_redirector.runner $OPTIONS

[Install]
WantedBy=multi-user.target
"""


@pytest.fixture
def layer(tmp_path):
    """Vault, Consul and 0.2.0, which the hosts share. certbot is in apt's cache."""
    fill_apt_cache(SITE_SYSTEM, "--no-install-recommends certbot")
    layer = tmp_path / "layer"
    shutil.copytree(handbook.REPOSITORY / ".tools/seed", layer / "opt/seed")
    (layer / "usr/bin").mkdir(parents=True)
    for name in ("vault", "consul"):
        shutil.copy(real.program(name), layer / "usr/bin" / name)
    yield layer
    shutil.rmtree(layer)


@pytest.fixture
def issuer(tmp_path):
    return Issuer(tmp_path / "certs")


@pytest.fixture
def new_site(layer, issuer, tmp_path):
    assert obstacle() is None
    with running_cluster(tmp_path, issuer.issue("first"), layer, short_names=True) as site:
        yield site


@pytest.fixture
def self_signed_site(layer, tmp_path):
    assert obstacle() is None
    with running_cluster(
        tmp_path, self_signed(tmp_path / "first"), layer, short_names=True,
        has_registration_block=True,
    ) as site:
        yield site


@pytest.fixture
def old_site(layer, issuer, tmp_path):
    """Before the migration. 0.2.0 sends clients to the nodes' names in Consul."""
    assert obstacle() is None
    certificates = issuer.issue("first")
    with running_cluster(tmp_path, certificates, layer, short_names=False) as site:
        for host in site.nodes:
            host.write(UNIT_FILE, OLD_UNIT)
            host.write(ENVIRONMENT_FILE, f"{OPTIONS}\n")
            host.shell(f"""
                install -D -t {OLD_DIRECTORY} chain.pem key.pem
                systemctl enable --now vault-redirector""")
        for host in site.nodes:
            wait_for_old_program(host, certificates)
        yield site


def version(host, certificates):
    with contextlib.suppress(ConnectionError), host.connect(certificates) as connection:
        return json.loads(connection.request("GET", README_ELB["path"]).body)["version"]
    return None


def wait_for_old_program(host, certificates):
    assert wait("0.2.0", lambda: version(host, certificates)) == "0.2.0"


def succeeds(host, command):
    return host.shell(f"{command} >/dev/null 2>&1 && echo yes", check=False).strip() == "yes"


def health_port_responds(host):
    """The check of step 5, from the ELB's host."""
    command = CHECK_HEALTH_PORT.replace("HOST", host.address)
    return subprocess.run(command, shell=True, capture_output=True, check=False).returncode == 0


def install_package(host):
    host.system.put(PACKAGE, f"/root/{os.path.basename(PACKAGE)}")
    host.shell(f"yes | {handbook.blocks('deploy', 'Install the package')[0]}")


def compare_versions(host, active):
    """The migration's first steps, while 0.2.0 still serves."""
    _, *targets = [host.shell(f"{OPTIONS}; {check}") for check in CHECKS]
    assert [f"{active.name}:8200" in target for target in targets] == [True, True], targets
    assert set(re.findall(r"says (\w+)", targets[0])) == {"active", "standby"}, targets[0]
    assert "unreachable" not in targets[0]


def start_with_setup(host):
    print(host.shell(f"{OPTIONS}; {SETUP} --force"))


def cluster_id_of(site):
    return site.call(site.active(), "GET", "sys/health").body["cluster_id"]


def start_with_own_unit(host, cluster_id):
    host.write(UNIT_FILE, OWN_UNIT.replace("--cluster-id=", f"--cluster-id={cluster_id}"))
    host.shell(OWN_START)


def assert_serves(host, certificates):
    leaf = re.match(r"(?s).*?END.*?\n", certificates.chain.read_text())[0]
    with host.connect(certificates) as connection:
        assert connection.socket.getpeercert(binary_form=True) == ssl.PEM_cert_to_DER_cert(leaf)


def rotate(host, commands, renewed):
    """Returns whether the old process has drained, by its log."""
    before = host.invocation()
    host.upload(renewed)
    host.shell(commands)
    assert host.invocation() != before
    assert_serves(host, renewed)
    wait("the old process's last line", lambda: "event=stopped" in host.log_of(before))
    return "restarting without a drain" not in host.log_of(before)


def wait_until_both_serve(elb, clients):
    """What an operator waits for before the next host."""
    elb.wait_until_healthy()
    before = elb.connections()
    wait("calls to both hosts", lambda: clients.failures or all(
        count > before[name] + 5 for name, count in elb.connections().items()))
    assert clients.failures == []


def switch(site, elb, clients):
    """Moves the first host to set-up, and the second to the unit of own-unit.md."""
    starts = start_with_setup, lambda host: start_with_own_unit(host, cluster_id_of(site))
    for host, start in zip(site.nodes, starts, strict=True):
        compare_versions(host, site.active())
        with elb.out_of_rotation(host):
            host.shell("systemctl disable --now vault-redirector")
            start(host)
            wait("the check of step 4", lambda host=host: succeeds(host, CHECK_HOST))
        assert version(host, site.certificates) not in (None, "0.2.0")
        wait_until_both_serve(elb, clients)
    assert all(map(health_port_responds, site.nodes))
    elb.check_by("http")


def test_readme_s_deployment_rotates_by_restart_without_a_drain(new_site, issuer, tmp_path):
    hosts = new_site.nodes
    assert set(hosts[0].listed("vault")) == {"vault-a", "vault-b"}
    cluster_id = cluster_id_of(new_site)
    for host in hosts:
        install_package(host)
        output = host.shell(README_SETUP)
        assert f"Only the cluster {cluster_id} gets clients" in output
        assert "ADVICE  hold: " in output  # This site's storage is Consul.

    clients = Clients(new_site)
    rotations = [("second", RESTART), ("third", ROTATION_BY_HAND), ("fourth", RESTART)]
    with Elb(tmp_path) as elb:
        elb.check_by("http")
        with repeating(clients.call, clients.call, pause=0.1):
            wait_until_both_serve(elb, clients)
            for name, commands in rotations:
                renewed = issuer.issue(name)
                for host in hosts:
                    has_drained = rotate(host, commands, renewed)
                    assert not has_drained, host.system.journal()
                    assert_no_alarm(host.system)
                    wait_until_both_serve(elb, clients)
    print(f"{len(clients.failures)} of {clients.calls} calls failed")
    assert clients.failures == []


def test_the_move_to_an_nlb_fails_no_call(new_site, tmp_path):
    (update,) = handbook.blocks("load-balancers", "Move from a Classic ELB to an NLB")
    hosts = first, second = new_site.nodes
    for host in hosts:
        install_package(host)
        host.shell(README_SETUP)

    def convert(host):
        elb.deregister(host)
        assert "changed: " in host.shell(update)
        elb.register_with_nlb(host)

    def wait_for_calls(host, backend):
        before = elb.connections(backend)[host.name]
        wait("more calls", lambda: elb.connections(backend)[host.name] > before + 10)

    prompt, late = Clients(new_site), Clients(new_site)
    with Elb(tmp_path) as elb:
        elb.check_by("http")
        with repeating(prompt.call, late.call, pause=0.1):
            wait_until_both_serve(elb, prompt)
            convert(first)
            # The DNS name moves, but some clients keep the old address for a while.
            prompt.listener = NLB_LISTENER
            wait_for_calls(first, "nlb")
            wait_for_calls(second, "http")
            late.listener = NLB_LISTENER
            wait_for_calls(first, "nlb")
            convert(second)
            wait_for_calls(second, "nlb")
    prompt.assert_all_stored("prompt clients")
    late.assert_all_stored("late clients")
    for host in hosts:
        assert_no_alarm(host.system)


def renew_vault(host, renewed):
    """With the files that the host already has in /root."""
    tls = renewed.client_context()

    def is_served():
        try:
            with Connection(host.port, host.address, tls, server_hostname=host.name):
                return True
        except ssl.SSLCertVerificationError:
            return False

    host.shell("install -t /etc/vault.d chain.pem key.pem; systemctl kill --signal HUP vault")
    wait("Vault's new certificate", is_served)


@pytest.mark.parametrize("key", ["new", "same"])
def test_a_shared_self_signed_certificate_is_renewed_host_by_host(self_signed_site, key, tmp_path):
    site, first = self_signed_site, self_signed_site.certificates
    active = site.active()
    standby_first = sorted(site.nodes, key=lambda host: host is active)
    for host in site.nodes:
        install_package(host)
        host.shell(README_SETUP)
    renewed = self_signed(tmp_path / "renewed", first.key if key == "same" else None)
    clients = Clients(site)
    clients.trust(renewed.ca)

    with Elb(tmp_path) as elb:
        elb.check_by("http")
        with repeating(clients.call, clients.call, pause=0.1):
            wait_until_both_serve(elb, clients)
            for host in standby_first:
                rotate(host, RESTART, renewed)
                wait_until_both_serve(elb, clients)
                renew_vault(host, renewed)
                wait_until_both_serve(elb, clients)
            for host in site.nodes:
                # A running process would keep its verified connections to the nodes for a minute.
                host.shell(RESTART)
                wait_until_both_serve(elb, clients)
                assert host.shell(f"cat {LIVE}/ca.pem") == (
                    first.ca.read_text() + renewed.ca.read_text())
                # With the same key, the new certificate has signed the old one, which may stay.
                if key == "new":
                    host.shell(command_after("uses it, run", refusals(host.system)))
                    assert host.shell(f"cat {LIVE}/ca.pem") == renewed.ca.read_text()
                assert_no_alarm(host.system)
                wait_until_both_serve(elb, clients)
    print(f"{len(clients.failures)} of {clients.calls} calls failed")
    assert clients.failures == []


def served_serial(host, certificates):
    with host.connect(certificates) as connection:
        return int(connection.socket.getpeercert()["serialNumber"], 16)


def renew_with_certbot(host, options):
    """Returns the new serial number."""
    host.shell(f"{CERTBOT} renew --force-renewal --no-random-sleep-on-renew {options}")
    line = host.shell(f"openssl x509 -noout -serial -in {LINEAGE}/cert.pem")
    return int(line.removeprefix("serial="), 16)


def test_certbot_s_renewals_are_served_without_and_with_the_hook(new_site, tmp_path):
    hosts, certificates = new_site.nodes, new_site.certificates
    setup = README_SETUP.replace("chain.pem", f"{LINEAGE}/fullchain.pem")
    setup = setup.replace("key.pem", f"{LINEAGE}/privkey.pem")

    def renew_on_all_hosts(options):
        before = [served_serial(host, certificates) for host in hosts]
        renewed = [renew_with_certbot(host, options) for host in hosts]
        assert set(renewed).isdisjoint(before)
        wait("the new serials", lambda: renewed == [
            served_serial(host, certificates) for host in hosts])
        wait_until_both_serve(elb, clients)
        for host in hosts:
            assert_no_alarm(host.system)
        assert [served_serial(host, certificates) for host in hosts] == renewed

    with Pebble(tmp_path / "pebble", ELB_ADDRESS) as pebble, Elb(tmp_path) as elb:
        # Only the clients get this root: the hosts already have their ca.pem.
        certificates.ca.write_text(certificates.ca.read_text() + pebble.root)
        for host in hosts:
            install_package(host)
            host.system.put(pebble.server_ca, "/root/acme-ca.pem")
            host.shell(f"""
                apt-get install --yes --no-install-recommends certbot
                {CERTBOT} certonly --server {pebble.url} --standalone --domain {ELB_NAME} \
                  --agree-tos --register-unsafely-without-email""")
            host.shell(setup)
        processes = [host.invocation() for host in hosts]
        clients = Clients(new_site)
        elb.check_by("http")
        with repeating(clients.call, clients.call, pause=0.1):
            wait_until_both_serve(elb, clients)
            renew_on_all_hosts("")
            renew_on_all_hosts(f"--deploy-hook {HOOK}")
    assert [host.invocation() for host in hosts] == processes
    print(f"{len(clients.failures)} of {clients.calls} calls failed")
    assert clients.failures == []


def stored_state(host):
    state = json.loads(host.shell("cat /var/lib/vault-redirector/state.json"))
    files = host.shell("sha256sum /etc/vault-redirector/*.pem /run/vault-redirector/ticket-keys")
    pin = host.shell(f"grep CLUSTER_ID= {ENVIRONMENT_FILE}")
    return state["target"]["url"], state["cluster"]["id"], files, pin


def test_readme_s_deployment_is_upgraded_and_rolled_back(
    new_site, issuer, program_version, tmp_path, old_package
):
    (roll_back,) = handbook.blocks("operations", "Roll back")
    hosts, served = new_site.nodes, new_site.certificates
    for host in hosts:
        host.system.put(old_package, f"/root/{os.path.basename(old_package)}")
        host.shell(roll_back)
        host.shell(README_SETUP)

    def on_each_host(change, is_new):
        expected_version = program_version if is_new else releases.PREVIOUS
        for host in hosts:
            before = stored_state(host)
            change(host)
            assert version(host, served) == expected_version
            assert_serves(host, served)
            assert succeeds(host, "vault-redirector-diagnose")
            assert_no_alarm(host.system)
            assert not failed_units(host.system)
            wait("the saved state", lambda host=host, before=before: stored_state(host) == before)
            wait_until_both_serve(elb, clients)

    def upgrade(host):
        host.system.put(PACKAGE, f"/root/{os.path.basename(PACKAGE)}")
        host.shell(f"apt install -y ./{os.path.basename(PACKAGE)}")

    def update(host):
        host.shell("vault-redirector-setup --update --hold 50")
        assert "VAULT_REDIRECTOR_HOLD=50" in host.shell(f"cat {ENVIRONMENT_FILE}")

    def go_back(host):
        host.shell(roll_back)
        assert "state_file_ignored" not in host.log_of(host.invocation())

    def set_up_without_force(host):
        host.shell(f"{README_SETUP.strip()} --unset hold")
        assert "HOLD" not in host.shell(f"cat {ENVIRONMENT_FILE}")
        assert "state_file_ignored" not in host.log_of(host.invocation())

    def keep_the_root_beside_its_extension(host):
        extended = issuer.extended_root()
        host.write("/root/ca.pem", extended)
        host.shell("systemctl reload vault-redirector")
        assert host.shell(f"cat {LIVE}/ca.pem") == served.ca.read_text() + extended

    clients = Clients(new_site)
    with Elb(tmp_path) as elb:
        elb.check_by("http")
        with repeating(clients.call, clients.call, pause=0.1):
            wait_until_both_serve(elb, clients)
            on_each_host(upgrade, is_new=True)
            on_each_host(lambda host: host.shell(README_SETUP), is_new=True)
            on_each_host(update, is_new=True)
            served = issuer.issue("renewed")
            for host in hosts:
                rotate(host, RESTART, served)
                wait_until_both_serve(elb, clients)
            keep_the_root_beside_its_extension(hosts[0])
            on_each_host(go_back, is_new=False)
            # Otherwise set-up would drop the kept root.
            hosts[0].write("/root/ca.pem", hosts[0].shell(f"cat {LIVE}/ca.pem"))
            on_each_host(set_up_without_force, is_new=False)
            on_each_host(upgrade, is_new=True)
    print(f"{len(clients.failures)} of {clients.calls} calls failed")
    assert (clients.failures, clients.lost_writes()) == ([], set())


def test_the_old_renewal_job_works_after_the_migration(old_site, issuer, tmp_path):
    """It overwrites the files of 0.2.0, whose key only that program's user can read."""
    job = f"install -o daemon -m 600 -t {OLD_DIRECTORY} chain.pem key.pem"
    clients = Clients(old_site)
    renewed = issuer.issue("second")
    with Elb(tmp_path) as elb:
        elb.wait_until_healthy()
        with repeating(clients.call, clients.call, pause=0.1):
            for host in old_site.nodes:
                host.shell(f"{job}; cp ca.pem {OLD_DIRECTORY}; chown daemon {OLD_DIRECTORY}")
                install_package(host)
                with elb.out_of_rotation(host):
                    host.shell("systemctl disable --now vault-redirector")
                    host.shell(f"cd {OLD_DIRECTORY}; {OPTIONS}; {SETUP} --force")
                wait_until_both_serve(elb, clients)
            elb.check_by("http")
            for host in old_site.nodes:
                has_drained = rotate(host, f"{job}; {RESTART}", renewed)
                assert not has_drained, host.system.journal()
                assert_no_alarm(host.system)
                wait_until_both_serve(elb, clients)
    print(f"{len(clients.failures)} of {clients.calls} calls failed")
    assert clients.failures == []


def test_migration_rotations_and_a_sighup_to_vault_fail_no_call(old_site, issuer, tmp_path):
    hosts = with_setup, with_own_unit = old_site.nodes
    active = old_site.active()
    clients = Clients(old_site)

    def rotate_one_at_a_time(renewed):
        rotate(with_setup, RESTART, renewed)
        wait_until_both_serve(elb, clients)
        has_drained = rotate(with_own_unit, ROTATION_BY_HAND, renewed)
        assert has_drained
        wait_until_both_serve(elb, clients)

    with Elb(tmp_path) as elb:
        elb.wait_until_healthy()
        with repeating(clients.call, clients.call, pause=0.1):
            for host in hosts:
                install_package(host)
            switch(old_site, elb, clients)

            rotate_one_at_a_time(issuer.issue("second"))
            assert not any(host.has_warned() for host in hosts)
            assert [host.gauge() for host in hosts] == [0, 0]

            # As logrotate does.
            for host in hosts:
                host.shell("systemctl kill --signal HUP vault")
            wait("Vault to leave Consul", lambda: active.listed("vault") == {})
            wait("the warning", lambda: all(host.has_warned() for host in hosts))
            assert [host.gauge() for host in hosts] == [1, 1]

            rotate_one_at_a_time(issuer.issue("third"))
            assert active.listed("vault") == {}
            wait("the new processes' warning", lambda: all(host.has_warned() for host in hosts))
    print(f"{len(clients.failures)} of {clients.calls} calls failed")
    assert clients.failures == []


def test_migration_s_checks_notice_a_closed_port(old_site):
    active = old_site.active()
    (standby,) = [host for host in old_site.nodes if host is not active]
    _, print_target, ask_old_program = [f"{OPTIONS}; {check}" for check in CHECKS]
    for host in old_site.nodes:
        install_package(host)

    with active.cut_off_from(standby):
        assert re.search(rf"{standby.name}.* unreachable ", active.shell(print_target))

    with standby.cut_off_from(active):
        assert f"{active.name}:8200" in standby.shell(ask_old_program)
        assert not succeeds(standby, print_target)
        # An operator who has skipped that test learns of the port from set-up, and at step 4.
        standby.shell("systemctl disable --now vault-redirector")
        standby.shell(f"{OPTIONS}; code=0; {SETUP.strip()} --force || code=$?; test $code = 75")
        assert not succeeds(standby, CHECK_HOST)
    wait("the check of step 4", lambda: succeeds(standby, CHECK_HOST))

    # Like an adapted unit without --health-listen, 0.2.0 does not open the port of step 5.
    assert health_port_responds(standby)
    assert not health_port_responds(active)


def test_a_rollback_and_a_second_migration_fail_no_call(old_site, issuer, tmp_path):
    hosts = old_site.nodes
    renewed = issuer.issue("second")
    clients = Clients(old_site)

    def roll_back(host):
        host.shell(REMOVE_NEW)
        host.shell(f"""
            cp saved/{UNIT} {UNIT_FILE}
            cp saved/vault-redirector {ENVIRONMENT_FILE}
            cp /etc/vault-redirector/chain.pem /etc/vault-redirector/key.pem {OLD_DIRECTORY}""")
        host.shell(START_OLD.replace("UNIT", UNIT))

    def install_again(host):
        before = host.invocation()
        install_package(host)
        assert host.invocation() != before  # That is why the host is out of rotation.

    with Elb(tmp_path) as elb:
        elb.wait_until_healthy()
        with repeating(clients.call, clients.call, pause=0.1):
            for host in hosts:
                host.shell(f"mkdir saved; cp {UNIT_FILE} {ENVIRONMENT_FILE} saved")
                install_package(host)
            switch(old_site, elb, clients)
            for host, rotation in zip(hosts, (RESTART, ROTATION_BY_HAND), strict=True):
                rotate(host, rotation, renewed)
                wait_until_both_serve(elb, clients)

            elb.check_by("tcp")
            for step in (roll_back, install_again):
                for host in hosts:
                    with elb.out_of_rotation(host):
                        step(host)
                        assert not succeeds(host, "systemctl is-active vault-redirector.socket")
                        wait_for_old_program(host, renewed)
                    assert_serves(host, renewed)
                    wait_until_both_serve(elb, clients)

            switch(old_site, elb, clients)
            for host in hosts:
                assert_serves(host, renewed)
    print(f"{len(clients.failures)} of {clients.calls} calls failed")
    assert clients.failures == []

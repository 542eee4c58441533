"""A new site follows the README, and a site with 0.2.0 follows the migration."""

import contextlib
import json
import os
import re
import shutil
import ssl

import pytest

from harness import handbook, real
from harness.background import repeating
from harness.classic import DEPLOYMENT, README_ELB, Clients, Elb, Issuer, running_cluster, wait
from harness.systemd import UNIT, fill_apt_cache, obstacle

pytestmark = pytest.mark.packaging

PACKAGE = os.environ.get("REDIRECTOR_PACKAGE")
SYSTEM = os.environ.get("REDIRECTOR_SYSTEM")
UNIT_FILE = f"/etc/systemd/system/{UNIT}"

README_SETUP, README_ROTATION = handbook.blocks("../README", DEPLOYMENT)
(OWN_UNIT,) = handbook.blocks("own-unit", language="ini")
OWN_START, OWN_ROTATION = handbook.blocks("own-unit")
OPTIONS, *CHECKS = handbook.commands("migration", "Before you switch")
(SETUP,) = handbook.commands("migration", "With set-up")
(OLD_COMMAND,) = handbook.commands("migration", "Roll back")
GUIDE_ROTATION = handbook.blocks("operations", "Rotate a certificate")[0]

OLD_UNIT = f"""
[Service]
WorkingDirectory=/root
Environment={OPTIONS} PYTHONPATH=/opt/seed
ExecStart={OLD_COMMAND}

[Install]
WantedBy=multi-user.target
"""


@pytest.fixture
def layer(tmp_path):
    """Vault, Consul and 0.2.0, which the hosts share. Python is in apt's cache."""
    fill_apt_cache(SYSTEM, "--no-install-recommends python3")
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
    with running_cluster(tmp_path, issuer.issue("first"), SYSTEM, layer, short_names=True) as site:
        yield site


@pytest.fixture
def old_site(layer, issuer, tmp_path):
    """Before the migration. 0.2.0 sends clients to the nodes' names in Consul."""
    assert obstacle() is None
    certificates = issuer.issue("first")
    with running_cluster(tmp_path, certificates, SYSTEM, layer, short_names=False) as site:
        for host in site.nodes:
            host.write(UNIT_FILE, OLD_UNIT)
            host.shell("systemctl enable --now vault-redirector")
        for host in site.nodes:
            assert wait("0.2.0", lambda host=host: version(host, certificates)) == "0.2.0"
        yield site


def version(host, certificates):
    with contextlib.suppress(ConnectionError), host.connect(certificates) as connection:
        return json.loads(connection.request("GET", README_ELB["path"]).body)["version"]
    return None


def install_package(host):
    host.system.put(PACKAGE, f"/root/{os.path.basename(PACKAGE)}")
    host.shell(f"yes | {handbook.blocks('install', 'Debian package')[0]}")


def compare_versions(host, active):
    """The migration's first steps, while 0.2.0 still serves."""
    _, *targets = [host.shell(f"{OPTIONS}; {check}") for check in CHECKS]
    assert [f"{active.name}:8200" in target for target in targets] == [True, True], targets


def start_with_setup(host):
    # The old unit has the name of the package's.
    print(host.shell(f"{OPTIONS}; {SETUP} --force"))


def start_with_own_unit(host):
    host.write(UNIT_FILE, OWN_UNIT)
    host.shell(OWN_START)


def rotate(host, commands, renewed):
    """Returns whether the old process has drained, by its log."""
    before = host.invocation()
    host.upload(renewed)
    host.shell(commands)
    assert host.invocation() != before
    leaf = re.match(r"(?s).*?END.*?\n", renewed.chain.read_text())[0]
    with host.connect(renewed) as connection:
        assert connection.socket.getpeercert(binary_form=True) == ssl.PEM_cert_to_DER_cert(leaf)
    wait("the old process's last line", lambda: "event=stopped" in host.log_of(before))
    return "restarting without a drain" not in host.log_of(before)


def wait_until_both_serve(elb, clients):
    """What an operator waits for before the next host."""
    elb.wait_until_healthy()
    before = elb.connections()
    wait("calls to both hosts", lambda: clients.failures or all(
        count > before[name] + 5 for name, count in elb.connections().items()))
    assert clients.failures == []


def test_readme_s_commands_deploy_and_rotate_without_a_drain(new_site, issuer, tmp_path):
    hosts = new_site.nodes
    assert set(hosts[0].listed("vault")) == {"vault-a", "vault-b"}
    cluster_id = new_site.call(new_site.active(), "GET", "sys/health").body["cluster_id"]
    for host in hosts:
        install_package(host)
        output = host.shell(README_SETUP)
        assert f"Only the cluster {cluster_id} gets clients" in output
        assert "ADVICE  hold: " in output  # This site's storage is Consul.

    clients = Clients(new_site)
    renewed = issuer.issue("second")
    with Elb(tmp_path) as elb:
        elb.check_by_http()
        with repeating(clients.call, clients.call, pause=0.1):
            wait_until_both_serve(elb, clients)
            for host in hosts:
                has_drained = rotate(host, README_ROTATION, renewed)
                assert not has_drained, host.system.journal()
                wait_until_both_serve(elb, clients)
    print(f"{len(clients.failures)} of {clients.calls} calls failed")
    assert clients.failures == []


def test_migration_rotations_and_a_sighup_to_vault_fail_no_call(old_site, issuer, tmp_path):
    hosts = with_setup, with_own_unit = old_site.nodes
    certificates, active = old_site.certificates, old_site.active()
    clients = Clients(old_site)

    def rotate_one_at_a_time(renewed):
        rotate(with_setup, GUIDE_ROTATION, renewed)
        wait_until_both_serve(elb, clients)
        has_drained = rotate(with_own_unit, OWN_ROTATION, renewed)
        assert has_drained
        wait_until_both_serve(elb, clients)

    with Elb(tmp_path) as elb:
        elb.wait_until_healthy()
        with repeating(clients.call, clients.call, pause=0.1):
            for host, start in zip(hosts, (start_with_setup, start_with_own_unit), strict=True):
                install_package(host)
                compare_versions(host, active)
                with elb.out_of_rotation(host):
                    host.shell("systemctl disable --now vault-redirector")
                    start(host)
                assert version(host, certificates) not in (None, "0.2.0")
                wait_until_both_serve(elb, clients)
            elb.check_by_http()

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

"""The commands of deploy.md, passthrough.md, operations.md and hosts.md work, and fail no call.

`deployed_site` runs those that install the hosts. The tests share that site, and run in order, so
the operations meet hosts with a history. The last ones leave Consul, and the ELB's port.
"""

import os
import subprocess

import pytest

from harness import handbook
from harness.authority import CLIENT, Authority
from harness.classic import (
    ADDRESSES,
    ELB_ADDRESS,
    ELB_NAME,
    ELB_SECTION,
    README_ELB,
    RELAY_LISTENER,
    RELAY_PORT,
    SEED_NAME,
    wait,
)
from harness.deployment import (
    CHANGED,
    CLIENT_PORT,
    SOURCES,
    add_a_host,
    add_the_pause,
    assert_consul_responds,
    deployed_site,
    drain,
    follow_certbot,
    from_prose,
    is_listening,
    open_the_passthrough_port,
    reload_failures,
    step_down,
    trusted_roots,
)
from harness.guide import Shell
from harness.polling import wait_until
from harness.sources import LIVE, command_after
from harness.tarball import ENVIRONMENT

pytestmark = [pytest.mark.packaging, pytest.mark.timeout(900)]

CLIENT_ADDRESS = "192.0.2.30"
MONITOR = "Monitor with Prometheus"
CONSUL_HTTPS = "Move Consul to HTTPS"
CONSUL_URL = "https://127.0.0.1:8501"


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    with deployed_site(tmp_path_factory.mktemp("site"), other_addresses=(CLIENT_ADDRESS,)) as site:
        yield site


@pytest.fixture(scope="module")
def client_shell(site):
    """On a client's host, which has both roots."""
    system = site.other_systems[CLIENT_ADDRESS]
    system.put(site.cluster.certificates.ca, "/root/ca.pem")
    system.put(site.root.certificate, "/root/chain-root.pem")
    shell = Shell(system, VAULT_TOKEN=site.cluster.root_token)
    for name, address in {ELB_NAME: ELB_ADDRESS, **ADDRESSES}.items():
        shell.run(f"echo {address} {name} >>/etc/hosts")
    return shell


@pytest.fixture(scope="module")
def passthrough_port(site):
    with site.writing():
        open_the_passthrough_port(site)


def test_health_check_passes(site, client_shell):
    (check_health,) = site.deploy[ELB_SECTION]
    for host in site.hosts:
        check_health.run(client_shell, {"HOST": host.address})


def test_write_through_the_elb(site, client_shell):
    ask_for_redirect, write_and_read = site.deploy["Test through the ELB"]
    with_only_ca = ask_for_redirect.edited({"chain-root.pem": "ca.pem"})
    with site.writing():
        assert client_shell.attempt(with_only_ca).status == 60  # curl: an untrusted certificate.
        ask_for_redirect.run(client_shell)
        write_and_read.run(client_shell)


def test_monitor_with_prometheus(site, client_shell):
    update, scrape = site.deploy[MONITOR]
    with site.writing():
        for host, shell in site.one_at_a_time():
            assert client_shell.attempt(scrape.edited({"HOST": host.address})).status != 0
            update.run(shell, shown=CHANGED)
            scrape.run(client_shell, {"HOST": host.address})

    (rules_path,) = from_prose(r"`(/usr/share/\S+\.yml)`", handbook.sections("deploy")[MONITOR])
    rules = site.hosts[0].shell(f"cat {rules_path}")
    assert "SET THIS" in rules
    (site.directory / os.path.basename(rules_path)).write_text(rules)
    (configuration,) = handbook.blocks("deploy", MONITOR, "yaml")
    (site.directory / "prometheus.yml").write_text(configuration)
    checked = subprocess.run(
        ["promtool", "check", "config", site.directory / "prometheus.yml"],
        capture_output=True, text=True, check=False)
    assert checked.returncode == 0, checked.stdout + checked.stderr
    assert f"SUCCESS: {rules.count('- alert:') + rules.count('- record:')} rules" in checked.stdout


def test_add_the_pause(site):
    with site.writing():
        add_the_pause(site)


@pytest.mark.usefixtures("passthrough_port")
def test_write_through_the_passthrough_port(site, client_shell):
    _, write_and_read = site.deploy["Test through the ELB"]
    address = f"VAULT_ADDR=https://{ELB_NAME}"
    with site.writing(is_relayed_too=True):
        write_and_read.run(client_shell, {address: f"{address}:{RELAY_LISTENER}"})


def retire(site, host):
    disable, uninstall, delete = site.hosts_page["Retire a host"]
    shell = site.shells[host]
    token = host.shell(f"cat {LIVE}/consul-token").strip()
    shell.run("cd")
    site.hosts_page["Add a host"][1].run(shell)  # A forgotten backup.
    disable.run(shell, shown="Removed …")
    for port in (CLIENT_PORT, int(RELAY_PORT), int(README_ELB["check_port"])):
        assert not is_listening(host, port), port
    uninstall.run(shell, {"apt purge": "yes | apt purge"}, "Purging configuration files …")
    assert token in host.shell(f"cat {LIVE}/consul-token")
    delete.run(shell)
    assert host.shell(f"grep -rlF {token} /etc /root", check=False) == ""
    assert host.shell("find /etc -name '*redirector*'") == ""


@pytest.mark.usefixtures("passthrough_port")
def test_retire_a_host_and_add_it_again_with_certbot(site):
    working, host = site.hosts
    with site.writing(is_relayed_too=True):
        follow_certbot(site)
        drain(site, host)
        with site.elb.out_of_rotation(host):
            retire(site, host)
            host.shell("rm -r /etc/letsencrypt")
            add_a_host(site, working, host, has_certbot=True)
        site.wait_until_both_serve()
        site.assert_no_alarm()


@pytest.mark.usefixtures("passthrough_port")
def test_close_the_passthrough_port(site):
    with site.writing():
        (update,) = site.passthrough["Close the port"]
        for host, shell in site.one_at_a_time():
            assert is_listening(host, int(RELAY_PORT))
            update.run(shell, shown=CHANGED)
            assert not is_listening(host, int(RELAY_PORT))


def test_the_tests_above_ran_every_block_of_the_deployment(site):
    # The only block `yaml` went to promtool.
    assert [(block.section, block.language) for block in site.deploy.untested()] == [
        (MONITOR, "yaml")]


def probe_connections(host):
    """The local and remote address of each connection from the host's redirector to a node."""
    lines = subprocess.check_output(
        ["nsenter", "--target", str(host.system.pid), "--net",
         "ss", "-Htnp", "state", "established", f"dport = :{host.port}"], text=True).splitlines()
    # The kernel truncates a process's name.
    return {tuple(line.split()[2:4]) for line in lines if '"vault-redirect' in line}


def test_a_deleted_ca_file_survives_a_step_down_and_is_restored(site):
    """The step-down comes after every connection to a node has been replaced."""
    with site.writing():
        for host in site.hosts:
            host.shell(f"rm {LIVE}/ca.pem")
        wait("the alert's condition", lambda: all(map(reload_failures, site.hosts)))
        old = set().union(*map(probe_connections, site.hosts))
        assert old

        def are_replaced():
            present = set().union(*map(probe_connections, site.hosts))
            return len(present) >= len(old) and present.isdisjoint(old)

        wait_until("new connections to the nodes", are_replaced, seconds=240, interval=1)
        assert all(map(reload_failures, site.hosts))
        step_down(site)
        site.wait_until_both_serve()
        for host, shell in site.one_at_a_time():
            report = shell.attempt("vault-redirector-diagnose").printed
            remedy = command_after(f"FAIL  installed_file: {LIVE}/ca.pem is missing", report)
            assert CHANGED in shell.run(remedy)
            assert trusted_roots(host) == trusted_roots(host, SOURCES)
        site.assert_no_alarm()


def test_change_and_remove_a_setting(site):
    with site.writing():
        (change,) = site.operations["Change a setting"]
        (remove,) = site.operations["Remove a setting"]
        before = {host: host.shell(f"cat {ENVIRONMENT}") for host in site.hosts}
        for host, shell in site.one_at_a_time():
            change.run(shell, shown=CHANGED)
            assert "VAULT_REDIRECTOR_HOLD=50" in host.shell(f"cat {ENVIRONMENT}")
        for host, shell in site.one_at_a_time():
            remove.run(shell)
            assert host.shell(f"cat {ENVIRONMENT}") == before[host]


def test_check_revocation_lists(site):
    """The clients have no certificate, so theirs is optional."""
    (trust,), (install,) = site.tls["Client certificates"], site.tls["Revocation lists"]
    host, _ = site.hosts
    authority, shell = Authority(site.directory / "client-ca", "Clients' Root"), site.shells[host]
    host.system.put(authority.certificate, f"{SOURCES}/client-ca.pem")
    host.system.put(authority.revocation_list(), "/root/crl.pem")
    with site.writing():
        trust.run(shell, {"--update": "--update --client-verify optional"}, CHANGED)
        site.wait_until_both_serve()
        shell.run("cd")
        install.run(shell, shown=CHANGED)
    assert "tls_crl_next_update" in host.shell("curl -sS http://127.0.0.1:9090/metrics")


def issue_client_certificate_for_consul(site, host):
    """New files that only their owner, another user, can read."""
    pair = site.consul_authority.issue("client", extensions=CLIENT)
    host.system.put(pair.certificate, "/root/client.pem")
    host.system.put(pair.key, "/root/client-key.pem")
    host.shell("""
        install -d -o daemon -g daemon /etc/consul.d
        chown daemon: client.pem client-key.pem
        chmod 600 client.pem client-key.pem
        mv client.pem client-key.pem /etc/consul.d""")


def test_move_consul_to_https(site):
    """The second host goes straight from HTTP to a client certificate."""
    with site.writing():
        with_ca, with_client_certificate = site.operations[CONSUL_HTTPS]
        first, _ = site.hosts
        for host in site.hosts:
            host.system.put(site.consul_authority.certificate, f"{SOURCES}/consul-ca.pem")
        with_ca.run(site.shells[first])
        assert CONSUL_URL in first.shell(f"cat {ENVIRONMENT}")
        assert_consul_responds(site.shells[first])
        site.wait_until_both_serve()

        for host, shell in site.one_at_a_time():
            issue_client_certificate_for_consul(site, host)
            host.require_client_certificate_for_consul()
            with_client_certificate.run(shell)
            assert CONSUL_URL in host.shell(f"cat {ENVIRONMENT}")
            assert_consul_responds(shell)
        site.assert_no_alarm()


def test_renew_the_client_certificate_for_consul(site):
    with site.writing():
        _, with_client_certificate = site.operations[CONSUL_HTTPS]
        setfacl, _ = with_client_certificate.typed.split("&&")
        _, host = site.hosts
        shell = site.shells[host]
        issue_client_certificate_for_consul(site, host)
        wait("the alert's condition", lambda: reload_failures(host))
        shell.run(setfacl)
        wait("the alert's end", lambda: not reload_failures(host))
        shell.run("chmod 600 /etc/consul.d/client-key.pem")
        assert "mode 0640 and the ACL" in shell.attempt("vault-redirector-diagnose").printed
        shell.run("chmod 640 /etc/consul.d/client-key.pem")
        wait("the alert's end", lambda: not reload_failures(host))
        shell.run("systemctl restart vault-redirector")
        site.wait_until_both_serve()
        assert_consul_responds(shell)
        site.assert_no_alarm()


def test_leave_consul_for_a_seed(site):
    with site.writing():
        (update,) = site.cluster_changes["Move to OpenBao"]
        for host, shell in site.one_at_a_time():
            for address in ADDRESSES.values():
                host.shell(f"echo {address} {SEED_NAME} >>/etc/hosts")
            update.run(shell, shown=CHANGED)
            assert CONSUL_URL not in host.shell(f"cat {ENVIRONMENT}")
        site.assert_no_alarm()


def test_change_the_client_port(site):
    host, _ = site.hosts
    (update,) = site.install["Change the client port"]
    leaf = site.served(host)
    update.run(site.shells[host], shown=CHANGED)
    assert site.served(host, 443) == leaf
    # That is why calls fail until the ELB's listener matches.
    site.elb.wait_until_healthy()
    assert not is_listening(host, CLIENT_PORT)

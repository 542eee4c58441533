"""The procedures of emergencies.md work, and each one's check fails until the danger is gone.

The tests share one site, and run in order. test_guide_certificates.py replaces a leaked key while
clients write.
"""

import datetime

import pytest

from harness import handbook
from harness.alarms import problems
from harness.authority import NAMELESS, P256, RSA, join
from harness.classic import ADDRESSES, ELB_NAME, SEED_NAME, Issuer, wait
from harness.deployment import (
    CHANGED,
    CLIENT_PORT,
    NEXT,
    RELOAD,
    SOURCES,
    assert_consul_responds,
    deployed_site,
    from_prose,
    install_package,
    prepare_pair,
    renew_vault,
    rotate,
    trusted_roots,
)
from harness.guide import Page
from harness.http import Connection
from harness.sources import LIVE
from harness.tarball import ENVIRONMENT
from harness.tls import client_context

pytestmark = [pytest.mark.packaging, pytest.mark.timeout(900)]

LOST, COMPROMISED = "All redirector hosts are lost", "The nodes' CA is compromised"
NAMES = f"{NAMELESS}subjectAltName=DNS:{ELB_NAME},DNS:secrets.example.com\n"
FOUND = "AccessorID: …\nDescription: …vault-redirector"
UPDATE = "vault-redirector-setup --update"
# The service can read these, so the setup command makes no copy.
CA_IN_PLACE, CA_DIRECTORY = "/etc/vault.d/ca.pem", "/etc/vault-cas"
(FORGET_STATE,) = Page("runbook")["Forget the saved state"]


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    """Each host keeps a backup from before the first emergency, as /root/first.tar."""
    with deployed_site(tmp_path_factory.mktemp("site")) as site:
        for shell in site.shells.values():
            site.hosts_page["Add a host"][1].run(shell)
            shell.run("mv /root/host.tar /root/first.tar")
        yield site


def passes(check, shell):
    return shell.attempt(check.typed).status == 0


def put_pair(site, host, prefix, kind=P256, is_whole=True, **options):
    """Writes PREFIXchain.pem and PREFIXkey.pem."""
    pair = site.intermediate.issue(ELB_NAME, kind, NAMES, **options)
    issuers = [site.intermediate.certificate] if is_whole else []
    host.system.put(join(site.directory / "chain.pem", pair.certificate, *issuers),
                    f"{prefix}chain.pem")
    host.system.put(pair.key, f"{prefix}key.pem")
    return pair


def rotate_host(site, host):
    site.certificates["Rotate the certificate"][0].run(site.shells[host])


def lose_and_reinstall(site, host):
    host.shell(f"yes | apt purge vault-redirector; rm -rf {LIVE} {SOURCES} {ENVIRONMENT}*")
    install_package(site, host)


def test_hosts_are_restored_from_the_archive_and_from_etc(site):
    _, pack, unpack = site.hosts_page["Add a host"]
    _, check, recreate = site.emergencies[LOST]
    with_archive, with_etc = site.hosts
    outdated = site.served(with_archive)
    pack.run(site.shells[with_archive])
    with_etc.shell(f"tar -cPf /root/etc.tar {ENVIRONMENT} {LIVE}")
    current = prepare_pair(site)
    rotate(site, current)

    for host in site.hosts:
        lose_and_reinstall(site, host)
        assert not passes(check, site.shells[host])
    unpack.run(site.shells[with_archive], shown=CHANGED)
    with_etc.shell("tar -xPf /root/etc.tar")
    recreate.run(site.shells[with_etc], shown=CHANGED)
    with_etc.shell(f"cp {LIVE}/consul-token {SOURCES}")

    for host, shell in site.shells.items():
        assert site.served(host) == outdated and not passes(check, shell)
        rotate_host(site, host)
        wait("the current certificate", lambda shell=shell: passes(check, shell))
        check.run(shell)
        assert site.served(host) == current
    with site.writing():
        site.assert_no_alarm()


def test_an_expired_certificate_is_replaced_and_a_faulty_successor_is_noticed(site):
    (check,) = site.emergencies["The certificate has expired"]
    host = site.hosts[0]
    shell = site.shells[host]
    host.system.put(site.root.certificate, "/root/chain-root.pem")
    put_pair(site, host, f"{NEXT}/",
             start=datetime.timedelta(days=-90), end=datetime.timedelta(hours=-1))
    shell.run(f"cd && vault-redirector-install-certificate --force {NEXT}/{{chain,key}}.pem"
              " && systemctl restart vault-redirector")
    assert shell.attempt(check.typed).status == 60  # curl: an untrusted certificate.

    faulty = put_pair(site, host, f"{NEXT}/", is_whole=False)
    rotate_host(site, host)
    wait("the faulty certificate", lambda: faulty.serial in host.shell(
        "curl -sS http://127.0.0.1:9090/metrics"))
    assert shell.attempt(check.typed).status == 60

    put_pair(site, host, f"{NEXT}/")
    rotate_host(site, host)
    wait("a good certificate", lambda: passes(check, shell))
    check.run(shell)


def test_a_leak_ends_only_with_a_new_key_for_each_of_two_certificates(site):
    record, delete_stop_and_start, check = site.emergencies["The key has leaked"]
    second_page = Page("second-certificate")
    host, second = site.hosts[0], f"{SOURCES}/second-"
    shell = site.shells[host]
    shell.run(f"{UPDATE} --drain-delay 0")
    leaked = put_pair(site, host, second, RSA)
    second_page["Add a second certificate"][0].run(shell, shown=CHANGED)
    record.run(shell)

    put_pair(site, host, f"{NEXT}/")
    rotate_host(site, host)
    delete_stop_and_start.run(shell)
    assert not passes(check, shell)

    put_pair(site, host, second, key=leaked.key)
    shell.run(RELOAD)
    delete_stop_and_start.run(shell)
    assert not passes(check, shell)

    put_pair(site, host, second, RSA)
    shell.run(RELOAD)
    delete_stop_and_start.run(shell)
    check.run(shell)

    update, delete = second_page["Retire the second certificate"]
    update.run(shell, {"--update": "--update --unset drain-delay"}, CHANGED)
    delete.run(shell)


def test_a_leaked_token_is_deleted_first_and_no_call_fails(site):
    find, delete, check = site.emergencies["Consul's token has leaked"]
    (install,) = site.certificates["Rotate Consul's token"]
    desk = site.shells[site.hosts[0]]
    new = site.create_token(is_first=False)
    desk.run(f"cp {LIVE}/consul-token leaked-token")
    processes = [host.invocation() for host in site.hosts]
    with site.writing():
        (accessor,) = from_prose(r"AccessorID: +(\S+)", find.run(desk, shown=FOUND))
        assert not passes(check, desk)
        delete.run(desk, {"ACCESSOR_ID": accessor}, "Token … deleted successfully")
        for host, shell in site.shells.items():
            wait("the token's end", lambda shell=shell: shell.attempt(
                "vault-redirector-diagnose").status != 0)
            host.write("/root/consul-token", f"{new}\n")
        site.wait_until_both_serve()
        for shell in site.shells.values():
            shell.run("cd")
            install.run(shell, shown=CHANGED)
            assert_consul_responds(shell)
        check.run(desk)
        site.assert_no_alarm()
    assert [host.invocation() for host in site.hosts] == processes


def status_at(host, root):
    tls = client_context(root)
    with Connection(CLIENT_PORT, host.address, tls, server_hostname=ELB_NAME) as connection:
        return connection.request("GET", "/v1/sys/health").status


def forget_state_and_check(site, shell):
    _, _, check, _ = site.emergencies[COMPROMISED]
    FORGET_STATE.run(shell)
    wait("untrusted nodes", lambda: passes(check, shell))
    check.run(shell)


@pytest.fixture(scope="module")
def renewed(site):
    """The nodes' certificate from the new CA."""
    return Issuer(site.directory / "new-ca").issue("nodes")


def test_a_compromised_ca_is_dropped_at_once(site, renewed):
    """The second host reads the CA in place, and serves a certificate from that CA."""
    list_files, overwrite, check, _ = site.emergencies[COMPROMISED]
    old = site.cluster.certificates
    old_root, new_root = old.ca.read_text(), renewed.ca.read_text()
    usual, unusual = site.hosts
    for host, shell in site.shells.items():
        shell.run(f"cd && {UPDATE} --hold 1 --drain-delay 0")
        host.write("/root/new-ca.pem", new_root)
    site.shells[unusual].run(f"""
        install -m 644 {SOURCES}/ca.pem {CA_IN_PLACE} && {UPDATE} --vault-cacert {CA_IN_PLACE} &&
        vault-redirector-install-certificate --force /etc/vault.d/{{chain,key}}.pem""")

    shell = site.shells[usual]
    list_files.run(shell)
    shell.run(f"cp new-ca.pem {SOURCES}/ca.pem")
    forced = f"{UPDATE} --force --vault-cacert {SOURCES}/ca.pem"
    assert shell.attempt(RELOAD).status != 0 and shell.attempt(forced).status == 69
    assert old_root in trusted_roots(usual) and not passes(check, shell)
    overwrite.run(shell)
    forget_state_and_check(site, shell)
    assert status_at(usual, site.root.certificate) == 503

    shell = site.shells[unusual]
    assert shell.run(list_files.typed) == f"VAULT_REDIRECTOR_VAULT_CACERT={CA_IN_PLACE}\n"
    overwrite.run(shell)
    FORGET_STATE.run(shell)
    assert not passes(check, shell)
    wait("a redirect", lambda: status_at(unusual, old.ca) == 307)
    assert not passes(check, shell)
    shell.run(f"cp new-ca.pem {CA_IN_PLACE}")
    forget_state_and_check(site, shell)
    assert status_at(unusual, old.ca) == 503

    for host in site.hosts:
        renew_vault(host, renewed)
    wait("redirects", lambda: status_at(usual, site.root.certificate) == 307)
    unusual.system.put(renewed.chain, f"{NEXT}/chain.pem")
    unusual.system.put(renewed.key, f"{NEXT}/key.pem")
    rotate_host(site, unusual)
    wait("the new CA's certificate", lambda: shell.attempt(
        f"curl -fsS --cacert new-ca.pem --connect-to {ELB_NAME}:443:127.0.0.1:{CLIENT_PORT}"
        f" -L https://{ELB_NAME}/v1/sys/health").status == 0)


def test_a_client_s_file_passes_only_without_the_old_root(site):
    """Both roots have one name. `openssl verify` would try only the file's first."""
    *_, check = site.emergencies[COMPROMISED]
    host = site.hosts[0]
    shell = site.shells[host]
    assert shell.attempt(check.edited({"FILE": "new-ca.pem"})).status != 0  # No old-ca.pem yet.
    host.system.put(site.cluster.certificates.ca, "/root/old-ca.pem")
    shell.run("cat new-ca.pem old-ca.pem >both.pem")
    for file in ("both.pem", "missing.pem"):
        assert shell.attempt(check.edited({"FILE": file})).status != 0
    check.run(shell, {"FILE": "new-ca.pem"})


def test_a_backup_with_the_old_token_and_ca_needs_both_new_ones_at_once(site):
    *_, unpack = site.hosts_page["Add a host"]
    update_both, check, _ = site.emergencies[LOST]
    host = site.hosts[0]
    shell = site.shells[host]
    shell.run(f"cd && mkdir current && cp {SOURCES}/{{ca.pem,consul-token}} current")
    lose_and_reinstall(site, host)
    shell.run("mv first.tar host.tar")
    assert not passes(unpack, shell)

    shell.run(f"cp current/* {SOURCES}")
    for alone in (f"--vault-cacert {SOURCES}/ca.pem",
                  f"CONSUL_HTTP_TOKEN_FILE={SOURCES}/consul-token"):
        assert shell.attempt(f"{UPDATE} {alone}").status != 0
    update_both.run(shell, shown=CHANGED)
    assert not passes(check, shell)
    rotate_host(site, host)
    wait("the current certificate", lambda: passes(check, shell))


def test_the_check_of_the_ca_works_with_a_directory_and_without_consul(site, renewed):
    list_files, _, check, _ = site.emergencies[COMPROMISED]
    host = site.hosts[1]
    shell = site.shells[host]
    host.system.put(site.root.certificate, "/root/unrelated.pem")
    for address in ADDRESSES.values():
        host.shell(f"echo {address} {SEED_NAME} >>/etc/hosts")
    nodes = ",".join(f"https://{name}:8200" for name in ADDRESSES)

    for discovery in (f"--unset CONSUL_HOST_PORT,target,vault-cacert VAULT_CAPATH={CA_DIRECTORY}"
                      f" --vault-seed https://{SEED_NAME}:8200",
                      f"--unset vault-seed --vault-addr {nodes}"):
        shell.run(f"install -D -m 644 new-ca.pem {CA_DIRECTORY}/nodes.pem && {UPDATE} {discovery}")
        assert shell.run(list_files.typed) == f"VAULT_CAPATH={CA_DIRECTORY}\n"
        assert status_at(host, renewed.ca) == 307 and not passes(check, shell)
        shell.run(f"rm {CA_DIRECTORY}/nodes.pem && install -m 644 unrelated.pem {CA_DIRECTORY}")
        forget_state_and_check(site, shell)
        assert status_at(host, renewed.ca) == 503


def test_a_dead_host_raises_a_warning_until_it_is_forced_to_leave_consul(site):
    """The command is in hosts.md. The first host has Consul's only server."""
    (force_leave,) = from_prose(
        r"`(consul force-leave [^`]+)`",
        handbook.sections("hosts")["Replace a dead host, or reuse an address"])
    survivor, dead = site.hosts
    dead.shell("systemctl kill --signal KILL consul vault")

    def is_named():
        return any(dead.node_name in problem for problem in problems(survivor.system))

    shell = site.shells[survivor]
    wait("Consul's verdict", lambda: dead.node_name in shell.attempt(
        "consul members -status failed").printed)
    wait("the warning", is_named)
    shell.run(force_leave.replace("NODE", dead.node_name))
    wait("the warning's end", lambda: not is_named())


def test_the_tests_above_ran_every_block_of_the_page(site):
    assert site.emergencies.untested() == []

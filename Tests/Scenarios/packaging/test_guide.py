"""An operator follows deploy.md and certificates.md, while clients write through the ELB."""

import contextlib
import json
import os
import re
import shlex
import shutil
import ssl
import subprocess

import pytest

from harness import handbook
from harness.alarms import assert_no_alarm
from harness.authority import NAMELESS, Authority, join
from harness.background import repeating
from harness.classic import (
    ADDRESSES,
    CONSUL_MASTER_TOKEN,
    ELB_ADDRESS,
    ELB_NAME,
    ELB_SECTION,
    README_ELB,
    RELAY_LISTENER,
    Clients,
    Elb,
    Issuer,
    running_cluster,
    server_layer,
    wait,
)
from harness.guide import Page, Shell
from harness.http import Connection
from harness.metrics import Metrics
from harness.sources import LIVE
from harness.systemd import FreshSystem, fill_apt_cache, obstacle
from harness.tarball import ENVIRONMENT
from harness.tls import client_context

pytestmark = [pytest.mark.packaging, pytest.mark.timeout(900)]

PACKAGE = os.environ.get("REDIRECTOR_PACKAGE")
SYSTEM = os.environ.get("REDIRECTOR_SYSTEM")

CLIENT_ADDRESS = "192.0.2.30"
SOURCES, NEXT = "/root/redirector", "/root/next"
RELOAD = "systemctl reload vault-redirector"
INSTALL = "vault-redirector-install-certificate"
CHANGED = "changed: the new settings are in effect"
THIRD_NAME = {f"DNS:{ELB_NAME}": f"DNS:{ELB_NAME},DNS:third.example.com"}
MONITOR = "Monitor with Prometheus"


def from_prose(pattern, text):
    found = re.search(pattern, text.replace("\n", " "))
    assert found, f"{pattern} is not in\n{text}"
    return found.groups()


def differences():
    return {row["If"]: row["Then"] for row in handbook.table("deploy", "Run the setup command")}


def acl_instructions():
    """The policy, the token's path, and the prefix of the set-up command."""
    (create,) = handbook.blocks("prepare", "Create Consul's token")
    return from_prose(r"-rules '([^']+)'", create) + from_prose(
        r"`(/root/[^`]+)`.*?`(CONSUL_[^`]+)`", differences()["Consul has ACLs"])


def leaf_of(chain):
    return ssl.PEM_cert_to_DER_cert(re.match(r"(?s).*?END.*?\n", chain)[0])


class Site:
    """Two hosts, a client's host and the ELB. The redirectors' CA is not the nodes' CA."""

    def __init__(self, cluster, client_system, elb, directory):
        self.deploy, self.certificates = Page("deploy"), Page("certificates")
        self.passthrough = Page("passthrough")
        self.cluster, self.hosts = cluster, cluster.nodes
        self.elb, self.directory = elb, directory
        # An admin's own token for Consul must not become the service's.
        self.shells = {
            host: Shell(host.system, CONSUL_HTTP_TOKEN=CONSUL_MASTER_TOKEN) for host in self.hosts}
        self.client_system = client_system
        self.client_shell = Shell(client_system, VAULT_TOKEN=cluster.root_token)
        self.root = Authority(directory / "chain-root", "Public Root")
        self.intermediate = Authority(directory / "chain-ca", "Public Intermediate", self.root)
        self.clients, self.relayed_clients = Clients(cluster), Clients(cluster)
        self.clients.trust(self.root.certificate)

    def consul(self, method, path, body=None):
        """Calls the server's API with the master token."""
        data = f"-d {shlex.quote(json.dumps(body))}" if body else ""
        return json.loads(self.hosts[0].shell(
            f"curl -sSf -X {method} -H 'X-Consul-Token: {CONSUL_MASTER_TOKEN}' {data}"
            f" http://127.0.0.1:8500/v1/{path}"))

    def create_token(self):
        return self.consul("PUT", "acl/token", {"Policies": [{"Name": "redirector"}]})

    def served(self, host):
        tls = client_context(self.root.certificate)
        port = int(README_ELB["port"])
        with Connection(port, host.address, tls, server_hostname=ELB_NAME) as connection:
            return connection.socket.getpeercert(binary_form=True)

    def wait_until_both_serve(self):
        self.elb.wait_until_both_serve(self.clients)

    def one_at_a_time(self):
        """Yields each host and its shell."""
        for host in self.hosts:
            yield host, self.shells[host]
            self.wait_until_both_serve()

    def assert_no_alarm(self):
        for host in self.hosts:
            assert_no_alarm(host.system)
            assert reload_failures(host) == 0


@pytest.fixture
def layer(tmp_path):
    fill_apt_cache(SYSTEM, "--no-install-recommends python3 curl")
    with server_layer(tmp_path / "layer") as layer:
        yield layer


@pytest.fixture
def site(layer, tmp_path):
    assert obstacle() is None
    with (
        FreshSystem(SYSTEM, layer) as client_system,
        running_cluster(
            tmp_path, Issuer(tmp_path / "old-ca").issue("nodes"), SYSTEM, layer, short_names=True,
            has_registration_block=True, has_acls=True, other_hosts={CLIENT_ADDRESS: client_system},
        ) as cluster,
        Elb(tmp_path) as elb,
    ):
        site = Site(cluster, client_system, elb, tmp_path)
        names = {ELB_NAME: ELB_ADDRESS, **ADDRESSES}
        for name, address in names.items():
            site.client_shell.run(f"echo {address} {name} >>/etc/hosts")
        site.client_shell.run("apt-get install --yes --no-install-recommends curl")
        yield site


def reload_failures(host):
    """What makes `VaultRedirectorReloadFails` fire."""
    metrics = Metrics(host.shell("curl -sS http://127.0.0.1:9090/metrics"))
    return metrics("tls_reload_consecutive_failures")


def assert_reload_fails(site, host):
    assert site.shells[host].attempt(RELOAD).status != 0
    wait("the alert's condition", lambda: reload_failures(host))


def source_findings(host):
    """The statuses of the diagnosis's checks of the sources, other than `ok`."""
    report = json.loads(host.shell("vault-redirector-diagnose --json 2>/dev/null", check=False))
    return [each["status"] for each in report["checks"]
            if each["check"] == "certificate_source" and each["status"] != "ok"]


def install_package(site, host):
    (install,) = site.deploy["Install the package"]
    assert host.shell("curl -sS http://127.0.0.1:8500/v1/health/service/vault").strip() == "[]"
    host.system.put(PACKAGE, f"/root/{os.path.basename(PACKAGE)}")
    install.run(
        site.shells[host], {"apt install": "yes | apt install"}, "Setting up vault-redirector …")
    assert host.system.show("ActiveState") == ["inactive"]


def deploy(site, host):
    """Returns the token for Consul."""
    (move_files,) = site.deploy["Put the files in place"]
    (setup,) = site.deploy["Run the setup command"]
    policy, token_path, prefix = acl_instructions()
    site.consul("PUT", "acl/policy", {"Name": "redirector", "Rules": policy})
    token = site.create_token()
    names = f"DNS:{ELB_NAME},DNS:secrets.example.com"
    pair = site.intermediate.issue(ELB_NAME, extensions=f"{NAMELESS}subjectAltName={names}\n")
    chain = join(site.directory / "chain.pem", pair.certificate, site.intermediate.certificate)

    shell = site.shells[host]
    install_package(site, host)
    host.system.put(chain, "/root/chain.pem")
    host.system.put(pair.key, "/root/key.pem")
    move_files.run(shell)
    host.write(token_path, f"{token['SecretID']}\n")
    printed = setup.run(shell, {"vault-redirector-setup": f"{prefix} vault-redirector-setup"})
    assert f"redirected to https://{site.cluster.active().name}:8200" in printed
    return token


def add_a_host(site, working, new):
    find_sources, pack, unpack = site.deploy["Add a host"]
    find_sources.run(site.shells[working], shown=f"REDIRECTOR_CERT_SOURCE={SOURCES}/chain.pem")
    pack.run(site.shells[working])
    assert working.shell("stat -c %a host.tar").strip() == "600"
    archive = site.directory / "host.tar"
    shutil.move(f"/proc/{working.system.pid}/root/root/host.tar", archive)
    new.system.put(archive, "/root/host.tar")
    install_package(site, new)
    unpack.run(site.shells[new], shown=CHANGED)
    stored = f"cat {ENVIRONMENT}; stat -c '%n %U:%G %a' {LIVE}/* {SOURCES}/*"
    assert new.shell(stored) == working.shell(stored)


def configure_the_elb(site):
    (check_health,) = site.deploy[ELB_SECTION]
    for host in site.hosts:
        check_health.run(site.client_shell, {"HOST": host.address})
    site.elb.check_by("http")


def write_through_the_elb(site):
    ask_for_redirect, write_and_read = site.deploy["Test through the ELB"]
    site.client_system.put(site.cluster.certificates.ca, "/root/ca.pem")
    site.client_system.put(site.root.certificate, "/root/chain-root.pem")
    with_only_ca = ask_for_redirect.edited({"chain-root.pem": "ca.pem"})
    assert site.client_shell.attempt(with_only_ca).status == 60  # curl: an untrusted certificate.
    ask_for_redirect.run(site.client_shell)
    write_and_read.run(site.client_shell)


def add_the_passthrough_port(site):
    (update,) = site.passthrough["Open the port"]
    _, write_and_read = site.deploy["Test through the ELB"]
    for _, shell in site.one_at_a_time():
        printed = update.run(shell, shown=CHANGED)
        for report in (printed, shell.run("vault-redirector-diagnose")):
            assert re.search(r"(?m)^ADVICE .*--passthrough-proxy-protocol", report), report
            assert not re.search(r"(?m)^WARN ", report), report
    address = f"VAULT_ADDR=https://{ELB_NAME}"
    write_and_read.run(site.client_shell, {address: f"{address}:{RELAY_LISTENER}"})


def add_the_pause(site):
    (row,) = [then for case, then in differences().items() if "planned stop" in case]
    (command,) = from_prose(r"`(vault-redirector-setup [^`]+)`", row)
    for _, shell in site.one_at_a_time():
        assert CHANGED in shell.run(command.replace("NAME", ",".join(ADDRESSES)))


def monitor(site):
    update, scrape = site.deploy[MONITOR]
    for host, shell in site.one_at_a_time():
        assert site.client_shell.attempt(scrape.edited({"HOST": host.address})).status != 0
        update.run(shell, shown=CHANGED)
        scrape.run(site.client_shell, {"HOST": host.address})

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


def prepare_pair(site, edits=None):
    """Makes a pair on the first host, copies it to the other, and returns its leaf."""
    make_request, join_chain = site.certificates["Prepare a new key and request"]
    first, other = site.hosts
    # What openssl prints while it makes a key depends on the key's type.
    site.shells[first].run(make_request.edited(edits or {}))
    make_request.has_run = True
    leaf = subprocess.run(
        ["openssl", "x509", "-req", "-days", "365", "-copy_extensions", "copy",
         "-CA", site.intermediate.certificate, "-CAkey", site.intermediate.pair.key],
        input=first.shell(f"cat {NEXT}/request.csr"), capture_output=True, text=True, check=True,
    ).stdout
    # Vault's PKI ends a block without a newline.
    first.write(f"{NEXT}/leaf.pem", leaf.strip())
    first.write(f"{NEXT}/intermediates.pem", site.intermediate.certificate.read_text().strip())
    join_chain.run(site.shells[first])
    other.shell(f"install -d -m 700 {NEXT}")
    for path in (f"{NEXT}/chain.pem", f"{NEXT}/key.pem"):
        other.write(path, first.shell(f"cat {path}"))
    return leaf_of(leaf)


def is_confirmed(site, shell):
    (confirm,) = site.certificates["Confirm the rotation"]
    served, new = confirm.run(shell).splitlines()
    return served == new


def rotate(site, leaf):
    """On all hosts at once, as the page allows for a reload."""
    (overwrite_and_reload,) = site.certificates["Rotate the certificate"]
    processes = [host.invocation() for host in site.hosts]
    for shell in site.shells.values():
        assert not is_confirmed(site, shell)
        overwrite_and_reload.run(shell)
    for host, shell in site.shells.items():
        wait("the new serial number", lambda shell=shell: is_confirmed(site, shell))
        assert site.served(host) == leaf
    assert [host.invocation() for host in site.hosts] == processes


def rotate_go_back_and_forward(site, adds_name):
    go_back, go_forward = site.certificates["Go back"]
    previous = site.served(site.hosts[0])
    renewed = prepare_pair(site, THIRD_NAME if adds_name else None)
    rotate(site, renewed)

    for host, shell in site.one_at_a_time():
        if adds_name:
            status, printed = shell.attempt(go_back.typed)
            assert status != 0 and "--force" in printed, printed
            assert site.served(host) == renewed
        go_back.run(shell, {INSTALL: f"{INSTALL} --force"} if adds_name else None)
        assert site.served(host) == previous and not is_confirmed(site, shell)
        assert source_findings(host) == ["warn"]

    for host, shell in site.one_at_a_time():
        shell.run(RELOAD)
        assert site.served(host) == previous
        go_forward.run(shell, shown="installed …")
        assert site.served(host) == renewed
    site.assert_no_alarm()


def correct_a_wrong_key(site):
    (diagnose,) = site.certificates["If the reload fails"]
    host = site.hosts[0]
    shell, before = site.shells[host], site.served(host)
    host.system.put(site.intermediate.issue().key, f"{SOURCES}/key.pem")
    assert_reload_fails(site, host)
    diagnose.run(shell)
    shell.run("systemctl restart vault-redirector")
    assert site.served(host) == before
    site.wait_until_both_serve()

    shell.run(f"cp {NEXT}/key.pem {SOURCES} && {RELOAD}")
    site.assert_no_alarm()


def renew_vault(host, renewed):
    def is_served():
        tls = renewed.client_context()
        with (contextlib.suppress(ssl.SSLCertVerificationError),
              Connection(host.port, host.address, tls, server_hostname=host.name)):
            return True
        return False

    host.system.put(renewed.chain, "/etc/vault.d/chain.pem")
    host.system.put(renewed.key, "/etc/vault.d/key.pem")
    host.shell("systemctl kill --signal HUP vault")
    wait("Vault's new certificate", is_served)


def trusted_roots(host, directory=LIVE):
    bundle = host.shell(f"cat {directory}/ca.pem")
    return set(re.findall(r"(?s)-----BEGIN.*?-----END CERTIFICATE-----\n", bundle))


def drop_the_old_root_too_early(site, host, needed_by):
    """Set-up refuses, and the backup restores both roots."""
    _, check, drop_old_root = site.certificates["Change the nodes' CA"]
    shell, both_roots = site.shells[host], trusted_roots(host)
    status, printed = shell.attempt(drop_old_root.typed)
    assert status != 0 and re.search(f"{needed_by.node_name}.*untrusted", printed), printed
    assert trusted_roots(host) == both_roots

    (backup,) = from_prose(r"-> '([^']+)'", printed)
    shell.run(f"cp {backup} {SOURCES}/ca.pem && {RELOAD}")
    assert trusted_roots(host, SOURCES) == trusted_roots(host) == both_roots
    check.run(shell)
    site.assert_no_alarm()


def change_the_nodes_ca(site):
    trust_both, check, drop_old_root = site.certificates["Change the nodes' CA"]
    renewed = Issuer(site.directory / "new-ca").issue("nodes")
    old_root, new_root = site.cluster.certificates.ca.read_text(), renewed.ca.read_text()
    active = site.cluster.active()
    (standby,) = [host for host in site.hosts if host is not active]
    site.clients.trust(renewed.ca)
    site.relayed_clients.trust(renewed.ca)
    site.cluster.certificates.ca.write_text(old_root + new_root)
    site.cluster.reload_authorities()

    for host, shell in site.shells.items():
        shell.run("cd")
        host.write("/root/new-ca.pem", new_root)
        assert trust_both.run(shell) == trust_both.shown
        assert trusted_roots(host) == {old_root, new_root}

    renew_vault(standby, renewed)
    for shell in site.shells.values():
        check.run(shell)
    drop_the_old_root_too_early(site, standby, needed_by=active)

    renew_vault(active, renewed)
    for shell in site.shells.values():
        check.run(shell)

    # As if the operator had forgotten the standby.
    renew_vault(standby, site.cluster.certificates)
    drop_the_old_root_too_early(site, active, needed_by=standby)
    renew_vault(standby, renewed)

    for host, shell in site.one_at_a_time():
        drop_old_root.run(shell)
        assert trusted_roots(host) == {new_root}
    site.assert_no_alarm()


def rotate_the_token(site, old):
    (overwrite_and_update,) = site.certificates["Rotate Consul's token"]
    new = site.create_token()
    processes = [host.invocation() for host in site.hosts]
    for host, shell in site.one_at_a_time():
        host.write(f"{NEXT}/consul-token", f"{new['SecretID']}\n")
        printed = overwrite_and_update.run(shell, shown=CHANGED)
        assert "your shell's CONSUL_HTTP_TOKEN was not used" in printed
        assert CONSUL_MASTER_TOKEN not in printed + host.shell(f"cat {ENVIRONMENT}")
        assert host.shell(f"cat {LIVE}/consul-token").strip() == new["SecretID"]

    assert site.consul("DELETE", f"acl/token/{old['AccessorID']}") is True
    for host, shell in site.one_at_a_time():
        # An agent caches tokens, and the probes would hide a token that Consul rejects.
        request = (f"curl -sS -H 'X-Consul-Token: {old['SecretID']}'"
                   " http://127.0.0.1:8500/v1/health/service/vault")
        wait("the old token's end", lambda h=host, r=request: "ACL not found" in h.shell(r))
        assert re.search(r"(?m)^OK +consul", shell.run("vault-redirector-diagnose"))
    site.assert_no_alarm()
    assert [host.invocation() for host in site.hosts] == processes


def remove_ec_parameters(site):
    """From a key such as `openssl ecparam -genkey` writes."""
    _, remove = site.certificates["Renew automatically"]
    ecparam = "openssl ecparam -genkey -name prime256v1 -out key.pem && openssl req -new"
    leaf = prepare_pair(site, {
        "openssl req -new": ecparam,
        "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -keyout": "-key"})
    rotate(site, leaf)
    for host, shell in site.one_at_a_time():
        assert "EC PARAMETERS" in host.shell(f"cat {LIVE}/key.pem")
        remove.run(shell)
        shell.run(RELOAD)
        assert "EC PARAMETERS" not in host.shell(f"cat {LIVE}/key.pem")
        assert site.served(host) == leaf
    site.assert_no_alarm()


def follow_certbot(site):
    """The files are where certbot would have them."""
    update, _ = site.certificates["Renew automatically"]
    chain, key = re.findall(r"/etc/letsencrypt/\S+", update.typed)
    for host, shell in site.one_at_a_time():
        shell.run(f"install -D {NEXT}/chain.pem {chain} && install -m 600 {NEXT}/key.pem {key}")
        update.run(shell, shown=f"The service follows {chain} and {key}…\n{CHANGED}")
        assert f"REDIRECTOR_CERT_SOURCE={chain}" in host.shell(f"cat {ENVIRONMENT}")


def test_every_command_of_the_guide_works_and_fails_no_call(site):
    first, second = site.hosts
    token = deploy(site, first)
    add_a_host(site, first, second)
    configure_the_elb(site)
    redirected, relayed = site.clients, site.relayed_clients
    with repeating(redirected.call, redirected.call, pause=0.1):
        write_through_the_elb(site)
        monitor(site)
        add_the_pause(site)
        # Once there is a passthrough port, each restart drains for 20 s.
        rotate_go_back_and_forward(site, adds_name=False)
        remove_ec_parameters(site)
        rotate_go_back_and_forward(site, adds_name=True)
        correct_a_wrong_key(site)
        add_the_passthrough_port(site)
        with repeating(relayed.call_passthrough, pause=0.1):
            rotate(site, prepare_pair(site, THIRD_NAME))
            change_the_nodes_ca(site)
            rotate_the_token(site, token)
            follow_certbot(site)
    redirected.assert_all_stored("redirected")
    relayed.assert_all_stored("relayed")
    # `monitor` has given the only block `yaml` to promtool.
    assert [(block.section, block.language) for block in site.deploy.untested()] == [
        (MONITOR, "yaml")]
    assert site.certificates.untested() == []

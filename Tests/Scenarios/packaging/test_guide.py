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

from harness import handbook, real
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
    Clients,
    Elb,
    Issuer,
    running_cluster,
    wait,
)
from harness.guide import Page, Shell
from harness.http import Connection
from harness.metrics import Metrics
from harness.sources import LIVE
from harness.systemd import FreshSystem, fill_apt_cache, obstacle
from harness.tls import client_context

pytestmark = [pytest.mark.packaging, pytest.mark.timeout(900)]

PACKAGE = os.environ.get("REDIRECTOR_PACKAGE")
SYSTEM = os.environ.get("REDIRECTOR_SYSTEM")

CLIENT_ADDRESS = "192.0.2.30"
SOURCES, NEXT, CA_CHANGE = "/root/redirector", "/root/next", "/root/new-ca"
RELOAD = "systemctl reload vault-redirector"
INSTALL = "vault-redirector-install-certificate"
CHANGED = "changed: the new settings are in effect"
MONITOR = "Monitor with Prometheus"


def from_prose(pattern, text):
    found = re.search(pattern, text.replace("\n", " "))
    assert found, f"{pattern} is not in\n{text}"
    return found.groups()


def acl_instructions():
    """The policy, the token's path, and the prefix of the set-up command."""
    rows = {row["If"]: row["Then"] for row in handbook.table("deploy", "Run set-up")}
    return from_prose(
        r"policy `([^`]+)`.*?`(/root/[^`]+)`.*?`(CONSUL_[^`]+)`", rows["Consul has ACLs"])


def leaf_of(chain):
    return ssl.PEM_cert_to_DER_cert(re.match(r"(?s).*?END.*?\n", chain)[0])


class Site:
    """Two hosts, a client's host and the ELB. The redirectors' CA is not the nodes' CA."""

    def __init__(self, cluster, client_system, elb, directory):
        self.deploy, self.certificates = Page("deploy"), Page("certificates")
        self.cluster, self.hosts = cluster, cluster.nodes
        self.elb, self.directory = elb, directory
        self.shells = {host: Shell(host.system) for host in self.hosts}
        self.client_system = client_system
        self.client_shell = Shell(client_system, VAULT_TOKEN=cluster.root_token)
        self.root = Authority(directory / "chain-root", "Public Root")
        self.intermediate = Authority(directory / "chain-ca", "Public Intermediate", self.root)
        self.clients = Clients(cluster)
        self.clients.trust(self.root.certificate)
        # What the operator has changed in the page's set-up command.
        self.setup_edits = {}

    def set_up(self, host):
        (setup,) = self.deploy["Run set-up"]
        return setup.run(self.shells[host], self.setup_edits)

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
        """What an operator waits for before the next host."""
        self.elb.wait_until_healthy()
        before = self.elb.connections()
        wait("calls to both hosts", lambda: self.clients.failures or all(
            count > before[name] + 2 for name, count in self.elb.connections().items()))
        assert self.clients.failures == []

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
    """Vault and Consul, which the hosts share."""
    fill_apt_cache(SYSTEM, "--no-install-recommends python3 curl")
    layer = tmp_path / "layer"
    (layer / "usr/bin").mkdir(parents=True)
    for name in ("vault", "consul"):
        shutil.copy(real.program(name), layer / "usr/bin" / name)
    yield layer
    shutil.rmtree(layer)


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


def deploy(site):
    """Returns the token for Consul."""
    (install,) = site.deploy["Install the package"]
    (move_files,) = site.deploy["Put the files in place"]
    (check_health,) = site.deploy[ELB_SECTION]
    policy, token_path, prefix = acl_instructions()
    site.consul("PUT", "acl/policy", {"Name": "redirector", "Rules": policy})
    token = site.create_token()
    site.setup_edits["vault-redirector-setup"] = f"{prefix} vault-redirector-setup"
    pair = site.intermediate.issue(
        ELB_NAME, extensions=f"{NAMELESS}subjectAltName=DNS:{ELB_NAME}\n")
    chain = join(site.directory / "chain.pem", pair.certificate, site.intermediate.certificate)
    active = site.cluster.active()

    for host, shell in site.shells.items():
        assert host.shell("curl -sS http://127.0.0.1:8500/v1/health/service/vault").strip() == "[]"
        host.system.put(PACKAGE, f"/root/{os.path.basename(PACKAGE)}")
        install.run(shell, {"apt install": "yes | apt install"}, "Setting up vault-redirector …")
        assert host.system.show("ActiveState") == ["inactive"]
        host.system.put(chain, "/root/chain.pem")
        host.system.put(pair.key, "/root/key.pem")
        move_files.run(shell)
        host.write(token_path, f"{token['SecretID']}\n")
        assert f"redirected to https://{active.name}:8200" in site.set_up(host)
        check_health.run(site.client_shell, {"HOST": host.address})
    site.elb.check_by("http")
    return token


def write_through_the_elb(site):
    ask_for_redirect, write_and_read = site.deploy["Test through the ELB"]
    site.client_system.put(site.cluster.certificates.ca, "/root/ca.pem")
    site.client_system.put(site.root.certificate, "/root/chain-root.pem")
    with_only_ca = ask_for_redirect.edited({"chain-root.pem": "ca.pem"})
    assert site.client_shell.attempt(with_only_ca).status == 60  # curl: an untrusted certificate.
    ask_for_redirect.run(site.client_shell)
    write_and_read.run(site.client_shell)


def monitor(site):
    flags, scrape = site.deploy[MONITOR]
    site.setup_edits["--vault-cacert ca.pem"] = f"--vault-cacert ca.pem {flags.typed.strip()}"
    for host, _ in site.one_at_a_time():
        assert site.client_shell.attempt(scrape.edited({"HOST": host.address})).status != 0
        site.set_up(host)
        scrape.run(site.client_shell, {"HOST": host.address})
    flags.has_run = True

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
    make_request.run(site.shells[first], edits)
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


def rotate(site, leaf):
    (overwrite_and_restart,) = site.certificates["Rotate the certificate"]
    (confirm,) = site.certificates["Confirm the rotation"]
    for host, shell in site.one_at_a_time():
        assert site.served(host) != leaf
        overwrite_and_restart.run(shell)
        confirm.run(shell)
        assert site.served(host) == leaf


def rotate_go_back_and_forward(site, adds_name):
    (confirm,) = site.certificates["Confirm the rotation"]
    go_back, go_forward = site.certificates["Go back"]
    name = f"DNS:{ELB_NAME}"
    previous = site.served(site.hosts[0])
    renewed = prepare_pair(site, {name: f"{name},DNS:secrets.example.com"} if adds_name else None)
    rotate(site, renewed)

    for host, shell in site.one_at_a_time():
        if adds_name:
            status, printed = shell.attempt(go_back.typed)
            assert status != 0 and "--force" in printed, printed
            assert site.served(host) == renewed
        go_back.run(shell, {INSTALL: f"{INSTALL} --force"} if adds_name else None)
        assert site.served(host) == previous
        assert shell.attempt(confirm.typed).printed == ""
        assert source_findings(host) == ["warn"]

    for host, shell in site.one_at_a_time():
        shell.run(RELOAD)
        assert site.served(host) == previous
        go_forward.run(shell)
        assert site.served(host) == renewed
    site.assert_no_alarm()


def correct_a_wrong_key(site):
    diagnose, reload = site.certificates["If the reload fails"]
    host = site.hosts[0]
    shell, before = site.shells[host], site.served(host)
    host.system.put(site.intermediate.issue().key, f"{SOURCES}/key.pem")
    assert_reload_fails(site, host)
    diagnose.run(shell)
    shell.run("systemctl restart vault-redirector")
    assert site.served(host) == before
    site.wait_until_both_serve()

    shell.run(f"cp {NEXT}/key.pem {SOURCES}")
    reload.run(shell)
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
    """Set-up refuses, and step 1 restores both roots."""
    trust_both, check, drop_old_root = site.certificates["Change the nodes' CA"]
    (setup,) = site.deploy["Run set-up"]
    shell, both_roots = site.shells[host], trusted_roots(host)
    drop_old_root.run(shell)
    status, printed = shell.attempt(setup.edited(site.setup_edits))
    assert status != 0 and re.search(f"{needed_by.node_name}.*untrusted", printed), printed
    assert trusted_roots(host) == both_roots
    assert shell.attempt(check.typed).printed != ""

    shell.run(f"cd {CA_CHANGE}")
    trust_both.run(shell)
    assert trusted_roots(host, SOURCES) == trusted_roots(host) == both_roots
    site.assert_no_alarm()


def change_the_nodes_ca(site):
    trust_both, check, drop_old_root = site.certificates["Change the nodes' CA"]
    renewed = Issuer(site.directory / "new-ca").issue("nodes")
    old_root, new_root = site.cluster.certificates.ca.read_text(), renewed.ca.read_text()
    active = site.cluster.active()
    (standby,) = [host for host in site.hosts if host is not active]
    site.clients.trust(renewed.ca)

    for host, shell in site.one_at_a_time():
        shell.run(f"mkdir {CA_CHANGE} && cd {CA_CHANGE}")
        host.system.put(renewed.ca, f"{CA_CHANGE}/new-ca.pem")
        trust_both.run(shell)
        assert trusted_roots(host) == {old_root, new_root}

    renew_vault(standby, renewed)
    for _, shell in site.one_at_a_time():
        check.run(shell)
    drop_the_old_root_too_early(site, standby, needed_by=active)

    renew_vault(active, renewed)
    for _, shell in site.one_at_a_time():
        check.run(shell)

    # As if the operator had forgotten the standby.
    renew_vault(standby, site.cluster.certificates)
    drop_the_old_root_too_early(site, active, needed_by=standby)
    renew_vault(standby, renewed)

    for host, shell in site.one_at_a_time():
        drop_old_root.run(shell)
        assert_reload_fails(site, host)
        assert site.set_up(host).splitlines()[-1] == CHANGED
        assert trusted_roots(host) == {new_root}
    site.assert_no_alarm()


def rotate_the_token(site, old):
    (overwrite,) = site.certificates["Rotate Consul's token"]
    new = site.create_token()
    for host, shell in site.one_at_a_time():
        before = host.invocation()
        host.write(f"{NEXT}/consul-token", f"{new['SecretID']}\n")
        overwrite.run(shell)
        assert_reload_fails(site, host)
        assert site.set_up(host).splitlines()[-1] == CHANGED
        assert host.invocation() != before
        assert host.shell(f"cat {LIVE}/consul-token").strip() == new["SecretID"]

    assert site.consul("DELETE", f"acl/token/{old['AccessorID']}") is True
    for host, shell in site.one_at_a_time():
        # An agent caches tokens, and the probes would hide a token that Consul rejects.
        request = (f"curl -sS -H 'X-Consul-Token: {old['SecretID']}'"
                   " http://127.0.0.1:8500/v1/health/service/vault")
        wait("the old token's end", lambda h=host, r=request: "ACL not found" in h.shell(r))
        assert re.search(r"(?m)^OK +consul", shell.run("vault-redirector-diagnose"))
    site.assert_no_alarm()


def remove_ec_parameters(site):
    """From a key such as `openssl ecparam -genkey` writes."""
    (remove,) = site.certificates["Renew automatically"]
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


def test_every_command_of_the_guide_works_and_fails_no_call(site):
    token = deploy(site)
    clients = site.clients
    with repeating(clients.call, clients.call, pause=0.1):
        write_through_the_elb(site)
        monitor(site)
        rotate_go_back_and_forward(site, adds_name=False)
        remove_ec_parameters(site)
        rotate_go_back_and_forward(site, adds_name=True)
        correct_a_wrong_key(site)
        change_the_nodes_ca(site)
        rotate_the_token(site, token)
    print(f"{len(clients.failures)} of {clients.calls} calls failed")
    assert clients.failures == []
    # `monitor` has given the only block `yaml` to promtool.
    assert [(block.section, block.language) for block in site.deploy.untested()] == [
        (MONITOR, "yaml")]
    assert site.certificates.untested() == []

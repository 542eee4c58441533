"""An operator follows the guide and its procedures, while clients write through the ELB."""

import contextlib
import json
import os
import re
import shutil
import ssl
import subprocess
import time

import pytest

from harness import handbook
from harness.alarms import assert_no_alarm
from harness.authority import CLIENT, NAMELESS, Authority, join
from harness.background import repeating
from harness.classic import (
    ADDRESSES,
    CONSUL_MASTER_TOKEN,
    ELB_ADDRESS,
    ELB_NAME,
    ELB_SECTION,
    README_ELB,
    RELAY_LISTENER,
    RELAY_PORT,
    SEED_NAME,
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
from harness.sources import LIVE, command_after
from harness.systemd import FreshSystem, fill_apt_cache, obstacle
from harness.tarball import ENVIRONMENT
from harness.tls import client_context

pytestmark = [pytest.mark.packaging, pytest.mark.timeout(1500)]

PACKAGE = os.environ.get("REDIRECTOR_PACKAGE")
SYSTEM = os.environ.get("REDIRECTOR_SYSTEM")

CLIENT_ADDRESS = "192.0.2.30"
SOURCES, NEXT = "/root/redirector", "/root/next"
RELOAD = "systemctl reload vault-redirector"
INSTALL = "vault-redirector-install-certificate"
CHANGED = "changed: the new settings are in effect"
THIRD_NAME = {f"DNS:{ELB_NAME}": f"DNS:{ELB_NAME},DNS:third.example.com"}
MONITOR = "Monitor with Prometheus"
LEAK, CONSUL_HTTPS = "If the key has leaked", "Move Consul to HTTPS"
CONSUL_URL = "https://127.0.0.1:8501"
CLIENT_PORT = int(README_ELB["port"])


def from_prose(pattern, text):
    found = re.search(pattern, text.replace("\n", " "))
    assert found, f"{pattern} is not in\n{text}"
    return found.groups()


def differences():
    return {row["If"]: row["Then"] for row in handbook.table("deploy", "Run the setup command")}


def acl_instructions():
    """The token's path, and the prefix of the setup command."""
    return from_prose(r"`(/root/[^`]+)`.*?`(CONSUL_[^`]+)`", differences()["Consul has ACLs"])


def leaf_of(chain):
    return ssl.PEM_cert_to_DER_cert(re.match(r"(?s).*?END.*?\n", chain)[0])


class Site:
    """Two hosts, a client's host and the ELB. The redirectors' CA is not the nodes' CA."""

    def __init__(self, cluster, client_system, elb, consul_authority, directory):
        self.deploy, self.certificates = Page("deploy"), Page("certificates")
        self.prepare, self.install = Page("prepare"), Page("install")
        self.passthrough, self.operations = Page("passthrough"), Page("operations")
        self.cluster_changes, self.tls = Page("cluster-changes"), Page("tls")
        self.consul_authority = consul_authority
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

    def consul(self, method, path, token=CONSUL_MASTER_TOKEN):
        """Calls the server's API."""
        return json.loads(self.hosts[0].shell(
            f"curl -sSf -X {method} -H 'X-Consul-Token: {token}'"
            f" http://127.0.0.1:8500/v1/{path}"))

    def create_token(self, is_first):
        create_policy, create = self.prepare["Create Consul's token"]
        shell = self.shells[self.hosts[0]]
        shell.run("cd")
        if is_first:
            create_policy.run(shell, shown="Name: …vault-redirector")
        create.run(shell)
        assert shell.run("stat -c %a consul-token").strip() == "600"
        secret = shell.run("cat consul-token && rm consul-token").strip()
        return self.consul("GET", "acl/token/self", secret)

    def served(self, host, port=CLIENT_PORT):
        tls = client_context(self.root.certificate)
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
    fill_apt_cache(SYSTEM, "--no-install-recommends python3 curl jq acl")
    with server_layer(tmp_path / "layer") as layer:
        yield layer


@pytest.fixture
def site(layer, tmp_path):
    assert obstacle() is None
    consul_authority = Authority(tmp_path / "consul-ca", "Consul's Root")
    with (
        FreshSystem(SYSTEM, layer) as client_system,
        running_cluster(
            tmp_path, Issuer(tmp_path / "old-ca").issue("nodes"), SYSTEM, layer, short_names=True,
            has_registration_block=True, has_acls=True, other_hosts={CLIENT_ADDRESS: client_system},
            consul_authority=consul_authority,
        ) as cluster,
        Elb(tmp_path) as elb,
    ):
        site = Site(cluster, client_system, elb, consul_authority, tmp_path)
        for host in site.hosts:
            host.shell("apt-get install --yes --no-install-recommends jq acl")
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


def is_listening(host, port):
    with contextlib.suppress(ConnectionRefusedError), Connection(port, host.address):
        return True
    return False


def assert_consul_responds(shell):
    report = shell.run("vault-redirector-diagnose")
    assert re.search(r"(?m)^OK +consul", report), report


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
    token_path, prefix = acl_instructions()
    token = site.create_token(is_first=True)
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


def add_a_host(site, working, new, has_certbot=False):
    find_sources, pack, unpack = site.deploy["Add a host"]
    source = f"{SOURCES}/chain.pem"
    if has_certbot:
        (pack,) = site.deploy["Add a host, with certbot"]
        source, _ = certbot_files(site)
    find_sources.run(site.shells[working], shown=f"REDIRECTOR_CERT_SOURCE={source}")
    pack.run(site.shells[working])
    assert working.shell("stat -c %a host.tar").strip() == "600"
    archive = site.directory / "host.tar"
    shutil.move(f"/proc/{working.system.pid}/root/root/host.tar", archive)
    new.system.put(archive, "/root/host.tar")
    install_package(site, new)
    unpack.run(site.shells[new], shown=CHANGED)
    stored = f"cat {ENVIRONMENT} {source}; stat -c '%n %U:%G %a' {LIVE}/* {SOURCES}/*"
    assert new.shell(stored) == working.shell(stored)
    assert new.shell("find /etc -path '*/archive/node'") == ""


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


def close_the_passthrough_port(site):
    (update,) = site.passthrough["Close the port"]
    for host, shell in site.one_at_a_time():
        assert is_listening(host, int(RELAY_PORT))
        update.run(shell, shown=CHANGED)
        assert not is_listening(host, int(RELAY_PORT))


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


def survive_a_deleted_ca_file(site):
    """The step-down comes after every connection to a node has been replaced."""
    (step_down,) = site.operations["Step down the active node"]
    active = site.cluster.active()
    for host in site.hosts:
        host.shell(f"rm {LIVE}/ca.pem")
    time.sleep(120)
    assert all(map(reload_failures, site.hosts))
    names = {SEED_NAME: " ".join(ADDRESSES), "//vault-a.example.com": f"//{active.name}"}
    site.shells[active].run(
        f"export VAULT_CACERT={SOURCES}/ca.pem VAULT_TOKEN={site.cluster.root_token}\n"
        + step_down.edited(names))
    wait("another leader", lambda: site.cluster.active() not in (None, active))
    site.wait_until_both_serve()
    for host, shell in site.one_at_a_time():
        report = shell.attempt("vault-redirector-diagnose").printed
        remedy = command_after(f"FAIL  installed_file: {LIVE}/ca.pem is missing", report)
        assert CHANGED in shell.run(remedy)
        assert trusted_roots(host) == trusted_roots(host, SOURCES)
    site.assert_no_alarm()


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


def rotate(site, leaf, section="Rotate the certificate"):
    """On all hosts at once, as the page allows for a reload."""
    overwrite_and_reload = site.certificates[section][0]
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


class Session:
    """A client's TLS session with one host."""

    def __init__(self, site, host):
        self._host, self._tls = host, client_context(site.root.certificate)
        self._session, _ = self._request(None)

    def resumes(self):
        _, is_resumed = self._request(self._session)
        return is_resumed

    def _request(self, session):
        """With TLS 1.3, the ticket arrives with the first response."""
        with Connection(CLIENT_PORT, self._host.address) as connection:
            connection.socket = self._tls.wrap_socket(
                connection.socket, server_hostname=ELB_NAME, session=session)
            assert connection.request("GET", "/v1/sys/health").status == 307
            return connection.socket.session, connection.socket.session_reused


def replace_a_leaked_key(site):
    _, delete_stop_and_start = site.certificates[LEAK]
    # The line before this one is almost the same in all P-256 keys.
    secret = site.hosts[0].shell(f"cat {LIVE}/key.pem").splitlines()[2]
    sessions = {host: Session(site, host) for host in site.hosts}

    def copies(host):
        return host.shell(f"grep -rlF '{secret}' /etc /root", check=False).split()

    leaf = prepare_pair(site, THIRD_NAME)
    rotate(site, leaf, LEAK)
    for host, shell in site.one_at_a_time():
        assert sessions[host].resumes()
        assert f"{LIVE}/key.pem~" in copies(host)
        delete_stop_and_start.run(shell)
        assert not sessions[host].resumes()
        assert copies(host) == []
        assert site.served(host) == leaf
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
    new = site.create_token(is_first=False)
    processes = [host.invocation() for host in site.hosts]
    for host, shell in site.one_at_a_time():
        shell.run("cd")
        host.write("/root/consul-token", f"{new['SecretID']}\n")
        printed = overwrite_and_update.run(shell, shown=CHANGED)
        copies = host.shell(f"grep -rlF {new['SecretID']} /root")
        assert copies.split() == [f"{SOURCES}/consul-token"]
        assert "your shell's CONSUL_HTTP_TOKEN was not used" in printed
        assert CONSUL_MASTER_TOKEN not in printed + host.shell(f"cat {ENVIRONMENT}")
        assert host.shell(f"cat {LIVE}/consul-token").strip() == new["SecretID"]

    assert site.consul("DELETE", f"acl/token/{old['AccessorID']}") is True
    for host, shell in site.one_at_a_time():
        # An agent caches tokens, and the probes would hide a token that Consul rejects.
        request = (f"curl -sS -H 'X-Consul-Token: {old['SecretID']}'"
                   " http://127.0.0.1:8500/v1/health/service/vault")
        wait("the old token's end", lambda h=host, r=request: "ACL not found" in h.shell(r))
        assert_consul_responds(shell)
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


def certbot_files(site):
    """The paths of the chain and the key."""
    update, _ = site.certificates["Renew automatically"]
    return re.findall(r"/etc/letsencrypt/\S+", update.typed)


def follow_certbot(site):
    """The files are where certbot would have them, as links into its archive."""
    update, _ = site.certificates["Renew automatically"]
    chain, key = certbot_files(site)
    archive = f"/etc/letsencrypt/archive/{ELB_NAME}"
    for host, shell in site.one_at_a_time():
        host.shell(f"""
            install -d -m 700 {archive} {os.path.dirname(chain)}
            install -m 644 {NEXT}/chain.pem {archive}/fullchain1.pem
            install -m 600 {NEXT}/key.pem {archive}/privkey1.pem
            ln -sr {archive}/fullchain1.pem {chain}
            ln -sr {archive}/privkey1.pem {key}
            cd /etc/letsencrypt
            mkdir accounts renewal archive/node
            touch renewal/{ELB_NAME}.conf archive/node/privkey1.pem""")
        update.run(shell, shown=f"The service follows {chain} and {key}…\n{CHANGED}")
        assert f"REDIRECTOR_CERT_SOURCE={chain}" in host.shell(f"cat {ENVIRONMENT}")


def retire(site, host):
    disable, uninstall, delete = site.operations["Retire a host"]
    shell = site.shells[host]
    token = host.shell(f"cat {LIVE}/consul-token").strip()
    shell.run("cd")
    disable.run(shell, shown="Removed …")
    for port in (CLIENT_PORT, int(RELAY_PORT), int(README_ELB["check_port"])):
        assert not is_listening(host, port), port
    uninstall.run(shell, {"apt purge": "yes | apt purge"}, "Purging configuration files …")
    assert token in host.shell(f"cat {LIVE}/consul-token")
    delete.run(shell)
    assert host.shell(f"grep -rlF {token} /etc /root", check=False) == ""
    assert host.shell("find /etc -name '*redirector*'") == ""


def retire_and_add_again(site, working, host):
    (drain,) = from_prose(
        r"`(systemctl kill [^`]+)`", handbook.sections("operations")["Drain a host"])
    site.shells[host].run(drain)
    with site.elb.out_of_rotation(host):
        retire(site, host)
        host.shell("rm -r /etc/letsencrypt")
        add_a_host(site, working, host, has_certbot=True)
    site.wait_until_both_serve()
    site.assert_no_alarm()


def change_and_remove_a_setting(site):
    (change,) = site.operations["Change a setting"]
    (remove,) = site.operations["Remove a setting"]
    before = {host: host.shell(f"cat {ENVIRONMENT}") for host in site.hosts}
    for host, shell in site.one_at_a_time():
        change.run(shell, shown=CHANGED)
        assert "VAULT_REDIRECTOR_HOLD=50" in host.shell(f"cat {ENVIRONMENT}")
    for host, shell in site.one_at_a_time():
        remove.run(shell)
        assert host.shell(f"cat {ENVIRONMENT}") == before[host]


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


def move_consul_to_https(site):
    """The second host goes straight from HTTP to a client certificate."""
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


def renew_the_client_certificate_for_consul(site, host):
    _, with_client_certificate = site.operations[CONSUL_HTTPS]
    setfacl, _ = with_client_certificate.typed.split("&&")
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


def check_revocation_lists(site, host):
    """The clients have no certificate, so theirs is optional."""
    (trust,), (install,) = site.tls["Client certificates"], site.tls["Revocation lists"]
    authority, shell = Authority(site.directory / "client-ca", "Clients' Root"), site.shells[host]
    host.system.put(authority.certificate, f"{SOURCES}/client-ca.pem")
    host.system.put(authority.revocation_list(), "/root/crl.pem")
    trust.run(shell, {"--update": "--update --client-verify optional"}, CHANGED)
    site.wait_until_both_serve()
    shell.run("cd")
    install.run(shell, shown=CHANGED)
    site.wait_until_both_serve()
    assert "tls_crl_next_update" in host.shell("curl -sS http://127.0.0.1:9090/metrics")


def leave_consul_for_a_seed(site):
    (update,) = site.cluster_changes["Move to OpenBao"]
    for host, shell in site.one_at_a_time():
        for address in ADDRESSES.values():
            host.shell(f"echo {address} {SEED_NAME} >>/etc/hosts")
        update.run(shell, shown=CHANGED)
        assert CONSUL_URL not in host.shell(f"cat {ENVIRONMENT}")
    site.assert_no_alarm()


def change_the_client_port(site, host):
    (update,) = site.install["Change the client port"]
    leaf = site.served(host)
    update.run(site.shells[host], shown=CHANGED)
    assert site.served(host, 443) == leaf
    # That is why calls fail until the ELB's listener matches.
    site.elb.wait_until_healthy()
    assert not is_listening(host, CLIENT_PORT)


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
        survive_a_deleted_ca_file(site)
        # Once there is a passthrough port, each restart drains for 20 s.
        rotate_go_back_and_forward(site, adds_name=False)
        remove_ec_parameters(site)
        rotate_go_back_and_forward(site, adds_name=True)
        correct_a_wrong_key(site)
        add_the_passthrough_port(site)
        with repeating(relayed.call_passthrough, pause=0.1):
            replace_a_leaked_key(site)
            change_the_nodes_ca(site)
            rotate_the_token(site, token)
            follow_certbot(site)
            retire_and_add_again(site, first, second)
        close_the_passthrough_port(site)
        change_and_remove_a_setting(site)
        check_revocation_lists(site, first)
        move_consul_to_https(site)
        renew_the_client_certificate_for_consul(site, second)
        leave_consul_for_a_seed(site)
    redirected.assert_all_stored("redirected")
    relayed.assert_all_stored("relayed")
    change_the_client_port(site, first)
    # `monitor` has given the only block `yaml` to promtool.
    assert [(block.section, block.language) for block in site.deploy.untested()] == [
        (MONITOR, "yaml")]
    # test_second_certificate.py runs the blocks of that section.
    assert {block.section for block in site.certificates.untested()} == {
        "Add or retire a second certificate"}

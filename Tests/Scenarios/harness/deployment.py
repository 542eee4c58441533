"""The site that an operator gets by following deploy.md, for tests of the manual's procedures.

A procedure is here if the tests of more than one page need it.
"""

import contextlib
import json
import os
import pathlib
import re
import shutil
import ssl
import subprocess
from collections.abc import Iterator
from typing import Any

from . import handbook, openbao
from .alarms import assert_no_alarm
from .authority import NAMELESS, Authority, join
from .background import repeating
from .certs import Certificates
from .classic import (
    ADDRESSES,
    CONSUL_MASTER_TOKEN,
    ELB_NAME,
    README_ELB,
    SEED_NAME,
    SITE_SYSTEM,
    Clients,
    Elb,
    Host,
    Issuer,
    running_cluster,
    server_layer,
    wait,
)
from .guide import Command, Page, Shell
from .http import Connection
from .metrics import Metrics
from .sources import LIVE
from .systemd import FreshSystem, obstacle
from .tarball import ENVIRONMENT
from .tls import client_context

PACKAGE = os.environ.get("REDIRECTOR_PACKAGE", "")

SOURCES, NEXT = "/root/redirector", "/root/next"
RELOAD = "systemctl reload vault-redirector"
CHANGED = "changed: the new settings are in effect"
CLIENT_PORT = int(README_ELB["port"])


class Site:
    """Two hosts and the ELB. The redirectors' CA is not the nodes' CA."""

    def __init__(
        self, cluster: openbao.Cluster, elb: Elb, consul_authority: Authority,
        other_systems: dict[str, FreshSystem], directory: pathlib.Path,
    ) -> None:
        self.deploy, self.certificates = Page("deploy"), Page("certificates")
        self.prepare, self.install = Page("prepare"), Page("install")
        self.passthrough, self.operations = Page("passthrough"), Page("operations")
        self.cluster_changes, self.tls = Page("cluster-changes"), Page("tls")
        self.hosts_page, self.emergencies = Page("hosts"), Page("emergencies")
        self.consul_authority, self.other_systems = consul_authority, other_systems
        self.cluster, self.elb, self.directory = cluster, elb, directory
        # Those that run a redirector.
        self.hosts: list[Host] = list(cluster.nodes)
        # An admin's own token for Consul must not become the service's.
        self.shells = {
            host: Shell(host.system, CONSUL_HTTP_TOKEN=CONSUL_MASTER_TOKEN) for host in self.hosts}
        self.root = Authority(directory / "chain-root", "Public Root")
        self.intermediate = Authority(directory / "chain-ca", "Public Intermediate", self.root)
        self.clients, self.relayed_clients = Clients(cluster), Clients(cluster)

    @contextlib.contextmanager
    def writing(self, is_relayed_too: bool = False) -> Iterator[None]:
        """New clients write throughout the block. No call may fail, and no write may be lost.

        With `is_relayed_too`, a further client uses the passthrough port.
        """
        self.clients, self.relayed_clients = Clients(self.cluster), Clients(self.cluster)
        self.clients.trust(self.root.certificate)
        calls = [self.clients.call, self.clients.call]
        if is_relayed_too:
            calls.append(self.relayed_clients.call_passthrough)
        with repeating(*calls, pause=0.1):
            self.wait_until_both_serve()
            yield
            self.wait_until_both_serve()
        self.clients.assert_all_stored("redirected")
        if is_relayed_too:
            self.relayed_clients.assert_all_stored("relayed")

    def consul(self, method: str, path: str, token: str = CONSUL_MASTER_TOKEN) -> Any:
        """Calls the server's API."""
        return json.loads(self.cluster.nodes[0].shell(
            f"curl -sSf -X {method} -H 'X-Consul-Token: {token}'"
            f" http://127.0.0.1:8500/v1/{path}"))

    def create_token(self, is_first: bool) -> str:
        """Returns the secret of a new token for Consul."""
        create_policy, create = self.prepare["Create Consul's token"]
        shell = self.shells[self.hosts[0]]
        shell.run("cd")
        if is_first:
            create_policy.run(shell, shown="Name: …vault-redirector")
        create.run(shell)
        assert shell.run("stat -c %a consul-token").strip() == "600"
        secret = shell.run("cat consul-token && rm consul-token").strip()
        assert self.consul("GET", "acl/token/self", secret)["SecretID"] == secret
        return secret

    def served(self, host: Host, port: int = CLIENT_PORT) -> bytes:
        tls = client_context(self.root.certificate)
        with Connection(port, host.address, tls, server_hostname=ELB_NAME) as connection:
            return connection.socket.getpeercert(binary_form=True)

    def wait_until_both_serve(self) -> None:
        self.elb.wait_until_both_serve(self.clients)

    def one_at_a_time(self) -> Iterator[tuple[Host, Shell]]:
        """Only while clients are writing."""
        for host in self.hosts:
            yield host, self.shells[host]
            self.wait_until_both_serve()

    def assert_no_alarm(self) -> None:
        for host in self.hosts:
            assert_no_alarm(host.system)
            assert reload_failures(host) == 0


@contextlib.contextmanager
def deployed_site(
    directory: pathlib.Path, package: str = PACKAGE, other_addresses: tuple[str, ...] = (),
    has_raft: bool = False,
) -> Iterator[Site]:
    """The first host is set up by the guide's commands, and the second one is added as its copy.

    Each of `other_addresses` gets a fresh system, which is in the site's `other_systems`.
    """
    assert obstacle() is None
    consul_authority = Authority(directory / "consul-ca", "Consul's Root")
    with contextlib.ExitStack() as stack:
        layer = stack.enter_context(server_layer(directory / "layer"))
        others = {
            address: stack.enter_context(FreshSystem(SITE_SYSTEM, layer))
            for address in other_addresses}
        cluster = stack.enter_context(running_cluster(
            directory, Issuer(directory / "old-ca").issue("nodes"), layer, short_names=True,
            has_registration_block=True, has_acls=True, other_hosts=others,
            consul_authority=consul_authority, has_raft=has_raft))
        elb = stack.enter_context(Elb(directory))
        site = Site(cluster, elb, consul_authority, others, directory)
        first, second = site.hosts
        _deploy(site, first, package)
        add_a_host(site, first, second, package)
        elb.check_by("http")
        yield site


def from_prose(pattern: str, text: str) -> tuple[str, ...]:
    found = re.search(pattern, text.replace("\n", " "))
    assert found, f"{pattern} is not in\n{text}"
    return found.groups()


def _differences() -> dict[str, str]:
    return {row["If"]: row["Then"] for row in handbook.table("deploy", "Run the setup command")}


def metrics_of(host: Host) -> Metrics:
    return Metrics(host.shell("curl -sS http://127.0.0.1:9090/metrics"))


def reload_failures(host: Host) -> float:
    """What makes `VaultRedirectorReloadFails` fire."""
    return metrics_of(host)("tls_reload_consecutive_failures")


def is_listening(host: Host, port: int) -> bool:
    with contextlib.suppress(ConnectionRefusedError), Connection(port, host.address):
        return True
    return False


def assert_consul_responds(shell: Shell) -> None:
    report = shell.run("vault-redirector-diagnose")
    assert re.search(r"(?m)^OK +consul", report), report


def trusted_roots(host: Host, directory: str = LIVE) -> set[str]:
    bundle = host.shell(f"cat {directory}/ca.pem")
    return set(re.findall(r"(?s)-----BEGIN.*?-----END CERTIFICATE-----\n", bundle))


def naming(package: str, command: Command) -> dict[str, str]:
    """The edit that makes a command install this package, whichever release the page names."""
    (pattern,) = from_prose(r"(vault-redirector_\S+\.deb)", command.typed)
    return {pattern: os.path.basename(package)}


def install_package(site: Site, host: Host, package: str = PACKAGE) -> None:
    (install,) = site.deploy["Install the package"]
    edits = {"apt install": "yes | apt install"}
    if package != PACKAGE:
        edits |= naming(package, install)
    host.system.put(package, f"/root/{os.path.basename(package)}")
    site.shells[host].run("cd")
    install.run(site.shells[host], edits, "Setting up vault-redirector …")


def _install_on_a_new_host(site: Site, host: Host, package: str) -> None:
    assert host.shell("curl -sS http://127.0.0.1:8500/v1/health/service/vault").strip() == "[]"
    install_package(site, host, package)
    assert host.system.show("ActiveState") == ["inactive"]


def _deploy(site: Site, host: Host, package: str) -> None:
    (move_files,) = site.deploy["Put the files in place"]
    (setup,) = site.deploy["Run the setup command"]
    token_path, prefix = from_prose(
        r"`(/root/[^`]+)`.*?`(CONSUL_[^`]+)`", _differences()["Consul has ACLs"])
    token = site.create_token(is_first=True)
    names = f"DNS:{ELB_NAME},DNS:secrets.example.com"
    pair = site.intermediate.issue(ELB_NAME, extensions=f"{NAMELESS}subjectAltName={names}\n")
    chain = join(site.directory / "chain.pem", pair.certificate, site.intermediate.certificate)

    shell = site.shells[host]
    _install_on_a_new_host(site, host, package)
    host.system.put(chain, "/root/chain.pem")
    host.system.put(pair.key, "/root/key.pem")
    move_files.run(shell)
    host.write(token_path, f"{token}\n")
    printed = setup.run(shell, {"vault-redirector-setup": f"{prefix} vault-redirector-setup"})
    assert f"redirected to https://{site.cluster.active().name}:8200" in printed


def add_a_host(
    site: Site, working: Host, new: Host, package: str = PACKAGE, has_certbot: bool = False
) -> None:
    find_sources, pack, unpack = site.hosts_page["Add a host"]
    source = f"{SOURCES}/chain.pem"
    if has_certbot:
        pack, make_directories = site.hosts_page["Add a host, with certbot"]
        make_directories.run(site.shells[new])
        source, _ = _certbot_files(site)
    find_sources.run(site.shells[working], shown=f"REDIRECTOR_CERT_SOURCE={source}")
    pack.run(site.shells[working])
    assert working.shell("stat -c %a host.tar").strip() == "600"
    archive = site.directory / "host.tar"
    shutil.move(f"/proc/{working.system.pid}/root/root/host.tar", archive)
    new.system.put(archive, "/root/host.tar")
    _install_on_a_new_host(site, new, package)
    unpack.run(site.shells[new], shown=CHANGED)
    stored = f"cat {ENVIRONMENT} {source}; stat -c '%n %U:%G %a' {LIVE}/* {SOURCES}/*"
    assert new.shell(stored) == working.shell(stored)
    assert new.shell("find /etc -path '*/archive/node'") == ""
    if has_certbot:
        assert new.shell("stat -c %a /etc/letsencrypt/{live,archive}").split() == ["700", "700"]


def add_the_pause(site: Site) -> None:
    (row,) = [then for case, then in _differences().items() if "planned stop" in case]
    (command,) = from_prose(r"`(vault-redirector-setup [^`]+)`", row)
    for _, shell in site.one_at_a_time():
        assert CHANGED in shell.run(command.replace("NAME", ",".join(ADDRESSES)))


def open_the_passthrough_port(site: Site) -> None:
    """From now on, each restart drains for 20 s."""
    (update,) = site.deploy["Open the passthrough port"]
    for _, shell in site.one_at_a_time():
        printed = update.run(shell, shown=CHANGED)
        for report in (printed, shell.run("vault-redirector-diagnose")):
            assert re.search(r"(?m)^ADVICE .*--passthrough-proxy-protocol", report), report
            assert not re.search(r"(?m)^WARN ", report), report


def step_down(site: Site, redirectors: str = " ".join(ADDRESSES)) -> Host:
    """Pauses these redirectors first. Returns the new active node."""
    (command,) = site.operations["Step down the active node"]
    active = site.cluster.active()
    names = {SEED_NAME: redirectors, "//vault-a.example.com": f"//{active.name}"}
    site.shells[active].run(
        f"export VAULT_CACERT={SOURCES}/ca.pem VAULT_TOKEN={site.cluster.root_token}\n"
        + command.edited(names))
    return site.cluster.wait_for_active(other_than=active, seconds=120)


def drain(site: Site, host: Host) -> None:
    (command,) = from_prose(
        r"`(systemctl kill [^`]+)`", handbook.sections("hosts")["Drain a host"])
    site.shells[host].run(command)


def prepare_pair(site: Site, edits: dict[str, str] | None = None) -> bytes:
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
    return ssl.PEM_cert_to_DER_cert(leaf)


def is_confirmed(site: Site, shell: Shell) -> bool:
    (confirm,) = site.certificates["Confirm the rotation"]
    served, new = confirm.run(shell).splitlines()
    return served == new


def rotate(site: Site, leaf: bytes) -> None:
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


def _certbot_files(site: Site) -> list[str]:
    """The paths of the chain and the key."""
    update, _ = site.certificates["Renew automatically"]
    return re.findall(r"/etc/letsencrypt/\S+", update.typed)


def follow_certbot(site: Site) -> None:
    """The present source files are put where certbot would have them, as links into its archive."""
    update, _ = site.certificates["Renew automatically"]
    chain, key = _certbot_files(site)
    archive = f"/etc/letsencrypt/archive/{ELB_NAME}"
    for host, shell in site.one_at_a_time():
        host.shell(f"""
            install -d -m 700 {archive} {os.path.dirname(chain)}
            install -m 644 {SOURCES}/chain.pem {archive}/fullchain1.pem
            install -m 600 {SOURCES}/key.pem {archive}/privkey1.pem
            ln -sr {archive}/fullchain1.pem {chain}
            ln -sr {archive}/privkey1.pem {key}
            cd /etc/letsencrypt
            mkdir accounts renewal archive/node
            touch renewal/{ELB_NAME}.conf archive/node/privkey1.pem""")
        update.run(shell, shown=f"The service follows {chain} and {key}…\n{CHANGED}")
        assert f"REDIRECTOR_CERT_SOURCE={chain}" in host.shell(f"cat {ENVIRONMENT}")


def renew_vault(host: Host, renewed: Certificates) -> None:
    def is_served() -> bool:
        tls = renewed.client_context()
        with (contextlib.suppress(ssl.SSLCertVerificationError),
              Connection(host.port, host.address, tls, server_hostname=host.name)):
            return True
        return False

    host.system.put(renewed.chain, "/etc/vault.d/chain.pem")
    host.system.put(renewed.key, "/etc/vault.d/key.pem")
    host.shell("systemctl kill --signal HUP vault")
    wait("Vault's new certificate", is_served)

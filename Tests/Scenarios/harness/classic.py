"""The deployment of deploy.md: a Classic ELB in front of two hosts with Vault and Consul.

Two fresh hosts each run Vault and a Consul agent, of which the first is the only server. By
default, only its storage registers Vault in Consul. HAProxy imitates the ELB, on the test's host.
"""

import concurrent.futures
import contextlib
import csv
import json
import os
import re
import shutil
import socket
import ssl
import subprocess
import urllib.parse
import uuid

from . import handbook, openbao, real
from .authority import NAMELESS, P256, Authority, join
from .certs import Certificates
from .http import Connection
from .lan import Lan
from .metrics import Metrics
from .network import private_network
from .polling import wait_until
from .systemd import FreshSystem
from .terminal import Terminal

# A fresh Debian that also has acl, ca-certificates, curl, jq and python3.
SITE_SYSTEM = os.environ.get("REDIRECTOR_SITE_SYSTEM", "")
ADDRESSES = {"vault-a.example.com": "192.0.2.1", "vault-b.example.com": "192.0.2.2"}
# For redirectors that move to hosts without Vault.
SPARE_ADDRESSES = {
    "redirector-a.example.com": "192.0.2.11", "redirector-b.example.com": "192.0.2.12"}
CONSUL_SERVER = "192.0.2.1"
CONSUL_MASTER_TOKEN = "5f0c7a52-8d1e-4b39-9c64-2e7b1a3d8f90"
ELB_NAME = "vault.example.com"
ELB_ADDRESS = "192.0.2.21"
SEED_NAME = "vault-nodes.example.com"
ALL_NAMES = "subjectAltName=" + ",".join(
    [f"DNS:{host}" for host in (ELB_NAME, SEED_NAME, *ADDRESSES)]
    + [f"IP:{address}" for address in ADDRESSES.values()])

DEPLOYMENT = "Deploy with systemd, Consul and an ELB"
ELB_SECTION = "Configure the ELB and the firewall"
README_ELB = re.search(
    r"listener from (?P<listener>\d+) to (?P<port>\d+), and the check"
    r" `HTTP:(?P<check_port>\d+)(?P<path>\S+)` every (?P<interval>\d+) s,"
    r" with a timeout of (?P<timeout>\d+) s and both thresholds at (?P<threshold>\d+)",
    handbook.sections("deploy")[ELB_SECTION].replace("\n", " ")).groupdict()

RELAY_LISTENER, RELAY_PORT = re.search(
    r"listener from (\d+) to (\d+)",
    handbook.sections("deploy")["Open the passthrough port"].replace("\n", " ")).groups()

# It has another port in place of another address.
NLB_LISTENER = 444

# There is a backend for each kind of check, so that the check can change without a reload. No
# connection is retried. A host returns sooner than at an ELB, which only shortens the test.
HAPROXY = """
global
  maxconn 200
  stats socket abns@elb level admin
defaults
  mode tcp
  retries 0
  timeout connect {timeout}s
  timeout check {timeout}s
  timeout client 60s
  timeout server 60s
  default-server check inter {interval}s fall {threshold} rise 1 downinter 500ms
frontend elb
  bind :{listener}
  use_backend %[str(check),map({map})]
backend tcp
  server vault-a.example.com 192.0.2.1:{port}
  server vault-b.example.com 192.0.2.2:{port}
backend http
  option httpchk GET {path}
  http-check expect status 200
  server vault-a.example.com 192.0.2.1:{port} port {check_port}
  server vault-b.example.com 192.0.2.2:{port} port {check_port}
  server redirector-a.example.com 192.0.2.11:{port} port {check_port} disabled
  server redirector-b.example.com 192.0.2.12:{port} port {check_port} disabled
listen passthrough
  bind :{relay_listener}
  server vault-a.example.com 192.0.2.1:{relay_port} no-check track http/vault-a.example.com
  server vault-b.example.com 192.0.2.2:{relay_port} no-check track http/vault-b.example.com
listen nlb
  bind :{nlb_listener}
  option httpchk GET {path}
  http-check expect status 200
  default-server disabled send-proxy-v2 check-send-proxy check-ssl verify none
  server vault-a.example.com 192.0.2.1:{port} check
  server vault-b.example.com 192.0.2.2:{port} check
"""


def wait(what, probe):
    """Polls slowly, to leave the CPU to the servers."""
    return wait_until(what, probe, seconds=120, interval=0.3)


class Host(openbao.Node):
    """A Vault node and the system that it runs on."""

    def __init__(self, name, node_name, system, directory, has_acls=False):
        super().__init__(name, 8200, directory)
        self.node_name = node_name  # In Consul.
        self._has_acls = has_acls
        self._consul_https = {}
        directory.mkdir()
        self.address = (ADDRESSES | SPARE_ADDRESSES)[name]
        self.system = system
        self.shell = Terminal(system).type

    @property
    def api(self):
        return f"https://{self.address}:{self.port}"

    def write(self, path, text):
        file = self.directory / os.path.basename(path)
        file.write_text(text)
        self.system.put(file, path)

    def upload(self, certificates):
        for file in (certificates.ca, certificates.chain, certificates.key):
            self.system.put(file, f"/root/{file.name}")

    def give_consul_https(self, authority):
        """Before `start_servers`. The agent then also listens on port 8501."""
        pair = authority.issue()
        files = {"ca": authority.certificate, "cert": pair.certificate, "key": pair.key}
        self._consul_https = {"ports": {"https": 8501}}
        for name, file in files.items():
            self.system.put(file, f"/etc/consul-{name}.pem")
            self._consul_https[f"{name}_file"] = f"/etc/consul-{name}.pem"

    def require_client_certificate_for_consul(self):
        settings = json.loads(self.shell("cat /etc/consul.json"))
        self.write("/etc/consul.json", json.dumps({**settings, "verify_incoming_https": True}))
        self.shell("systemctl kill --signal HUP consul")
        request = "curl -sS --cacert /etc/consul-ca.pem https://127.0.0.1:8501/v1/status/leader"
        wait("Consul's refusal", lambda: "curl: (" in self.shell(request, check=False))

    def start_servers(self, has_registration_block, has_raft=False):
        self.set_up_consul()
        self._start_vault(has_registration_block, has_raft)

    def set_up_consul(self) -> None:
        """Returns when the host's agent has a leader."""
        names = "".join(f"{address} {name}\n" for name, address in ADDRESSES.items())
        self.write("/etc/hosts", f"127.0.0.1 localhost\n{names}")
        is_server = self.address == CONSUL_SERVER
        acls = {"acl": {
            "enabled": True, "default_policy": "deny",
            "tokens": {"master": CONSUL_MASTER_TOKEN, "agent": CONSUL_MASTER_TOKEN}}}
        self.write("/etc/consul.json", json.dumps({
            "server": is_server, "bootstrap": is_server, "node_name": self.node_name,
            "retry_join": [CONSUL_SERVER], "retry_interval": "1s", "bind_addr": self.address,
            "data_dir": "/opt/consul", "disable_update_check": True, **self._consul_https,
            "performance": {"raft_multiplier": 1}, **(acls if self._has_acls else {})}))
        # With ACLs, a client agent of Consul 1.7 sometimes panics as it starts, and exits with 2.
        self.shell("""
            systemd-run --unit consul --property RestartForceExitStatus=2 \\
              consul agent -config-file=/etc/consul.json""")
        wait("Consul's leader", lambda: self.listed("consul"))

    def _start_vault(self, has_registration_block: bool, has_raft: bool) -> None:
        token = {"token": CONSUL_MASTER_TOKEN} if self._has_acls else {}
        consul = {"consul": {"address": "127.0.0.1:8500", **token}}
        registration = {"service_registration": consul} if has_registration_block else {}
        storage = self._raft_settings() if has_raft else {"storage": consul}
        self.write("/etc/vault.json", json.dumps({
            "api_addr": f"https://{self.name}:8200", "disable_mlock": True, "ui": True,
            **storage, **registration,
            "listener": [{"tcp": {
                "address": "0.0.0.0:8200", "tls_cert_file": "/etc/vault.d/chain.pem",
                "tls_key_file": "/etc/vault.d/key.pem"}}]}))
        self.shell("""
            install -D -t /etc/vault.d chain.pem key.pem
            systemd-run --unit vault --setenv HOME vault server -config=/etc/vault.json""")

    def _raft_settings(self) -> dict[str, object]:
        first, _ = ADDRESSES
        raft: dict[str, object] = {"path": "/opt", "node_id": self.node_name}
        if self.name != first:
            raft["retry_join"] = [{
                "leader_api_addr": f"https://{first}:8200",
                "leader_ca_cert": self.shell("cat ca.pem")}]
        return {"storage": {"raft": raft}, "cluster_addr": f"https://{self.address}:8201"}

    def listed(self, service):
        """The tags of each node that the local agent lists; None while the agent has no leader."""
        url = f"http://127.0.0.1:8500/v1/health/service/{service}"
        header = f"-H 'X-Consul-Token: {CONSUL_MASTER_TOKEN}'" if self._has_acls else ""
        with contextlib.suppress(json.JSONDecodeError):
            entries = json.loads(self.shell(f"curl -sf {header} {url}", check=False))
            return {entry["Node"]["Node"]: entry["Service"]["Tags"] for entry in entries}
        return None

    def invocation(self):
        """systemd's ID of the redirector's running process."""
        return self.system.show("InvocationID")[0]

    def log_of(self, invocation):
        return self.shell(f"journalctl _SYSTEMD_INVOCATION_ID={invocation}")

    def has_warned(self):
        """Whether the running process has logged that Consul has lost the active node."""
        return "event=active_node_deregistered " in self.log_of(self.invocation())

    def gauge(self):
        metrics = Metrics(self.shell("curl -sS http://127.0.0.1:9090/metrics"))
        return metrics("active_node_deregistered")

    @contextlib.contextmanager
    def cut_off_from(self, other):
        """Rejects this host's connections to the other host's Vault port, as a firewall would."""
        ip_rule = ["nsenter", "--target", str(self.system.pid), "--net", "ip", "rule"]
        rule = ["to", other.address, "ipproto", "tcp", "dport", str(other.port), "prohibit"]
        subprocess.run([*ip_rule, "add", *rule], check=True)
        yield
        subprocess.run([*ip_rule, "delete", *rule], check=True)

    def connect(self, certificates):
        tls = certificates.client_context()
        return Connection(int(README_ELB["port"]), self.address, tls, server_hostname=ELB_NAME)


def _is_healthy(server):
    return server["status"].startswith("UP") and server["check_status"].endswith("OK")


class Elb:
    """Has one check for all hosts, and serves nobody when all of them fail that check."""

    def __init__(self, directory):
        self._file = directory / "haproxy.cfg"
        self._check = "tcp"
        self._members = set(ADDRESSES)
        self._map = directory / "backend.map"
        self._map.write_text(f"check {self._check}\n")
        self._file.write_text(HAPROXY.format(
            map=self._map, relay_listener=RELAY_LISTENER, relay_port=RELAY_PORT,
            nlb_listener=NLB_LISTENER, **README_ELB))

    def __enter__(self):
        with self._file.with_suffix(".log").open("w") as log:
            self._process = subprocess.Popen(["haproxy", "-db", "-f", self._file], stderr=log)
        return self

    def __exit__(self, *_):
        self._process.kill()
        self._process.wait()

    def check_by(self, protocol):
        """By `tcp`, as at the start, or by `http`."""
        self._check = protocol
        self.wait_until_healthy()
        assert self._command(f"set map {self._map} check {self._check}").strip() == ""

    @contextlib.contextmanager
    def out_of_rotation(self, host):
        self.deregister(host)
        yield
        self._command(f"set server {self._check}/{host.name} state ready")

    def deregister(self, host):
        """Lets open connections finish first, as connection draining does."""
        self._command(f"set server {self._check}/{host.name} state maint")
        wait("connections to finish", lambda: self._servers()[host.name]["scur"] == "0")

    def add(self, host: Host) -> None:
        """Registers a host of `SPARE_ADDRESSES`. The check must be by `http`."""
        self._members.add(host.name)
        self._command(f"set server {self._check}/{host.name} state ready")

    def remove(self, host: Host) -> None:
        """Deregisters a host for good, so that nothing waits for it any more."""
        self.deregister(host)
        self._members.remove(host.name)

    def register_with_nlb(self, host):
        """Returns when the host is healthy at the NLB, which sends PROXY protocol v2."""
        self._command(f"set server nlb/{host.name} state ready")
        wait("the NLB's check", lambda: _is_healthy(self._servers("nlb")[host.name]))

    def wait_until_healthy(self):
        wait("the ELB's checks", lambda: all(map(_is_healthy, self._servers().values())))

    def wait_until_both_serve(self, clients):
        """What an operator waits for before the next host."""
        self.wait_until_healthy()
        before = self.connections()
        wait("calls to both hosts", lambda: clients.failures or all(
            count > before[name] + 2 for name, count in self.connections().items()))
        assert clients.failures == [], clients.failures

    def connections(self, backend=None):
        """How many each host has got, by default from the ELB's present backend."""
        return {name: int(server["stot"]) for name, server in self._servers(backend).items()}

    def _servers(self, backend=None):
        rows = csv.DictReader(self._command("show stat").splitlines())
        return {row["svname"]: row for row in rows
                if row["# pxname"] == (backend or self._check) and row["svname"] in self._members}

    def _command(self, line):
        with socket.socket(socket.AF_UNIX) as connection:
            # HAProxy pads an abstract name to the full size of sun_path.
            wait("HAProxy", lambda: connection.connect_ex("\0elb".ljust(108, "\0")) == 0)
            connection.sendall(f"{line}\n".encode())
            with connection.makefile() as response:
                return response.read()


class Clients:
    """Write a new secret through the ELB at each call, on new connections, and never retry."""

    def __init__(self, cluster):
        self._cluster = cluster
        self._acknowledged = set()
        self._token = cluster.root_token
        self._tls = cluster.certificates.client_context()
        self._tls.set_ecdh_curve("prime256v1")
        self.listener = int(README_ELB["listener"])
        self.calls = 0
        self.failures = []

    def trust(self, certificate):
        """Also this self-signed certificate, even if another one has its subject and key."""
        self._tls.load_verify_locations(certificate)
        self._tls.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN

    def call(self):
        with self._counted_call() as key:
            redirect = self._write(key, ELB_NAME, ELB_ADDRESS, self.listener)
            assert redirect.status == 307, redirect.body
            node = urllib.parse.urlsplit(redirect["Location"])
            response = self._write(key, node.hostname, ADDRESSES[node.hostname], node.port)
            assert response.status == 204, response.body

    def call_passthrough(self):
        with self._counted_call() as key:
            response = self._write(key, ELB_NAME, ELB_ADDRESS, int(RELAY_LISTENER))
            assert response.status == 204, response.body

    def lost_writes(self):
        """The keys that were acknowledged, but which the active node lacks."""
        acknowledged = set(self._acknowledged)
        listing = self._cluster.call(self._cluster.wait_for_active(), "LIST", "kv")
        return acknowledged - set(listing.body["data"]["keys"])

    def assert_all_stored(self, name):
        """No call has failed, and no write is lost. Prints the counts."""
        lost = self.lost_writes()
        print(f"{name}: {len(self.failures)} of {self.calls} calls failed, {len(lost)} lost")
        assert self.calls > 0
        assert (self.failures, lost) == ([], set()), (self.failures, lost)

    @contextlib.contextmanager
    def _counted_call(self):
        """Yields a new key. An error in the block is recorded, and not raised."""
        key = str(uuid.uuid4())
        try:
            yield key
            self._acknowledged.add(key)
        except Exception as error:
            self.failures.append(repr(error))
        self.calls += 1

    def _write(self, key, name, address, port):
        with Connection(port, address, self._tls, server_hostname=name) as connection:
            return connection.request(
                "PUT", f"/v1/kv/{key}", b'{"a": "b"}', X_Vault_Token=self._token)


class Issuer:
    """Issues certificates as a real CA does: none has the name localhost."""

    def __init__(self, directory):
        self._directory = directory
        self._root = Authority(directory / "root")
        self._intermediate = Authority(directory / "intermediate", "Intermediate", self._root)

    def issue(self, name, kind=P256):
        """One certificate for the ELB's name and all nodes, in a directory with this name."""
        pair = self._intermediate.issue(ELB_NAME, kind, extensions=f"{NAMELESS}{ALL_NAMES}\n")
        certificates = Certificates(self._directory / name)
        certificates.directory.mkdir()
        join(certificates.chain, pair.certificate, self._intermediate.certificate)
        shutil.copy(pair.key, certificates.key)
        shutil.copy(self._root.certificate, certificates.ca)
        return certificates

    def extended_root(self):
        """The text of a root with the same name and key, and a longer life."""
        root = self._root.pair
        command = ["openssl", "x509", "-in", root.certificate, "-key", root.key, "-days", "800"]
        return subprocess.check_output(command, text=True)


def self_signed(directory, key=None):
    """One certificate with all names that is also `ca.pem`, for a new key unless one is given."""
    certificates = Certificates(directory)
    directory.mkdir()
    key_options = ["-key", key] if key else ["-newkey", *P256]
    subprocess.run(
        ["openssl", "req", "-x509", "-nodes", "-days", "365", "-subj", f"/CN={ELB_NAME}",
         "-addext", ALL_NAMES, *key_options, "-keyout", certificates.key,
         "-out", certificates.chain], check=True, capture_output=True)
    shutil.copy(certificates.chain, certificates.ca)
    return certificates


@contextlib.contextmanager
def server_layer(layer):
    """Makes that directory a layer with Vault and Consul, which the hosts share."""
    (layer / "usr/bin").mkdir(parents=True)
    for name in ("vault", "consul"):
        shutil.copy(real.program(name), layer / "usr/bin" / name)
    try:
        yield layer
    finally:
        shutil.rmtree(layer)


@contextlib.contextmanager
def running_cluster(
    directory, certificates, layer, short_names, has_registration_block=False,
    has_acls=False, other_hosts=None, consul_authority=None, has_raft=False,
):
    """Both hosts with an unsealed Vault, but without a redirector or the ELB.

    With `short_names`, Consul knows each node by the first label of its name, which no certificate
    has, and no host resolves. With `has_registration_block`, a node stays in Consul at a SIGHUP.
    With `has_acls`, Consul denies by default, and Vault has `CONSUL_MASTER_TOKEN`. `other_hosts`
    are running systems, by address, that join the network. With `consul_authority`, Consul's agents
    serve HTTPS as well as HTTP. With `has_raft`, Vault stores its data in Raft and not in Consul.
    """
    cluster = openbao.Cluster(directory, certificates, size=0)
    hosts = cluster.nodes
    with contextlib.ExitStack() as stack:
        for name in ADDRESSES:
            node_name = name.partition(".")[0] if short_names else name
            booted = stack.enter_context(FreshSystem(SITE_SYSTEM, layer))
            hosts.append(Host(name, node_name, booted, directory / name, has_acls))
        stack.callback(save_journals, hosts, directory)
        stack.enter_context(private_network())
        lan = Lan(ELB_ADDRESS)
        for host in hosts:
            lan.connect(host.address, host.system.pid)
            host.upload(certificates)
            if consul_authority:
                host.give_consul_https(consul_authority)
        for address, other in (other_hosts or {}).items():
            lan.connect(address, other.pid)
        with concurrent.futures.ThreadPoolExecutor() as pool:
            list(pool.map(lambda host: host.start_servers(has_registration_block, has_raft), hosts))
        wait("Vault's start", lambda: all(map(cluster.health, hosts)))
        cluster.initialize()
        for host in hosts:
            cluster.unseal(host)
        active = wait("an active node", cluster.active)
        assert cluster.call(active, "POST", "sys/mounts/kv", {"type": "kv"}).status == 204
        wait("the active tag", lambda: "active" in active.listed("vault").get(active.node_name, []))
        if has_raft:
            wait("two voters", lambda: _voters(cluster, active) == len(hosts))
        yield cluster


def _voters(cluster: openbao.Cluster, active: Host) -> int:
    configuration = cluster.call(active, "GET", "sys/storage/raft/configuration")
    return sum(server["voter"] for server in configuration.body["data"]["config"]["servers"])


def save_journals(hosts, directory):
    for host in hosts:
        journal = host.system.run("journalctl", "--output=short-precise", check=False)
        (directory / f"{host.name}.log").write_text(journal)
    print(f"The hosts' journals and HAProxy's log are in {directory}.")

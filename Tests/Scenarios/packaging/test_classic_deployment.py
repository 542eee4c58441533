"""A site with a Classic ELB, Consul and 0.2.0 follows the migration and the README.

Two fresh hosts each run Vault and a Consul agent, of which the first is the only server. Only its
storage registers Vault in Consul. HAProxy imitates the ELB, on the test's own host.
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

import pytest

from harness import handbook, openbao, real
from harness.background import repeating
from harness.certs import Certificates
from harness.http import Connection
from harness.lan import Lan
from harness.metrics import Metrics
from harness.network import private_network
from harness.polling import wait_until
from harness.systemd import UNIT, FreshSystem, obstacle
from harness.terminal import Terminal

pytestmark = pytest.mark.packaging

PACKAGE = os.environ.get("REDIRECTOR_PACKAGE")
SYSTEM = os.environ.get("REDIRECTOR_SYSTEM")
ADDRESSES = {"vault-a.example.com": "192.0.2.1", "vault-b.example.com": "192.0.2.2"}
CONSUL_SERVER = "192.0.2.1"
ELB_NAME = "vault.example.com"
ELB_ADDRESS = "192.0.2.21"
UNIT_FILE = f"/etc/systemd/system/{UNIT}"

DEPLOYMENT = "Deploy with systemd, Consul and an ELB"
(README_UNIT,) = handbook.blocks("../README", DEPLOYMENT, "ini")
README_START, README_ROTATION = handbook.blocks("../README", DEPLOYMENT)
README_ELB = re.search(
    r"listener from (?P<listener>\d+) to (?P<port>\d+), and the check"
    r" `HTTP:(?P<check_port>\d+)(?P<path>\S+)` every (?P<interval>\d+) s,"
    r" with a timeout of (?P<timeout>\d+) s and both thresholds at (?P<threshold>\d+)",
    handbook.sections("../README")[DEPLOYMENT].replace("\n", " ")).groupdict()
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
"""


def wait(what, probe):
    """Polls slowly, to leave the CPU to the servers."""
    return wait_until(what, probe, seconds=120, interval=0.3)


class Host(openbao.Node):
    """A Vault node and the system that it runs on."""

    def __init__(self, name, system, directory):
        super().__init__(name, 8200, directory)
        directory.mkdir()
        self.address = ADDRESSES[name]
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

    def start_servers(self):
        names = "".join(f"{address} {name}\n" for name, address in ADDRESSES.items())
        self.write("/etc/hosts", f"127.0.0.1 localhost\n{names}")
        is_server = self.address == CONSUL_SERVER
        self.write("/etc/consul.json", json.dumps({
            "server": is_server, "bootstrap": is_server, "node_name": self.name,
            "retry_join": [CONSUL_SERVER], "retry_interval": "1s", "bind_addr": self.address,
            "data_dir": "/opt/consul", "disable_update_check": True,
            "performance": {"raft_multiplier": 1}}))
        self.write("/etc/vault.json", json.dumps({
            "api_addr": f"https://{self.name}:8200", "disable_mlock": True,
            "storage": {"consul": {"address": "127.0.0.1:8500"}},
            "listener": [{"tcp": {
                "address": "0.0.0.0:8200", "tls_cert_file": "/etc/vault.d/chain.pem",
                "tls_key_file": "/etc/vault.d/key.pem"}}]}))
        self.shell("""
            systemd-run --unit consul consul agent -config-file=/etc/consul.json
            apt-get install --yes --no-install-recommends python3 curl
            install -D -t /etc/vault.d chain.pem key.pem""")
        wait("Consul's leader", lambda: self.listed("consul"))
        self.shell("systemd-run --unit vault --setenv HOME vault server -config=/etc/vault.json")

    def listed(self, service):
        """The tags of each node that the local agent lists; None while the agent has no leader."""
        url = f"http://127.0.0.1:8500/v1/health/service/{service}"
        with contextlib.suppress(json.JSONDecodeError):
            entries = json.loads(self.shell(f"curl -sf {url}", check=False))
            return {entry["Node"]["Node"]: entry["Service"]["Tags"] for entry in entries}
        return None

    def has_warned(self):
        """Whether the running process has logged that Consul has lost the active node."""
        (invocation,) = self.system.show("InvocationID")
        journal = self.shell(f"journalctl _SYSTEMD_INVOCATION_ID={invocation}")
        return "event=active_node_deregistered " in journal

    def gauge(self):
        """Only set-up opens the admin port."""
        metrics = Metrics(self.shell("curl -sS http://127.0.0.1:9090/metrics"))
        return metrics("active_node_deregistered")

    def connect(self, certificates):
        return Connection(int(README_ELB["port"]), self.address, certificates.client_context())


class Elb:
    """Has one check for all hosts, and serves nobody when all of them fail that check."""

    def __init__(self, directory):
        self._file = directory / "haproxy.cfg"
        self._check = "tcp"
        self._map = directory / "backend.map"
        self._map.write_text(f"check {self._check}\n")
        self._file.write_text(HAPROXY.format(map=self._map, **README_ELB))

    def __enter__(self):
        with self._file.with_suffix(".log").open("w") as log:
            self._process = subprocess.Popen(["haproxy", "-db", "-f", self._file], stderr=log)
        return self

    def __exit__(self, *_):
        self._process.kill()
        self._process.wait()

    def check_by_http(self):
        self._check = "http"
        self.wait_until_healthy()
        assert self._command(f"set map {self._map} check {self._check}").strip() == ""

    @contextlib.contextmanager
    def out_of_rotation(self, host):
        """Lets open connections finish first, as connection draining does."""
        self._command(f"set server {self._check}/{host.name} state maint")
        wait("connections to finish", lambda: self._servers()[host.name]["scur"] == "0")
        yield
        self._command(f"set server {self._check}/{host.name} state ready")

    def wait_until_healthy(self):
        def is_healthy(server):
            return server["status"].startswith("UP") and server["check_status"].endswith("OK")

        wait("the ELB's checks", lambda: all(map(is_healthy, self._servers().values())))

    def connections(self):
        """How many each host has got from the present backend."""
        return {name: int(server["stot"]) for name, server in self._servers().items()}

    def _servers(self):
        rows = csv.DictReader(self._command("show stat").splitlines())
        return {row["svname"]: row for row in rows
                if row["# pxname"] == self._check and row["svname"] in ADDRESSES}

    def _command(self, line):
        with socket.socket(socket.AF_UNIX) as connection:
            # HAProxy pads an abstract name to the full size of sun_path.
            wait("HAProxy", lambda: connection.connect_ex("\0elb".ljust(108, "\0")) == 0)
            connection.sendall(f"{line}\n".encode())
            with connection.makefile() as response:
                return response.read()


class Clients:
    """Write a secret through the ELB, on new connections, and never retry."""

    def __init__(self, cluster):
        self._token = cluster.root_token
        self._tls = cluster.certificates.client_context()
        self._tls.set_ecdh_curve("prime256v1")
        self.calls = 0
        self.failures = []

    def call(self):
        try:
            redirect = self._write(ELB_NAME, ELB_ADDRESS, int(README_ELB["listener"]))
            assert redirect.status == 307, redirect.body
            node = urllib.parse.urlsplit(redirect["Location"])
            response = self._write(node.hostname, ADDRESSES[node.hostname], node.port)
            assert response.status == 204, response.body
        except Exception as error:
            self.failures.append(repr(error))
        self.calls += 1

    def _write(self, name, address, port):
        with Connection(port, address, self._tls, server_hostname=name) as connection:
            return connection.request("PUT", "/v1/kv/x", b'{"a": "b"}', X_Vault_Token=self._token)


def make_certificates(directory):
    return Certificates.make(directory, ELB_NAME, *ADDRESSES, *ADDRESSES.values())


def renew(certificates, directory):
    """Another certificate and key, from the same CA."""
    pair = shutil.ignore_patterns(certificates.chain.name, certificates.key.name)
    return make_certificates(shutil.copytree(certificates.directory, directory, ignore=pair))


@pytest.fixture
def layer(tmp_path):
    """Vault, Consul and 0.2.0, which the hosts share. Python is in apt's cache."""
    download = "apt-get install --yes --download-only --no-install-recommends python3"
    subprocess.run(
        ["chroot", SYSTEM, "sh", "-c", f"{download} || {{ apt-get update && {download}; }}"],
        check=True, stdout=subprocess.DEVNULL)
    layer = tmp_path / "layer"
    shutil.copytree(handbook.REPOSITORY / ".tools/seed", layer / "opt/seed")
    (layer / "usr/bin").mkdir(parents=True)
    for name in ("vault", "consul"):
        shutil.copy(real.program(name), layer / "usr/bin" / name)
    yield layer
    shutil.rmtree(layer)


@pytest.fixture
def cluster(layer, tmp_path):
    """The site before the migration, without its ELB."""
    assert obstacle() is None
    certificates = make_certificates(tmp_path / "certs")
    cluster = openbao.Cluster(tmp_path, certificates, size=0)
    hosts = cluster.nodes
    with contextlib.ExitStack() as stack:
        for name in ADDRESSES:
            system = stack.enter_context(FreshSystem(SYSTEM, layer))
            hosts.append(Host(name, system, tmp_path / name))
        stack.callback(save_journals, hosts, tmp_path)
        stack.enter_context(private_network())
        lan = Lan(ELB_ADDRESS)
        for host in hosts:
            lan.connect(host.address, host.system.pid)
            host.upload(certificates)
        with concurrent.futures.ThreadPoolExecutor() as pool:
            list(pool.map(Host.start_servers, hosts))
        wait("Vault's start", lambda: all(map(cluster.health, hosts)))
        cluster.initialize()
        for host in hosts:
            cluster.unseal(host)
        active = wait("an active node", cluster.active)
        assert cluster.call(active, "POST", "sys/mounts/kv", {"type": "kv"}).status == 204
        wait("the active tag", lambda: "active" in active.listed("vault").get(active.name, []))
        for host in hosts:
            host.write(UNIT_FILE, OLD_UNIT)
            host.shell("systemctl enable --now vault-redirector")
        for host in hosts:
            assert wait("0.2.0", lambda host=host: version(host, certificates)) == "0.2.0"
        yield cluster


def save_journals(hosts, directory):
    for host in hosts:
        journal = host.system.run("journalctl", "--output=short-precise", check=False)
        (directory / f"{host.name}.log").write_text(journal)
    print(f"The hosts' journals and HAProxy's log are in {directory}.")


def version(host, certificates):
    with contextlib.suppress(ConnectionError), host.connect(certificates) as connection:
        return json.loads(connection.request("GET", README_ELB["path"]).body)["version"]
    return None


def install_package(host, active):
    """The migration's first steps, while 0.2.0 still serves."""
    host.system.put(PACKAGE, "/root/vault-redirector_1.deb")
    host.shell(f"yes | {handbook.blocks('install', 'Debian package')[0]}")
    _, *targets = [host.shell(f"{OPTIONS}; {check}") for check in CHECKS]
    assert [f"{active.name}:8200" in target for target in targets] == [True, True], targets


def start_with_setup(host):
    # The old unit has the name of the package's.
    print(host.shell(f"{OPTIONS}; {SETUP} --force"))


def start_with_own_unit(host):
    host.write(UNIT_FILE, README_UNIT)
    host.shell(README_START)


def rotate(host, commands, renewed):
    before = host.system.show("InvocationID")
    host.upload(renewed)
    host.shell(commands)
    assert host.system.show("InvocationID") != before
    leaf = re.match(r"(?s).*?END.*?\n", renewed.chain.read_text())[0]
    with host.connect(renewed) as connection:
        assert connection.socket.getpeercert(binary_form=True) == ssl.PEM_cert_to_DER_cert(leaf)


def test_migration_rotations_and_a_sighup_to_vault_fail_no_call(cluster, tmp_path):
    hosts = with_setup, with_own_unit = cluster.nodes
    certificates, active = cluster.certificates, cluster.active()
    clients = Clients(cluster)

    def wait_until_both_serve():
        """What an operator waits for before the next host."""
        elb.wait_until_healthy()
        before = elb.connections()
        wait("calls to both hosts", lambda: clients.failures or all(
            count > before[name] + 5 for name, count in elb.connections().items()))
        assert clients.failures == []

    def rotate_one_at_a_time(renewed):
        for host, commands in ((with_setup, GUIDE_ROTATION), (with_own_unit, README_ROTATION)):
            rotate(host, commands, renewed)
            wait_until_both_serve()

    with Elb(tmp_path) as elb:
        elb.wait_until_healthy()
        with repeating(clients.call, clients.call, pause=0.1):
            for host, start in zip(hosts, (start_with_setup, start_with_own_unit), strict=True):
                install_package(host, active)
                with elb.out_of_rotation(host):
                    host.shell("systemctl disable --now vault-redirector")
                    start(host)
                assert version(host, certificates) not in (None, "0.2.0")
                wait_until_both_serve()
            elb.check_by_http()

            rotate_one_at_a_time(renew(certificates, tmp_path / "second"))
            assert not any(host.has_warned() for host in hosts)
            assert with_setup.gauge() == 0

            # As logrotate does.
            for host in hosts:
                host.shell("systemctl kill --signal HUP vault")
            wait("Vault to leave Consul", lambda: active.listed("vault") == {})
            wait("the warning", lambda: all(host.has_warned() for host in hosts))
            assert with_setup.gauge() == 1

            rotate_one_at_a_time(renew(certificates, tmp_path / "third"))
            assert active.listed("vault") == {}
            wait("the new processes' warning", lambda: all(host.has_warned() for host in hosts))
    print(f"{len(clients.failures)} of {clients.calls} calls failed")
    assert clients.failures == []

"""`apt install` and `vault-redirector-setup` are all that routine operations need to fail no call.

Three fresh hosts each run Vault or OpenBao with Raft's default timing, the redirector and, in one
variant, a Consul server. HAProxy is in front of them. The tests of a variant share
its hosts, and each leaves them healthy.

The tier runs every event in the first variant, and in another variant only the events in which
that variant differs. Naming this file runs every event in every variant. Two further sites have
one event each: a power loss with Consul storage, and the replacement of a host.
"""

import concurrent.futures
import contextlib
import csv
import dataclasses
import json
import os
import re
import shutil
import socket
import ssl
import statistics
import subprocess
import threading
import time
import urllib.parse

import pytest

from harness import handbook, openbao, real
from harness.alarms import assert_no_alarm, failed_units, refusals, run_tick
from harness.certs import Certificates
from harness.classic import DEPLOYMENT, SITE_SYSTEM
from harness.http import Connection
from harness.lan import Lan
from harness.network import private_network
from harness.polling import wait_until
from harness.pooling import KeptConnection
from harness.selection import named_paths
from harness.systemd import FreshSystem, obstacle

pytestmark = pytest.mark.packaging

PACKAGE = os.environ.get("REDIRECTOR_PACKAGE")
SYSTEM = os.environ.get("REDIRECTOR_SYSTEM")
ADDRESSES = {
    "vault-a.example.com": "192.0.2.1",
    "vault-b.example.com": "192.0.2.2",
    "vault-c.example.com": "192.0.2.3"}
SPARE = "vault-d.example.com"
EVERY_ADDRESS = ADDRESSES | {SPARE: "192.0.2.4"}
ALL_NODES = "vault-nodes.example.com"
BALANCER_NAME = "vault.example.com"
BALANCER = "192.0.2.21"
CERTIFIED_NAMES = (BALANCER_NAME, ALL_NODES, *EVERY_ADDRESS, *EVERY_ADDRESS.values())
CLIENTS_PER_SECOND = 10
POOLED_CLIENTS = 6

SETUP_WITH_SEED = (
    "vault-redirector-setup --balancer haproxy --cert-path chain.pem --key-path key.pem"
    f" --vault-cacert ca.pem --vault-seed https://{ALL_NODES}:8200 --pause {ALL_NODES}")
# The Python program's command line, and what a migration adds to it.
SETUP_WITH_CONSUL = (
    "vault-redirector-setup --balancer haproxy -S -P 8443 -c chain.pem -k key.pem 127.0.0.1:8500"
    f" --vault-cacert ca.pem --pause {ALL_NODES}")

RELAY = " --passthrough-listen :8082 --passthrough-proxy-protocol v2"

# These two follow the units of HashiCorp's packages, which do not order Vault after Consul.
VAULT_UNIT = """
[Unit]
Requires=network-online.target
After=network-online.target

[Service]
Type=notify
User=vault
ProtectSystem=full
ProtectHome=read-only
PrivateTmp=yes
PrivateDevices=yes
NoNewPrivileges=yes
ExecStart=/usr/bin/{program} server -config=/etc/vault.d/vault.json
{exec_stop}
KillMode=process
KillSignal=SIGINT
Restart=on-failure
RestartSec=5
TimeoutStopSec=30

[Install]
WantedBy=multi-user.target
"""
CONSUL_UNIT = """
[Unit]
Requires=network-online.target
After=network-online.target

[Service]
User=consul
ExecStart=/usr/bin/consul agent -config-file=/etc/consul.json
KillMode=process
KillSignal=SIGTERM
Restart=on-failure

[Install]
WantedBy=multi-user.target
"""


@dataclasses.dataclass(frozen=True)
class Variant:
    program: str = "vault"
    unit: str = "vault"
    exec_stop: str = ""
    has_consul: bool = False
    has_raft: bool = True  # Otherwise the storage is Consul.
    setup: str = SETUP_WITH_SEED
    port: int = 8080
    # Vault then listens only on its interface, and reads the PROXY header there.
    relays: bool = False
    has_spare: bool = False


VARIANTS = {
    "vault-seed": Variant(exec_stop="ExecStop=/bin/kill -INT $MAINPID"),
    "vault-consul": Variant(has_consul=True, setup=SETUP_WITH_CONSUL, port=8443),
    "openbao-seed": Variant(program="bao", unit="openbao"),
    "vault-relay": Variant(relays=True, setup=SETUP_WITH_SEED + RELAY)}
WHOLE_VARIANT = "vault-seed"
README_SETUP, _ = handbook.commands("../README", DEPLOYMENT)
CONSUL_STORAGE = Variant(
    has_consul=True, has_raft=False, setup=f"{README_SETUP} --hold 50", port=8443)
WITH_SPARE = Variant(
    has_spare=True,
    setup=f"install -D -m 600 -t redirector *.pem; cd redirector; {SETUP_WITH_SEED}")
SITES = VARIANTS | {"consul-storage": CONSUL_STORAGE, "spare": WITH_SPARE}


def differs_in(*variants):
    """Has the tier run a test in these variants too."""
    assert set(variants) <= set(VARIANTS)

    def record(test):
        test.differing_variants = variants
        return test

    return record


def pytest_generate_tests(metafunc):
    if metafunc.definition.get_closest_marker("parametrize"):
        return
    variants = list(VARIANTS)
    if metafunc.definition.path.resolve() not in named_paths(metafunc.config):
        variants = [WHOLE_VARIANT, *getattr(metafunc.function, "differing_variants", ())]
    metafunc.parametrize("site", variants, indirect=True, scope="module")


def wait(what, probe):
    """Polls slowly, to leave the CPU to the servers."""
    return wait_until(what, probe, seconds=180, interval=0.5)


class Host(openbao.Node):
    """A Vault node and the system that it runs on."""

    def __init__(self, name, system, directory):
        super().__init__(name, 8200, directory)
        directory.mkdir()
        self.address = EVERY_ADDRESS[name]
        self.system = system

    @property
    def api(self):
        return f"https://{self.address}:{self.port}"

    def shell(self, command):
        """Runs a command as root in /root, where it must succeed."""
        return self.system.run(
            "env", "--ignore-environment", "--chdir=/root", "HOME=/root", "PATH=/usr/sbin:/usr/bin",
            "bash", "-ec", command)

    def write(self, path, text):
        file = self.directory / os.path.basename(path)
        file.write_text(text)
        self.system.put(file, path)

    def upload(self, certificates):
        for file in (certificates.ca, certificates.chain, certificates.key):
            self.system.put(file, f"/root/{file.name}")

    def install_consul(self):
        self.write("/etc/consul.json", json.dumps({
            "server": True, "bootstrap_expect": 3, "retry_join": list(ADDRESSES.values()),
            "node_name": self.name, "bind_addr": self.address, "client_addr": "0.0.0.0",
            "data_dir": "/opt/consul", "disable_update_check": True}))
        self.write("/etc/systemd/system/consul.service", CONSUL_UNIT)
        self.shell("useradd --system --create-home --home-dir /opt/consul consul")
        self.shell("systemctl enable --now consul")

    def install_vault(self, variant):
        settings = {
            "api_addr": f"https://{self.name}:8200", "cluster_addr": f"https://{self.name}:8201",
            "disable_mlock": True, "ui": True,
            "storage": {"raft": {"path": "/opt/vault", "node_id": self.name}},
            "listener": [{"tcp": {
                "address": "0.0.0.0:8200", "tls_cert_file": "/etc/vault.d/chain.pem",
                "tls_key_file": "/etc/vault.d/key.pem"}}]}
        if variant.relays:
            settings["listener"][0]["tcp"] |= {
                "address": f"{self.address}:8200", "proxy_protocol_behavior": "allow_authorized",
                "proxy_protocol_authorized_addrs": list(ADDRESSES.values())}
            settings["cluster_addr"] = f"https://{self.address}:8201"
        if not variant.has_raft:
            settings["storage"] = {"consul": {"address": "127.0.0.1:8500"}}
        if variant.has_consul:
            settings["service_registration"] = {"consul": {"address": "127.0.0.1:8500"}}
        self.shell("""
            useradd --system --create-home --home-dir /opt/vault vault
            install -D -o vault -m 600 -t /etc/vault.d chain.pem key.pem""")
        self.write("/etc/vault.d/vault.json", json.dumps(settings))
        self.write(
            f"/etc/systemd/system/{variant.unit}.service",
            VAULT_UNIT.format(program=variant.program, exec_stop=variant.exec_stop))
        self.shell(f"systemctl enable --now {variant.unit}")


class Balancer:
    """HAProxy with the manual's configuration, and a socket that reports its health checks.

    It lacks the manual's backup servers, so it serves nobody once all checks fail.
    """

    def __init__(self, directory, port):
        self._socket = f"haproxy-{port}"  # An abstract one, private to this network namespace.
        self._file = directory / "haproxy.cfg"
        servers = "".join(f"  server {name} {each}:{port}\n" for name, each in ADDRESSES.items())
        servers += f"  server {SPARE} {EVERY_ADDRESS[SPARE]}:{port} disabled\n"
        manual = handbook.blocks("load-balancers", "HAProxy", "haproxy")[0]
        text, count = re.subn(r"(?m)(^ *server .*\n)+", servers, manual)
        assert count == 1
        self._file.write_text(
            f"global\n  maxconn 2000\n  stats socket abns@{self._socket} level admin\n{text}")

    def __enter__(self):
        with self._file.with_suffix(".log").open("w") as log:
            self._process = subprocess.Popen(["haproxy", "-db", "-f", self._file], stderr=log)
        return self

    def __exit__(self, *_):
        self._process.kill()
        self._process.wait()

    def healthy(self):
        """The names of the servers that get clients, and have passed their last check."""
        return {row["svname"] for row in csv.DictReader(self._command("show stat").splitlines())
                if row["status"] == "UP" and row["check_status"].endswith("L7OK")}

    def register(self, host):
        assert self._command(f"set server vault/{host.name} state ready").strip() == ""

    def deregister(self, host):
        assert self._command(f"set server vault/{host.name} state maint").strip() == ""

    def _command(self, line):
        """The response is empty until HAProxy listens."""
        with socket.socket(socket.AF_UNIX) as connection:
            # HAProxy pads an abstract name to the full size of sun_path.
            if connection.connect_ex(f"\0{self._socket}".ljust(108, "\0")) != 0:
                return ""
            connection.sendall(f"{line}\n".encode())
            with connection.makefile() as response:
                return response.read()


@dataclasses.dataclass
class Site:
    variant: Variant
    lan: Lan
    cluster: openbao.Cluster
    balancer: Balancer
    spare: Host | None = None  # It has booted, but has neither a network nor a server.

    @property
    def hosts(self):
        return self.cluster.nodes

    def active(self):
        return wait("an active node", self.cluster.active)

    def on_all_hosts_at_once(self, command):
        """With a passthrough port a restart drains, so there the hosts take turns."""
        if self.variant.relays:
            for host in self.hosts:
                host.shell(command)
                self.wait_until_healthy()
            return
        began = time.monotonic()
        with concurrent.futures.ThreadPoolExecutor() as pool:
            list(pool.map(lambda host: host.shell(command), self.hosts))
        print(f"{command}: {time.monotonic() - began:.1f} s")

    def processes(self):
        return {host.system.show("InvocationID")[0] for host in self.hosts}

    def standbys(self):
        active = self.active()
        return [host for host in self.hosts if host is not active]

    def boot(self, host):
        """Brings the network up before the services, as network-online.target would."""
        self.lan.connect(host.address, host.system.pid)
        host.shell("systemctl start multi-user.target")

    def consul_leader(self):
        """The leader's host, once every server has a vote and is healthy; otherwise None."""
        with contextlib.suppress(OSError), Connection(8500, self.hosts[0].address) as connection:
            connection.send(b"GET /v1/operator/autopilot/health HTTP/1.0\r\n\r\n")
            head, _, body = connection.read_to_end().partition(b"\r\n\r\n")
            if b" 200 " in head and json.loads(body)["FailureTolerance"] == 1:
                leaders = [each["Name"] for each in json.loads(body)["Servers"] if each["Leader"]]
                return next((host for host in self.hosts if host.name in leaders), None)
        return None

    def make_active_host_lead_consul(self):
        """The worst case: Consul cannot record Vault's failover while it has no leader itself."""
        if not self.variant.has_consul:
            return
        while (leader := wait("Consul's leader", self.consul_leader)) is not self.active():
            leader.shell("systemctl restart consul")
        self.wait_until_healthy()

    def is_vault_healthy(self):
        if not self.variant.has_raft:
            return sorted(self.cluster.health(host) or 0 for host in self.hosts) == [200, 429, 429]
        active = self.cluster.active()
        state = active and self.cluster.call(active, "GET", "sys/storage/raft/autopilot/state")
        return state and state.status == 200 and state.body["data"]["failure_tolerance"] == 1

    def wait_until_healthy(self):
        """What an operator waits for before the next host."""
        wait("Vault's autopilot", self.is_vault_healthy)
        if self.variant.has_consul:
            wait("Consul's autopilot", self.consul_leader)
        wait("HAProxy's checks", lambda: self.balancer.healthy() == {h.name for h in self.hosts})


@pytest.fixture(scope="module")
def certificates(tmp_path_factory):
    return Certificates.make(tmp_path_factory.mktemp("certs"), *CERTIFIED_NAMES)


@pytest.fixture(scope="module")
def renewed(certificates, tmp_path_factory):
    """Another certificate and key, from the same CA."""
    directory = tmp_path_factory.mktemp("renewed")
    shutil.copytree(certificates.directory, directory, dirs_exist_ok=True)
    (directory / certificates.chain.name).unlink()
    (directory / certificates.key.name).unlink()
    return Certificates.make(directory, *CERTIFIED_NAMES)


@contextlib.contextmanager
def server_programs(variant, layer):
    """A layer for FreshSystem, which the hosts share because the programs are large."""
    programs = layer / "usr/bin"
    programs.mkdir(parents=True)
    server = openbao.binary() if variant.program == "bao" else real.program("vault")
    shutil.copy(server, programs / variant.program)
    if variant.has_consul:
        shutil.copy(real.program("consul"), programs / "consul")
    try:
        yield layer
    finally:
        shutil.rmtree(layer)


def write_names(host, nodes):
    """`ALL_NODES` resolves to these hosts."""
    # The host's own name is as Debian's installer and cloud-init leave it.
    names = EVERY_ADDRESS | {"localhost": "127.0.0.1", BALANCER_NAME: BALANCER}
    lines = [f"{address} {name}\n" for name, address in (names | {host.name: "127.0.1.1"}).items()]
    host.write("/etc/hosts", "".join(lines + [f"{node.address} {ALL_NODES}\n" for node in nodes]))


def prepare_host(site, host, certificates):
    write_names(host, site.hosts)
    host.write("/etc/host.conf", "multi on\n")
    host.write("/etc/nsswitch.conf", "passwd: files\ngroup: files\nhosts: files\n")
    host.upload(certificates)
    site.boot(host)


def install_package(host):
    host.system.put(PACKAGE, "/root/package.deb")
    host.shell("apt install --yes ./package.deb")


def start_servers(site, certificates):
    """All that the hosts have before the redirector comes."""
    for host in site.hosts:
        prepare_host(site, host, certificates)
        if site.variant.has_consul:
            host.install_consul()
    if site.variant.has_consul:
        # The first node becomes the active one, which saves elections in the first test.
        leader = wait("Consul's leader", site.consul_leader)
        site.hosts.sort(key=lambda host: host is not leader)
    for host in site.hosts:
        host.install_vault(site.variant)
    site.cluster.initialize()
    if site.variant.has_raft:
        site.cluster.unseal_all()
    else:
        for host in site.hosts:
            site.cluster.unseal(host)
    assert site.cluster.call(site.active(), "POST", "sys/mounts/kv", {"type": "kv"}).status == 204
    assert site.cluster.call(site.active(), "PUT", "kv/x", {"value": "x"}).status == 204


@pytest.fixture(scope="module")
def site(request, certificates, tmp_path_factory):
    """The test itself runs on the balancer's host."""
    assert obstacle() is None
    variant = SITES[request.param]
    directory = tmp_path_factory.mktemp(request.param)
    # One site shows that apt installs all that the package needs.
    debian = SYSTEM if request.param == WHOLE_VARIANT else SITE_SYSTEM
    with contextlib.ExitStack() as stack:
        layer = stack.enter_context(server_programs(variant, directory / "layer"))
        cluster = openbao.Cluster(directory, certificates, size=0)
        for name in ADDRESSES:
            system = stack.enter_context(FreshSystem(debian, layer))
            cluster.nodes.append(Host(name, system, directory / name))
        spare = None
        if variant.has_spare:
            spare = Host(SPARE, stack.enter_context(FreshSystem(debian, layer)), directory / SPARE)
        stack.enter_context(private_network())
        site = Site(variant, Lan(BALANCER), cluster, Balancer(directory, variant.port), spare)
        stack.callback(save_journals, site, directory)
        start_servers(site, certificates)
        for host in site.hosts:
            install_package(host)
            print(host.shell(variant.setup))
        stack.enter_context(site.balancer)
        yield site


def save_journals(site, directory):
    for host in site.hosts:
        journal = host.system.run("journalctl", "--output=short-precise", check=False)
        (directory / f"{host.name}.log").write_text(journal)
    print(f"The hosts' journals and HAProxy's log are in {directory}.")


class Tally:
    """The calls of one kind of client."""

    def __init__(self):
        self.durations = []
        self.failures = []

    @property
    def calls(self):
        return len(self.durations) + len(self.failures)

    def report(self, title):
        durations = self.durations or [0]
        print(f"{title}: {len(self.failures)} of {self.calls} calls failed;"
              f" median {statistics.median(durations):.3f} s, slowest {max(durations):.1f} s")
        for failure in self.failures:
            print(failure)


class Load:
    """Two kinds of client, neither of which retries.

    `new` clients start at a fixed rate, however many wait, and each makes one call. `pooled`
    clients keep their connections to the balancer and to the nodes, and write once a second.
    """

    def __init__(self, site, event, per_second=CLIENTS_PER_SECOND):
        self._per_second = per_second
        self._site = site
        self._event = event
        self._tls = site.cluster.certificates.client_context()
        self._tls.set_ecdh_curve("prime256v1")
        self._calls = []
        self._stopped = threading.Event()
        self.new = Tally()
        self.pooled = Tally()

    def __enter__(self):
        self._site.wait_until_healthy()
        self._threads = concurrent.futures.ThreadPoolExecutor(1000)
        self._loops = [
            self._threads.submit(self._keep_calling, delay=number / POOLED_CLIENTS)
            for number in range(POOLED_CLIENTS)]
        # The pooled clients connect first, so that the round robin spreads them over all hosts.
        wait("the pooled clients", lambda: self.pooled.calls >= POOLED_CLIENTS)
        self._loops.append(self._threads.submit(self._arrive))
        self.wait_for_more()
        return self

    def __exit__(self, *_):
        self._stopped.set()
        for loop in self._loops:
            loop.result()
        self._threads.shutdown()
        self.new.report(self._event)
        self.pooled.report(f"{self._event}, pooled")

    @property
    def failures(self):
        """Without those of kept connections to a node, which only that node closes."""
        at_redirector = [each for each in self.pooled.failures if f" at {BALANCER_NAME}: " in each]
        return self.new.failures + at_redirector

    def wait_for_more(self):
        last = len(self._calls) + 2 * self._per_second
        wait("more calls", lambda: len(self._calls) > last and self._calls[last].done())

    def wait_for_pending(self):
        concurrent.futures.wait(list(self._calls))

    def wait_for_recovery(self):
        self._site.wait_until_healthy()
        self.wait_for_more()

    def _arrive(self):
        began = time.monotonic()
        calls = self._calls
        while not self._stopped.wait(began + len(calls) / self._per_second - time.monotonic()):
            is_write = len(calls) % 5 == 0
            calls.append(self._threads.submit(self._call, self._connect, is_write, self.new))

    def _keep_calling(self, delay):
        pool = {}

        def lease(name, port):
            if name not in pool:
                pool[name] = stack.enter_context(KeptConnection(lambda: self._connect(name, port)))
            return contextlib.nullcontext(pool[name])

        with contextlib.ExitStack() as stack:
            while not self._stopped.wait(delay):
                self._call(lease, True, self.pooled)
                delay = 1

    def _connect(self, name, port):
        address = BALANCER if name == BALANCER_NAME else EVERY_ADDRESS.get(name, name)
        return Connection(port, address, self._tls, server_hostname=name)

    def _call(self, connect, is_write, tally):
        def send(name, port):
            with connect(name, port) as connection:
                return connection.request(
                    "PUT" if is_write else "GET", "/v1/kv/x",
                    b'{"value": "x"}' if is_write else b"",
                    X_Vault_Token=self._site.cluster.root_token)

        began = time.time()
        name = BALANCER_NAME
        try:
            redirect = send(name, 443)
            assert redirect.status == 307, redirect.body
            node = urllib.parse.urlsplit(redirect["Location"])
            name = node.hostname
            response = send(name, node.port)
            assert response.status == (204 if is_write else 200), response.body
            tally.durations.append(time.time() - began)
        except Exception as error:
            # In the journals' format, to find its cause there.
            clock = f"{time.strftime('%T', time.localtime(began))}.{int(began % 1 * 1000):03}"
            tally.failures.append(f"{clock} +{time.time() - began:.1f} s at {name}: {error!r}")


# Consul's leader stops with the host; a redirector with a passthrough port drains as it stops.
@differs_in("vault-consul", "vault-relay")
def test_reboot_of_each_host_fails_no_call(site):
    site.make_active_host_lead_consul()
    with Load(site, "reboots") as load:
        for host in [site.active(), *site.standbys()]:
            host.system.shut_down()
            site.lan.disconnect(host.address)
            host.system.reset()
            # A real boot outlasts the election and the balancer's checks.
            site.active()
            wait("HAProxy's checks", lambda name=host.name: name not in site.balancer.healthy())
            load.wait_for_more()
            site.boot(host)
            site.cluster.unseal(host)
            load.wait_for_recovery()
    assert load.failures == []


# Each variant has its own source of the new leader, unit of Vault, or listener of Vault.
@differs_in("vault-consul", "openbao-seed", "vault-relay")
def test_rolling_restart_of_vault_fails_no_call(site):
    with Load(site, "rolling restart") as load:
        for host in [*site.standbys(), site.active()]:
            host.shell(f"systemctl restart {site.variant.unit}")
            site.cluster.unseal(host)
            load.wait_for_recovery()
    assert load.failures == []


def test_certificate_rotation_fails_no_call(site, certificates, renewed):
    def leaf(pair):
        return ssl.PEM_cert_to_DER_cert(re.match(r"(?s).*?END.*?\n", pair.chain.read_text())[0])

    assert leaf(renewed) != leaf(certificates)
    for host in site.hosts:
        host.system.put(renewed.chain, "/root/new-chain.pem")
        host.system.put(renewed.key, "/root/new-key.pem")
    with Load(site, "rotation") as load:
        site.on_all_hosts_at_once("vault-redirector-install-certificate new-{chain,key}.pem")
        site.on_all_hosts_at_once("systemctl restart vault-redirector")
        load.wait_for_recovery()
    assert load.failures == []
    for host in site.hosts:
        with Connection(site.variant.port, host.address, certificates.client_context()) as client:
            assert client.socket.getpeercert(binary_form=True) == leaf(renewed)


def test_package_upgrade_on_all_hosts_fails_no_call(site):
    before = site.processes()
    with Load(site, "package upgrade") as load:
        site.on_all_hosts_at_once("dpkg --install package.deb")
        load.wait_for_recovery()
    assert load.failures == []
    assert before.isdisjoint(site.processes())


# With a passthrough port, set-up restarts a service that drains.
@differs_in("vault-relay")
def test_changed_flag_on_all_hosts_fails_no_call(site):
    before = site.processes()
    with Load(site, "set-up") as load:
        site.on_all_hosts_at_once(f"{site.variant.setup} --hold-max 999")
        load.wait_for_recovery()
    assert load.failures == []
    assert before.isdisjoint(site.processes())


def restart_one_host_with_a_mistake(site, mistake, path, edit):
    """Breaks a file with the command `edit`, and then restores it. Returns the failed calls."""
    host = site.standbys()[0]
    with Load(site, f"wrong {mistake}") as load:
        host.shell(f"cp {path} good; {edit} {path}; systemctl restart vault-redirector || true")
        load.wait_for_more()
        assert host.name not in site.balancer.healthy()
        host.shell(f"cat good >{path}; systemctl restart vault-redirector")
        load.wait_for_recovery()
    return load.failures


def test_restart_of_one_host_with_a_wrong_key_fails_no_call(site):
    failures = restart_one_host_with_a_mistake(
        site, "key", "/etc/vault-redirector/key.pem", "openssl genpkey -algorithm ed25519 >")
    assert failures == []


# The wrong address is Consul's.
@differs_in("vault-consul")
def test_restart_of_one_host_with_a_wrong_discovery_address_fails_no_call(site):
    failures = restart_one_host_with_a_mistake(
        site, "discovery", "/etc/default/vault-redirector", "sed -i 's/:8[25]00/:8/'")
    assert failures == []


# With a passthrough port, the package restarts a service that drains.
@differs_in("vault-relay")
def test_rollback_and_upgrade_of_one_host_at_a_time_fail_no_call(site, old_package):
    host = site.standbys()[0]
    host.system.put(old_package, "/root/old.deb")
    with Load(site, "rollback and upgrade") as load:
        for package in ("old.deb", "package.deb"):
            host.shell(f"dpkg --force-confold --install {package}")
            load.wait_for_recovery()
            assert failed_units(host.system) == []
        assert_no_alarm(host.system)
    assert load.failures == []


# Each variant learns the node's name in its own way, or relays to the node.
@differs_in("vault-consul", "openbao-seed", "vault-relay")
def test_active_host_s_own_redirector_serves_under_its_loopback_name(site):
    site.wait_until_healthy()
    host = site.active()
    tls = site.cluster.certificates.client_context()
    with Connection(site.variant.port, host.address, tls) as client:
        assert client.request("GET", "/v1/kv/x")["Location"].startswith(f"https://{host.name}:")
    assert "ordering_cycle" not in host.shell("vault-redirector-diagnose")
    if not site.variant.relays:
        return

    def status_with_token_bound_to(network):
        site.cluster.call(host, "POST", "auth/token/roles/bound", {"token_bound_cidrs": [network]})
        token = site.cluster.call(host, "POST", "auth/token/create/bound", {"ttl": "1h"})
        with Connection(8082, host.address, tls) as client:
            return client.request(
                "GET", "/v1/kv/x", X_Vault_Token=token.body["auth"]["client_token"]).status

    assert status_with_token_bound_to(f"{BALANCER}/32") == 200
    assert status_with_token_bound_to("127.0.0.1/32") == 403


def test_change_of_the_nodes_ca_fails_no_call(site, certificates, tmp_path):
    trust_both, check, trust_new = handbook.blocks("certificates", "Change the nodes' CA")
    new = Certificates.make(tmp_path / "new", ALL_NODES, *ADDRESSES, *ADDRESSES.values())
    both = certificates.ca.read_text() + new.ca.read_text()
    # The first host changes the copy, as cluster-changes.md has it for a host without a source.
    edited = dict.fromkeys(site.hosts, "/root/") | {site.hosts[0]: "/etc/vault-redirector/"}
    # An earlier test may have added that flag.
    setup = f"{site.variant.setup} --unset hold-max"

    def change(old, new):
        def give_certificate(host):
            host.write("/root/node-chain.pem", new.chain.read_text())
            host.write("/root/node-key.pem", new.key.read_text())
            host.shell(f"""
                cat node-chain.pem >/etc/vault.d/chain.pem; cat node-key.pem >/etc/vault.d/key.pem
                systemctl kill -s HUP {site.variant.unit}""")

        def step(host, block):
            if edited[host] != "/root/":
                block = re.sub(
                    "vault-redirector-setup .*", "systemctl reload vault-redirector", block)
            output = host.shell(f"cd ca-change\n{block.replace('/root/redirector/', edited[host])}")
            # The timer may come after any step, and must neither undo nor refuse it.
            trusted = host.shell("cat /etc/vault-redirector/ca.pem")
            run_tick(host.system)
            assert host.shell("cat /etc/vault-redirector/ca.pem") == trusted
            assert refusals(host.system) is None
            return output.strip()

        # The page asks for a new directory with this one file. Vault's PKI writes no final newline.
        for host in site.hosts:
            host.shell("rm -rf ca-change; mkdir ca-change")
            host.write("/root/ca-change/new-ca.pem", new.ca.read_text().strip())
        first, second = site.standbys()
        # Too early, which the check reveals.
        give_certificate(first)
        wait("the check to fail", lambda: "untrusted" in second.shell(check))
        for host in site.hosts:
            assert step(host, trust_both) == "new-ca.pem: OK"
            # The previous change has recorded the source, so set-up keeps both CAs.
            host.shell(setup)
            assert new.ca.read_text().strip() in host.shell("cat /etc/vault-redirector/ca.pem")
        for node in (second, site.active()):
            give_certificate(node)
            for host in site.hosts:
                assert {line.split()[0] for line in host.shell(check).splitlines()} == {"OK"}
        for host in site.hosts:
            step(host, trust_new)
        for host in site.hosts:
            host.shell("cp ca-change/new-ca.pem ca.pem")
            process = host.system.show("MainPID")
            host.shell(site.variant.setup)
            assert host.system.show("MainPID") == process
            trusted = host.shell("cat /etc/vault-redirector/ca.pem")
            assert new.ca.read_text().strip() in trusted
            assert old.ca.read_text().strip() not in trusted
            assert_no_alarm(host.system)
        load.wait_for_recovery()

    # The test's own clients trust both from now on.
    old = Certificates(shutil.copytree(certificates.directory, tmp_path / "old"))
    certificates.ca.write_text(both)
    try:
        site.cluster.reload_authorities()
        with Load(site, "change of CA, and back") as load:
            change(old, new)
            change(new, old)
    finally:
        shutil.copy(old.ca, certificates.ca)
    assert load.failures == []


# Consul reports the new leader; OpenBao has its own command and election.
@differs_in("vault-consul", "openbao-seed")
def test_step_down_fails_no_call(site):
    with Load(site, "step-down") as load:
        active = site.active()
        [command] = handbook.blocks("operations", "Step down the active node")
        command = command.replace("vault-nodes.example.com", ALL_NODES)
        command = command.replace("https://vault-a.example.com:8200", active.api)
        command = command.replace("vault operator", f"{site.variant.program} operator")

        # Vault can accept a step-down and stay active.
        def has_stepped_down():
            print(active.shell(
                f"export VAULT_CACERT=ca.pem VAULT_TOKEN={site.cluster.root_token}\n{command}"))
            with contextlib.suppress(TimeoutError):
                return site.cluster.wait_for_active(other_than=active, seconds=30)

        wait("another active node", has_stepped_down)
        load.wait_for_recovery()
    assert load.failures == []


def lose_power_of_the_active_host(site, per_second):
    """Returns the failed calls of new clients. A connection that is kept dies with its host."""
    site.make_active_host_lead_consul()
    with Load(site, "power loss", per_second) as load:
        host = site.active()
        site.lan.disconnect(host.address)
        site.active()
        # Its peers cannot tell when it is killed. An earlier boot would take their CPU.
        host.system.reset()
        wait("HAProxy's checks", lambda: host.name not in site.balancer.healthy())
        load.wait_for_more()
        # An early return of the host must not rescue calls that are still trying to reach it.
        load.wait_for_pending()
        site.boot(host)
        site.cluster.unseal(host)
        load.wait_for_recovery()
    return load.new.failures


# Consul loses its leader at the same time.
@differs_in("vault-consul")
def test_power_loss_of_the_active_host_fails_at_most_three_calls(site):
    assert len(lose_power_of_the_active_host(site, CLIENTS_PER_SECOND)) <= 3


@pytest.mark.parametrize("site", ["consul-storage"], indirect=True, scope="module")
def test_power_loss_that_stalls_the_storage_sends_at_most_five_calls_to_the_dead_node(site):
    site.make_active_host_lead_consul()
    dead = site.active()
    failures = lose_power_of_the_active_host(site, per_second=5)
    at_dead_node = sum(f" at {dead.name}: " in failure for failure in failures)
    print(f"{at_dead_node} of them went to the dead node.")
    assert at_dead_node <= 5


def add_host(site, working, new, certificates):
    """Step 3 of "Replace a host"."""
    _, pack, unpack = handbook.blocks("hosts", "Add a host")
    prepare_host(site, new, certificates)
    new.install_vault(site.variant)
    working.shell(pack)
    new.system.put(f"/proc/{working.system.pid}/root/root/host.tar", "/root/host.tar")
    install_package(new)
    new.shell(unpack)
    leader = {"leader_api_addr": site.active().api, "leader_ca_cert": certificates.ca.read_text()}
    assert site.cluster.call(new, "POST", "sys/storage/raft/join", leader).status == 200
    site.cluster.unseal(new)
    site.hosts.append(new)


@pytest.mark.timeout(900)
@pytest.mark.parametrize("site", ["spare"], indirect=True, scope="module")
def test_replacing_the_leader_s_host_fails_no_call(site, certificates):
    state, list_peers, stop, remove_peer = handbook.commands("hosts", "Replace a host")
    drain = re.search(r"`(systemctl kill [^`]+)`", handbook.sections("hosts")["Drain a host"])
    disable, uninstall, delete = handbook.blocks("hosts", "Retire a host")
    new, desk = site.spare, site.standbys()[0]

    def vault(command):
        return desk.shell(
            f"export VAULT_ADDR=https://{BALANCER_NAME} VAULT_CACERT=ca.pem"
            f" VAULT_TOKEN={site.cluster.root_token}\n{command}")

    def wait_for_tolerance():
        wait("the tolerance", lambda: re.search(r"Failure Tolerance: +1", vault(state)))

    with Load(site, "replacement") as load:
        old = site.active()
        wait_for_tolerance()
        add_host(site, desk, new, certificates)
        for host in site.hosts:
            write_names(host, site.hosts)
        site.balancer.register(new)
        wait("the new voter", lambda: re.search(rf"(?m)^{SPARE} .* true$", vault(list_peers)))
        load.wait_for_recovery()

        wait_for_tolerance()
        old.shell(drain[1])
        site.balancer.deregister(old)
        load.wait_for_more()
        old.shell(disable)
        assert site.active() is old
        old.shell(stop)
        assert old.shell("journalctl -u vault -o cat").count(":9090: paused") == 3
        site.hosts.remove(old)
        vault(remove_peer.replace("OLD_NODE_ID", old.name))

        wait_for_tolerance()
        for host in site.hosts:
            write_names(host, site.hosts)
        old.shell(f"yes | {uninstall}{delete}")
        load.wait_for_recovery()
    assert load.failures == []
    assert old.name not in vault(list_peers)

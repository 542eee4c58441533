"""With the drop-in, a rolling `systemctl restart vault` fails no call on the client port.

Each of the three nodes and two redirectors is a host with its own systemd and address. The
election is forced to outlast the pause, so discovery must keep clients off the stopped node.
"""

import concurrent.futures
import contextlib
import json
import re
import shutil
import socket
import threading
import time
import urllib.parse

import pytest

from harness import openbao, real
from harness.certs import Certificates
from harness.http import Connection
from harness.network import private_network
from harness.polling import wait_until
from harness.switch import interface, switch
from harness.systemd import FILES, UNIT, Systemd, obstacle

pytestmark = [pytest.mark.slow, pytest.mark.skipif(obstacle() is not None, reason=str(obstacle()))]

NODES = ["192.0.2.1", "192.0.2.2", "192.0.2.3"]
REDIRECTORS = ["192.0.2.11", "192.0.2.12"]
CLIENT = "192.0.2.21"
CONSUL = REDIRECTORS[0]
GATE_PORT = 9000
CLIENTS_PER_SECOND = 20
# A pause lasts 5 s.
FREEZE_SECONDS = 6
CHAIN = "/etc/vault-redirector/chain.pem"
KEY = "/etc/vault-redirector/key.pem"

# It stops Vault as the unit of HashiCorp's packages does.
VAULT_UNIT = """
[Service]
Type=notify
ExecStart=/usr/local/bin/vault server -config=/etc/vault.json
KillMode=process
KillSignal=SIGINT
TimeoutStopSec=30
DynamicUser=yes
SupplementaryGroups=ssl-cert
StateDirectory=vault
Environment=HOME=/var/lib/vault
"""
CONSUL_UNIT = f"""
[Service]
ExecStart=/usr/local/bin/consul agent -server -bootstrap -node=consul -bind={CONSUL} \\
  -client=0.0.0.0 -data-dir=/var/lib/consul -hcl=disable_update_check=true \\
  -hcl=performance{{raft_multiplier=1}}
DynamicUser=yes
StateDirectory=consul
"""
# It runs after the pause, and delays the signal until the test closes the connection.
GATE = f"""
[Service]
ExecStop=-/bin/bash -c 'read </dev/tcp/{CLIENT}/{GATE_PORT}'
"""


class Node(openbao.Node):
    @property
    def api(self):
        return f"https://{self.name}:{self.port}"


def uses_consul(mode):
    return mode.startswith("consul")


def options(mode):
    trust = "--vault-cacert /etc/vault-redirector/ca.pem"
    if not uses_consul(mode):
        nodes = " ".join(f"--{mode} https://{address}:8200" for address in NODES)
        return f"-v -c {CHAIN} -k {KEY} {trust} {nodes}"
    defaults = re.search(r'^Environment="OPTIONS=(.*)"$', (FILES / UNIT).read_text(), re.M)[1]
    defaults = defaults.replace("127.0.0.1:8500", f"{CONSUL}:8500")
    return f"{defaults} --verify-target {trust}" if mode == "consul-verify-target" else defaults


def install_consul(root):
    shutil.copy(real.program("consul"), root / "usr/local/bin/consul")
    (root / "etc/systemd/system/consul.service").write_text(CONSUL_UNIT)


def install_vault(root, address, mode):
    shutil.copy(real.program("vault"), root / "usr/local/bin/vault")
    # An unseal triples Raft's timeouts. At the default of 5, the election could outlast the hold.
    raft = {"path": "/var/lib/vault", "node_id": address, "performance_multiplier": "2"}
    settings = {
        "api_addr": f"https://{address}:8200", "cluster_addr": f"https://{address}:8201",
        "disable_mlock": True, "ui": True, "storage": {"raft": raft},
        "listener": [
            {"tcp": {"address": f"{address}:8200", "tls_cert_file": CHAIN, "tls_key_file": KEY}}]}
    if uses_consul(mode):
        settings["service_registration"] = {"consul": {"address": f"{CONSUL}:8500"}}
    (root / "etc/vault.json").write_text(json.dumps(settings))
    (root / "etc/hosts").write_text("".join(f"{each} redirectors.test\n" for each in REDIRECTORS))
    (root / "etc/host.conf").write_text("multi on\n")
    (root / "etc/nsswitch.conf").write_text("hosts: files\n")
    shutil.copy(FILES / "vault-redirector-pause", root / "usr/local/bin")
    units = root / "etc/systemd/system"
    (units / "vault.service").write_text(VAULT_UNIT)
    (units / "vault.service.d").mkdir()
    (units / "vault.service.d/pause-redirectors.conf").write_text(
        (FILES / "pause-redirectors.conf").read_text().replace("127.0.0.1", "redirectors.test"))
    (units / "vault.service.d/wait-for-test.conf").write_text(GATE)


@pytest.fixture(scope="module")
def certificates(tmp_path_factory):
    return Certificates.make(tmp_path_factory.mktemp("certs"), *NODES, *REDIRECTORS)


@pytest.fixture
def machines(mode, round_trip_ms, binary, certificates, tmp_path):
    """By address. The test itself runs on the clients' host."""
    machines = {}
    devices = {}
    with contextlib.ExitStack() as stack:
        for address in NODES + REDIRECTORS:
            root = tmp_path / address
            machine = Systemd(root, binary, certificates)
            stack.callback(shutil.rmtree, root / "usr")  # Vault's binary is large.
            machine.replace(ca=certificates.ca)
            if address in NODES:
                install_vault(root, address, mode)
            if address == CONSUL and uses_consul(mode):
                install_consul(root)
            machines[address] = stack.enter_context(machine)
            devices[address] = stack.enter_context(interface(address))
        stack.enter_context(private_network())
        devices[CLIENT] = stack.enter_context(interface(CLIENT))
        stack.enter_context(switch(devices, round_trip_ms=round_trip_ms))
        yield machines
        for machine in machines.values():
            print(machine.run(
                "journalctl", "--no-pager", "--output=short-precise",
                "--grep=:9090: |event=(pause|failover|active_node)_|SIG(STOP|CONT)", check=False))


@pytest.fixture
def cluster(mode, machines, certificates, tmp_path):
    if uses_consul(mode):
        machines[CONSUL].run("systemctl", "start", "consul")
        wait_until("Consul's leader", lambda: CONSUL in machines[CONSUL].run(
            "curl", "--silent", "--noproxy", "*", f"{CONSUL}:8500/v1/status/leader", check=False),
            interval=0.2)
    cluster = openbao.Cluster(tmp_path, certificates, size=0)
    for address in NODES:
        machines[address].run("systemctl", "start", "vault")
        cluster.nodes.append(Node(address, 8200, tmp_path / address))
    cluster.initialize()
    cluster.unseal_all()
    active = cluster.wait_for_active()
    assert cluster.call(active, "POST", "sys/mounts/kv", {"type": "kv"}).status == 204
    assert cluster.call(active, "PUT", "kv/x", {"value": "x"}).status == 204
    admin = "--admin :9090 --admin-allow-remote"
    for address in REDIRECTORS:
        machines[address].add(f'[Service]\nEnvironment="OPTIONS={admin} {options(mode)}"\n')
        machines[address].systemctl("start")
        machines[address].wait_for_event("active_node_changed")
    return cluster


@contextlib.contextmanager
def clients(cluster):
    """Starts calls at a fixed rate, however many wait. Yields a future of each one's duration."""
    tls = cluster.certificates.client_context()
    tls.set_ecdh_curve("prime256v1")
    calls = []
    stopped = threading.Event()

    def send(host, port, is_write):
        with Connection(port, host, tls, server_hostname=host) as connection:
            return connection.request(
                "PUT" if is_write else "GET", "/v1/kv/x", b'{"value": "x"}' if is_write else b"",
                X_Vault_Token=cluster.root_token)

    def call(number):
        began = time.monotonic()
        is_write = number % 5 == 0
        redirect = send(REDIRECTORS[number % 2], Systemd.port, is_write)
        assert redirect.status == 307
        node = urllib.parse.urlsplit(redirect["Location"])
        response = send(node.hostname, node.port, is_write)
        assert response.status == (204 if is_write else 200), response.body
        return time.monotonic() - began

    def arrive():
        began = time.monotonic()
        while not stopped.wait(began + len(calls) / CLIENTS_PER_SECOND - time.monotonic()):
            calls.append(pool.submit(call, len(calls)))

    with concurrent.futures.ThreadPoolExecutor(2000) as pool:
        arrivals = pool.submit(arrive)
        try:
            yield calls
        finally:
            stopped.set()
            arrivals.result()


def wait_for_more(calls):
    last = len(calls) + 2 * CLIENTS_PER_SECOND
    wait_until("more calls", lambda: len(calls) > last and calls[last].done())


def restart_with_slow_election(machine, standbys):
    """Freezes the standbys just before the active node gets its signal.

    Any earlier, the writes in flight would lack a quorum. Any later, a standby could have won.
    """
    with socket.create_server((CLIENT, GATE_PORT)) as gate:
        gate.settimeout(60)
        machine.run("systemctl", "restart", "--no-block", "vault")
        with gate.accept()[0]:
            for standby in standbys:
                standby.run("systemctl", "kill", "--signal=STOP", "vault")
    time.sleep(FREEZE_SECONDS)
    for standby in standbys:
        standby.run("systemctl", "kill", "--signal=CONT", "vault")
    machine.run("systemctl", "start", "vault")  # Waits for the restart.


@pytest.mark.alone
@pytest.mark.parametrize(("mode", "round_trip_ms"), [
    ("vault-addr", 0), ("vault-seed", 30), ("consul", 0), ("consul-verify-target", 0)])
def test_a_rolling_restart_fails_no_call(many_descriptors, machines, cluster):
    active = cluster.wait_for_active()
    standbys = [node for node in cluster.nodes if node is not active]
    with clients(cluster) as calls:
        wait_for_more(calls)
        for node in [*standbys, active]:
            cluster.wait_until_whole()
            if node is active:
                restart_with_slow_election(
                    machines[node.name], [machines[standby.name] for standby in standbys])
            else:
                machines[node.name].run("systemctl", "restart", "vault")
            cluster.unseal(node)
            wait_for_more(calls)
            for address in REDIRECTORS:
                pauses = machines[address].journal().count("event=pause_started ")
                assert pauses == (1 if node is active else 0)

    failures = [call.exception() for call in calls if call.exception()]
    longest = max(call.result() for call in calls if not call.exception())
    print(f"{len(failures)} of {len(calls)} calls failed; the longest took {longest:.1f} s")
    assert failures == []
    for address in REDIRECTORS:
        machines[address].wait_for_event("failover_completed")

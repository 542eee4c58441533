"""With the drop-in, a rolling `systemctl restart vault` fails no call on the redirect port.

Each of the three nodes and two redirectors is a host with its own systemd and address.
"""

import concurrent.futures
import contextlib
import json
import shutil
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
from harness.systemd import FILES, Systemd, obstacle

pytestmark = [pytest.mark.slow, pytest.mark.skipif(obstacle() is not None, reason=str(obstacle()))]

NODES = ["192.0.2.1", "192.0.2.2", "192.0.2.3"]
REDIRECTORS = ["192.0.2.11", "192.0.2.12"]
CLIENT = "192.0.2.21"
CLIENTS_PER_SECOND = 50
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


class Node(openbao.Node):
    @property
    def api(self):
        return f"https://{self.name}:{self.port}"


def install_vault(root, address):
    (root / "etc/vault.json").write_text(json.dumps({
        "api_addr": f"https://{address}:8200", "cluster_addr": f"https://{address}:8201",
        "disable_mlock": True, "storage": {"raft": {"path": "/var/lib/vault", "node_id": address}},
        "listener": [
            {"tcp": {"address": f"{address}:8200", "tls_cert_file": CHAIN, "tls_key_file": KEY}}]}))
    (root / "etc/hosts").write_text("".join(f"{each} redirectors.test\n" for each in REDIRECTORS))
    (root / "etc/host.conf").write_text("multi on\n")
    (root / "etc/nsswitch.conf").write_text("hosts: files\n")
    shutil.copy(FILES / "vault-redirector-pause", root / "usr/local/bin")
    units = root / "etc/systemd/system"
    (units / "vault.service").write_text(VAULT_UNIT)
    (units / "vault.service.d").mkdir()
    (units / "vault.service.d/pause-redirectors.conf").write_text(
        (FILES / "pause-redirectors.conf").read_text().replace("127.0.0.1", "redirectors.test"))


@pytest.fixture(scope="module")
def certificates(tmp_path_factory):
    return Certificates.make(tmp_path_factory.mktemp("certs"), *NODES, *REDIRECTORS)


@pytest.fixture(params=[0, 30], ids="{}ms".format)
def machines(request, binary, certificates, tmp_path):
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
                shutil.copy(real.program("vault"), root / "usr/local/bin/vault")
                install_vault(root, address)
            machines[address] = stack.enter_context(machine)
            devices[address] = stack.enter_context(interface(address))
        stack.enter_context(private_network())
        devices[CLIENT] = stack.enter_context(interface(CLIENT))
        stack.enter_context(switch(devices, round_trip_ms=request.param))
        yield machines
        for machine in machines.values():
            print(machine.run(
                "journalctl", "--no-pager", "--grep=:9090: |event=(pause|failover)_", check=False))


@pytest.fixture
def cluster(machines, certificates, tmp_path):
    cluster = openbao.Cluster(tmp_path, certificates, size=0)
    for address in NODES:
        machines[address].run("systemctl", "start", "vault")
        cluster.nodes.append(Node(address, 8200, tmp_path / address))
    cluster.initialize()
    cluster.unseal_all()
    active = cluster.wait_for_active()
    assert cluster.call(active, "POST", "sys/mounts/kv", {"type": "kv"}).status == 204
    assert cluster.call(active, "PUT", "kv/x", {"value": "x"}).status == 204
    options = f"-v -c {CHAIN} -k {KEY} --vault-cacert /etc/vault-redirector/ca.pem"
    options += " --admin :9090 --admin-allow-remote"
    options += "".join(f" --vault-addr {node.api}" for node in cluster.nodes)
    for address in REDIRECTORS:
        machines[address].add(f'[Service]\nEnvironment="OPTIONS={options}"\n')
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


@pytest.mark.alone
def test_a_rolling_restart_fails_no_call(many_descriptors, machines, cluster):
    active = cluster.wait_for_active()
    standbys = [node for node in cluster.nodes if node is not active]
    with clients(cluster) as calls:
        wait_for_more(calls)
        for node in [*standbys, active]:
            cluster.wait_until_whole()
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

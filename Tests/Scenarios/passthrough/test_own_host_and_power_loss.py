"""A node under this host's own name, and a node whose host is gone, with real kernels."""

import json
import re
import socket
import subprocess

import pytest

from harness.certs import Certificates
from harness.http import Connection
from harness.network import private_network
from harness.polling import wait_until
from harness.vault import StandInVault

OWN = "192.0.2.1"
NAME = "vault.test"


@pytest.fixture(scope="module")
def named(tmp_path_factory):
    return Certificates.make(tmp_path_factory.mktemp("named"), NAME, OWN)


@pytest.fixture
def network():
    with private_network(lan=[f"{OWN}/24"]):
        yield


def diagnose(binary, hosts, certificates, *arguments):
    done = subprocess.run(
        [*hosts.prefix, binary, "--diagnose", "--json", "--vault-cacert", certificates.ca,
         *arguments], capture_output=True, text=True, check=False)
    return json.loads(done.stdout)


def test_node_on_the_interface_is_found_under_a_loopback_name(
    network, binary, passthrough, hosts, named,
):
    hosts.say("127.0.1.1")
    with StandInVault(named, host=OWN) as node:
        node.leader = f"https://{NAME}:{node.port}"
        run = passthrough(
            "--vault-seed", node.origin, "--vault-cacert", named.ca, prefix=hosts.prefix)
        assert node.leader in run.wait_for_event("active_node_changed")
        with Connection(run.passthrough_port, tls=named.client_context()) as client:
            assert client.request("GET", "/v1/sys/health").status == 200

        relay = ("--passthrough-listen", ":8082", "--passthrough-proxy-protocol", "off")
        report = diagnose(binary, hosts, named, "--vault-seed", node.origin, *relay)
        assert report["status"] != "fail", report
        report = diagnose(binary, hosts, named, "--vault-addr", node.leader)
        assert report["status"] == "fail" and "/etc/hosts" in json.dumps(report), report


@pytest.mark.parametrize(("listen", "status"), [(":8082", "fail"), ("127.0.0.1:8082", "warn")])
def test_diagnosis_fails_if_remote_clients_would_come_from_loopback(
    network, binary, hosts, named, listen, status,
):
    hosts.say("127.0.1.1")
    with StandInVault(named, host="127.0.1.1") as node:
        report = diagnose(binary, hosts, named, "--vault-addr", f"https://{NAME}:{node.port}",
                          "--passthrough-listen", listen, "--passthrough-proxy-protocol", "off")
    assert report["status"] == status and "/etc/hosts" in json.dumps(report), report


@pytest.fixture
def relayed(network, passthrough, named, stack):
    """The leader, and a TLS client that keeps its connection."""
    leader = stack.enter_context(StandInVault(named, host=OWN))
    standby = stack.enter_context(StandInVault(named, 429))
    run = passthrough("--vault-addr", f"{leader.origin},{standby.origin}",
                      "--vault-cacert", named.ca, "--probe-timeout", "1")
    run.wait_for_event("active_node_changed")
    # As long as the node may owe a response, only its kernel can end this relay.
    client = stack.enter_context(Connection(run.passthrough_port, tls=named.client_context()))
    # Keepalive never probes a connection with unacknowledged bytes, such as the handshake's last.
    for side in (f"dport :{run.passthrough_port}", f"sport :{run.passthrough_port}",
                 f"dport :{leader.port}"):
        wait_until(f"empty queues at {side}", lambda side=side: has_empty_queues(side))
    return leader, client


def has_empty_queues(side):
    """What the client has not read, such as session tickets, does not count."""
    lines = subprocess.check_output(["ss", "-Htn", *side.split()], text=True).splitlines()
    return all(line.split()[1 if side.startswith("sport") else 2] == "0" for line in lines)


def test_relay_to_a_host_without_power_is_reset(relayed):
    _, client = relayed
    subprocess.run(["ip", "address", "delete", f"{OWN}/24", "dev", "lan"], check=True)
    with socket.socket(fileno=socket.dup(client.socket.fileno())) as raw:
        raw.settimeout(60)
        with pytest.raises(ConnectionResetError):
            while raw.recv(4096):
                pass


def test_relay_to_a_live_kernel_stays_and_its_probes_end_with_the_node_s_return(relayed):
    leader, client = relayed

    def is_probed_each_second():
        listed = subprocess.check_output(["ss", "-tno", "dport", f":{leader.port}"], text=True)
        return re.search(r"keepalive,(\d+ms|1sec),", listed)

    leader.probe_gate.clear()
    wait_until("fast keepalive", is_probed_each_second)
    leader.probe_gate.set()
    wait_until("the usual keepalive", lambda: not is_probed_each_second())
    assert client.request("GET", "/v1/sys/health").status == 200

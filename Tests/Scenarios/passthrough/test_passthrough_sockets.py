"""What a relay costs in the kernel: socket buffers and local ports."""

import contextlib
import re
import select
import socket
import ssl
import subprocess
import threading

import pytest

from harness.consul import entry
from harness.http import Connection
from harness.metrics import wait_for_count
from harness.polling import wait_until
from harness.tcp import RESPONSE, receive

KIB, MIB = 1 << 10, 1 << 20
FIXED = 128 * KIB


def ss(*words) -> str:
    return subprocess.check_output(["ss", "-Htn", *map(str, words)], text=True, timeout=30)


def memory(peer: socket.socket) -> dict[str, int]:
    """The `skmem` fields of the relay's socket that is connected to `peer`."""
    text = ss("-m", f"sport = :{peer.getpeername()[1]} and dport = :{peer.getsockname()[1]}")
    fields = re.search(r"skmem:\((.*)\)", text)[1]
    return {name: int(value) for name, value in re.findall(r"([a-z]+)(\d+)", fields)}


def is_fixed(client: socket.socket, server: socket.socket) -> bool:
    """Of the direction from the node to the client."""
    return (memory(server)["rb"], memory(client)["tb"]) == (FIXED, FIXED)


def fill(sender: socket.socket):
    """Sends until the relay is blocked."""
    while select.select([], [sender], [], 0.2)[1]:
        sender.send(bytes(64 * KIB))


@pytest.fixture
def one_permit(relaying, node):
    """A run whose memory budget lets one direction of one relay autotune."""
    return relaying(node, "--max-connections", 16, prefix=("prlimit", f"--data={96 * MIB}"))


def test_a_transfer_autotunes_and_its_unsent_bytes_are_bounded(relaying, node, served):
    client, server = served(relaying(node))
    sender = threading.Thread(target=server.sendall, args=[bytes(8 * MIB)])
    sender.start()
    assert len(receive(client, 8 * MIB)) == 8 * MIB
    sender.join()
    fill(server)
    assert memory(client)["tb"] > 2 * FIXED
    assert memory(client)["w"] < MIB + 2 * FIXED


@pytest.mark.no_sanitizer("limits the address space")
def test_transfers_beyond_the_budget_get_fixed_buffers(one_permit, served):
    pairs = [served(one_permit) for _ in range(3)]
    for _, server in pairs:
        fill(server)
    assert [is_fixed(*pair) for pair in pairs] == [False, True, True]
    for client, server in pairs[1:]:
        # The kernel lets a queue exceed its limit by one segment.
        assert memory(server)["r"] + memory(client)["w"] <= 2 * (FIXED + 64 * KIB)


def test_a_pause_does_not_shrink_the_receive_buffer(relaying, node, served):
    client, server = served(relaying(node))
    sender = threading.Thread(target=server.sendall, args=[bytes(8 * MIB)])
    sender.start()
    assert len(receive(client, 8 * MIB)) == 8 * MIB
    sender.join()
    grown = memory(server)["rb"]
    wait_until("a fixed send buffer", lambda: memory(client)["tb"] == FIXED, 30, interval=0.2)
    assert memory(server)["rb"] >= grown > FIXED


@pytest.mark.no_sanitizer("limits the address space")
def test_a_closed_relay_returns_its_large_buffers(one_permit, served):
    client, server = served(one_permit)
    fill(server)
    client.close()
    wait_for_count(one_permit, "passthrough_connections_closed_total", 1)
    client, server = served(one_permit)
    fill(server)
    assert not is_fixed(client, server)


def time_wait_towards(port: int) -> list[str]:
    return ss("state", "time-wait", f"dport = :{port}").splitlines()


def test_a_client_that_has_gone_leaves_no_time_wait(relaying, node, served):
    run, before = relaying(node), set(time_wait_towards(node.port))
    for _ in range(20):
        client, server = served(run)
        client.close()
        with server, contextlib.suppress(ConnectionResetError):
            assert server.recv(len(RESPONSE)) == b""
    wait_for_count(run, "passthrough_connections_closed_total", 20, reason="completed")
    assert set(time_wait_towards(node.port)) <= before


def test_a_close_notify_leaves_no_time_wait(passthrough, consul, vault, certificates):
    consul.set([entry("vault-a", port=vault.port)])
    run = passthrough("--hold", 60, "-IS", consul.address)
    before = set(time_wait_towards(vault.port))
    for _ in range(20):
        with Connection(run.passthrough_port, tls=certificates.client_context()) as client:
            assert client.request("GET", "/v1/sys/health").status == 200
            # As Go does, send the alert and close, without waiting for the node's.
            client.socket.setblocking(False)
            with contextlib.suppress(ssl.SSLError, ConnectionError):
                client.socket.unwrap()
    wait_for_count(run, "passthrough_connections_closed_total", 20)
    assert set(time_wait_towards(vault.port)) <= before

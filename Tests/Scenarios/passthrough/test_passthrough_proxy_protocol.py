"""The node gets the client's address in a PROXY header, also from behind a load balancer."""

import socket
import struct

import pytest

from harness import proxy, rights
from harness.metrics import wait_for_count, wait_for_passthrough_closes
from harness.tcp import REQUEST, exchange, is_dropped, receive

BALANCED = ("--proxy-protocol", "any", "--proxy-protocol-from", "127.0.0.1")
each_version = pytest.mark.parametrize("version", ["v1", "v2"])


def read_header(server, version):
    """The source and the destination, each as (host, port). Reads no byte beyond the header."""
    if version == "v1":
        line = b""
        while not line.endswith(b"\r\n"):
            line += receive(server, 1) or pytest.fail(f"closed after {line}")
        word, family, *hosts, source_port, port = line[:-2].decode().split(" ")
        assert word == "PROXY"
        assert [family] * 2 == ["TCP6" if ":" in host else "TCP4" for host in hosts]
        return (hosts[0], int(source_port)), (hosts[1], int(port))
    signature, command, family, length = struct.unpack("!12sBBH", receive(server, 16))
    assert (signature, command) == (proxy.SIGNATURE, proxy.PROXY)
    family, layout = {
        proxy.TCP4: (socket.AF_INET, "!4s4sHH"), proxy.TCP6: (socket.AF_INET6, "!16s16sHH")}[family]
    *hosts, source_port, port = struct.unpack(layout, receive(server, length))
    hosts = [socket.inet_ntop(family, host) for host in hosts]
    return (hosts[0], source_port), (hosts[1], port)


@each_version
@pytest.mark.parametrize("listen, host, source, node_host", [
    ("127.0.0.1:0", "127.0.0.1", "127.0.0.7", "127.0.0.1"),
    pytest.param("127.0.0.1:0", "127.0.0.1", "127.0.0.7", "::1", marks=rights.IPV6.mark),
    (":0", "127.0.0.1", "127.0.0.7", "127.0.0.1"),
    pytest.param("[::1]:0", "::1", "::1", "127.0.0.1", marks=rights.IPV6.mark),
])
def test_the_header_has_both_addresses(
    relaying, tcp_node, connect, version, listen, host, source, node_host
):
    node = tcp_node(node_host)
    run = relaying(node, "--passthrough-proxy-protocol", version, listen=listen)
    client, server = connect(run, host, source), node.accept()
    assert read_header(server, version) == (client.getsockname()[:2], client.getpeername()[:2])
    assert receive(server, len(REQUEST)) == REQUEST
    exchange(client, server)


@each_version
def test_the_original_client_is_passed_on(relaying, node, connect, version):
    run = relaying(node, *BALANCED, "--passthrough-proxy-protocol", version)
    for source, header in [
        ("192.0.2.7", proxy.v1()),
        ("2001:db8::7", proxy.v1("2001:db8::7")),
        ("192.0.2.7", proxy.v2(tlvs=proxy.tlv(0xEA, b"vpce"), checksum=True)),
        ("2001:db8::7", proxy.v2(family=proxy.TCP6, source="2001:db8::7")),
    ]:
        client = connect(run, data=header + b"hello")
        server = node.accept()
        assert read_header(server, version)[0] == (source, 5678)
        assert receive(server, 5) == b"hello"
        exchange(client, server)


@pytest.mark.parametrize("header", [b"PROXY UNKNOWN\r\n", proxy.v2(proxy.LOCAL, proxy.UNSPEC)])
def test_a_header_without_an_address_means_the_peer(relaying, node, connect, header):
    run = relaying(node, *BALANCED, "--passthrough-proxy-protocol", "v2")
    client = connect(run, data=header + REQUEST)
    assert read_header(node.accept(), "v2")[0] == client.getsockname()


def test_a_split_header_is_consumed_and_not_relayed(relaying, node, connect):
    run = relaying(node, *BALANCED)
    header = proxy.v2()
    client = connect(run, data=header[:14])
    wait_for_count(run, "passthrough_connections_active", 1)
    assert node.is_untouched()
    client.sendall(header[14:] + REQUEST)
    node.serve(client)


@pytest.mark.parametrize("source, data, timeout, event", [
    ("127.0.0.7", proxy.v1(), 60, "proxy_source_refused"),
    ("127.0.0.1", b"GET / HTTP/1.1\r\nHost: x\r\n\r\n", 60, "proxy_header_refused"),
    ("127.0.0.1", proxy.v2(checksum=1), 60, "proxy_header_refused"),
    ("127.0.0.1", b"PROXY TCP4 ", 0.2, None),
], ids=["untrusted", "missing", "checksum", "incomplete"])
def test_a_bad_header_reaches_no_node(relaying, node, connect, source, data, timeout, event):
    run = relaying(node, *BALANCED, "--proxy-header-timeout", timeout)
    client = connect(run, source=source, data=data)
    assert is_dropped(client) and node.is_untouched()
    wait_for_passthrough_closes(run, proxy_header=1)
    if event:
        run.wait_for_event(event)


def test_a_header_alone_reaches_no_node(relaying, node, connect):
    run = relaying(node, *BALANCED, "--passthrough-proxy-protocol", "v2")
    connect(run, data=proxy.v2()).close()
    wait_for_passthrough_closes(run, no_data=1)
    assert node.is_untouched()


def test_an_urgent_byte_does_not_hide_a_header(relaying, node, connect):
    run = relaying(node, "--handshake-timeout", 600)
    client = connect(run, data=b"P")
    client.send(b"R", socket.MSG_OOB)
    wait_for_passthrough_closes(run, proxy_header=1)
    assert node.is_untouched()

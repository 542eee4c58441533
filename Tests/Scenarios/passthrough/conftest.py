"""Fixtures for the passthrough port. Consul names the nodes, so that no probe reaches them."""

import contextlib
import socket

import pytest

from harness.tcp import REQUEST, TIMEOUT, TCPNode


@pytest.fixture
def stack():
    with contextlib.ExitStack() as stack:
        yield stack


@pytest.fixture
def tcp_node(stack):
    def start(host="127.0.0.1", listens=True) -> TCPNode:
        node = stack.enter_context(contextlib.closing(TCPNode(host)))
        if listens:
            node.listen()
        return node

    return start


@pytest.fixture
def node(tcp_node) -> TCPNode:
    return tcp_node()


@pytest.fixture
def passthrough(redirector):
    """Starts the binary in clear, with /metrics and a passthrough port; the test adds discovery.

    The node gets no PROXY header unless the test names one.
    """

    def start(*arguments, listen="127.0.0.1:0", **options):
        words = ["--bind", "127.0.0.1", "--admin", "127.0.0.1:0", "--passthrough-listen", listen]
        words += [] if "--workers" in arguments else ["--workers", 2]
        if "--passthrough-proxy-protocol" not in arguments:
            words += ["--passthrough-proxy-protocol", "off"]
        return redirector(*words, *arguments, **{"listeners": 3, **options})

    return start


@pytest.fixture
def relaying(passthrough, consul):
    """Starts the binary, and returns when it knows `active`; with None, no node is active."""

    def start(active: TCPNode | None, *arguments, **options):
        consul.set([active.entry()] if active else [])
        run = passthrough("-I", consul.address, *arguments, **options)
        consul.wait_until_heard()
        if active:
            run.wait_for_event("active_node_changed")
        return run

    return start


@pytest.fixture
def connect(stack):
    """Connects to a run's passthrough port, and sends `data`."""

    def start(run, host="127.0.0.1", source="", data=REQUEST) -> socket.socket:
        client = stack.enter_context(socket.create_connection(
            (host, run.passthrough_port), TIMEOUT, (source, 0) if source else None))
        with contextlib.suppress(ConnectionError):  # A refused client may be closed already.
            client.sendall(data)
        return client

    return start


@pytest.fixture
def served(connect, node):
    """The client's and the node's end of a new connection, after one request and its response."""

    def start(run) -> tuple[socket.socket, socket.socket]:
        client = connect(run)
        return client, node.serve(client)

    return start


@pytest.fixture
def black_hole(stack):
    """Listens with a full backlog, so that the kernel drops each SYN."""

    def start(host: str, port: int):
        stack.enter_context(socket.create_server((host, port), backlog=0))
        stack.enter_context(socket.create_connection((host, port)))

    return start

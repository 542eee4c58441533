"""Fixtures for the passthrough port. Consul names the nodes, so that no probe reaches them."""

import contextlib
import socket

import pytest

from harness.tcp import TIMEOUT, TCPNode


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
    """Starts the binary in clear, with /metrics and a passthrough port; the test adds discovery."""

    def start(*arguments, listen="127.0.0.1:0", **options):
        words = ["--bind", "127.0.0.1", "--admin", "127.0.0.1:0", "--passthrough-listen", listen]
        words += [] if "--workers" in arguments else ["--workers", 2]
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
    """Connects to a run's passthrough port."""

    def start(run, host="127.0.0.1", source="") -> socket.socket:
        return stack.enter_context(socket.create_connection(
            (host, run.passthrough_port), TIMEOUT, (source, 0) if source else None))

    return start

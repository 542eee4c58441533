"""Three hosts on an Ethernet, each with a real Vault node and a Consul server, at default timing.

A host can lose its peers. The test's thread is the clients' host, and still reaches all of them.
"""

import contextlib
import dataclasses
import json
import os
import pathlib
import subprocess
from collections.abc import Iterator

from . import openbao, real
from .certs import Certificates
from .lan import Lan
from .network import private_network
from .polling import wait_until

ADDRESSES = ("192.0.2.1", "192.0.2.2", "192.0.2.3")
_CLIENTS = "192.0.2.254"
_UNUSED_MAC = "02:00:00:00:00:00"
_SETTINGS = """
disable_mlock = true
service_registration "consul" {}
"""


@dataclasses.dataclass(eq=False)
class Host(openbao.Node):
    address: str = ""
    # The words before a command that is to run on this host.
    prefix: tuple[str, ...] = ()

    @property
    def api(self) -> str:
        return f"https://{self.address}:{self.port}"


class Site(openbao.Cluster):
    """The cluster's nodes are `Host`s, and register with the Consul on their own 127.0.0.1:8500."""

    def __init__(self, scratch: pathlib.Path, prefixes: list[tuple[str, ...]]) -> None:
        super().__init__(
            scratch, Certificates.make(scratch / "certs", *ADDRESSES),
            program=real.program("vault"), settings=_SETTINGS, tuned=False)
        self.hosts = [
            Host(**vars(node), address=address, prefix=prefix)
            for node, address, prefix in zip(self.nodes, ADDRESSES, prefixes, strict=True)]
        self.nodes = list(self.hosts)
        for host in self.hosts:
            host.configure("127.0.0.1", host.address)

    @contextlib.contextmanager
    def cut_off(self, host: Host) -> Iterator[None]:
        """Drops all packets between this host and its peers, with neither a reset nor an error."""
        peers = [peer for peer in self.hosts if peer is not host]
        paths = [(host, peer) for peer in peers] + [(peer, host) for peer in peers]
        for source, destination in paths:
            _neighbour(source, "replace", destination.address, "lladdr", _UNUSED_MAC)
        try:
            yield
        finally:
            for source, destination in paths:
                _neighbour(source, "delete", destination.address)

    def _launch(self, node: openbao.Node) -> None:
        assert isinstance(node, Host)
        self.prefix = node.prefix
        super()._launch(node)


@contextlib.contextmanager
def site(scratch: pathlib.Path) -> Iterator[Site]:
    """Moves this thread to the clients' host. Yields when the cluster serves."""
    with private_network(), contextlib.ExitStack() as stack:
        lan = Lan(_CLIENTS)
        prefixes = [
            stack.enter_context(_consul_host(lan, address, scratch / f"consul-{address}"))
            for address in ADDRESSES]
        cluster = stack.enter_context(Site(scratch, prefixes))
        assert isinstance(cluster, Site)
        cluster.serve()
        yield cluster


@contextlib.contextmanager
def _consul_host(lan: Lan, address: str, directory: pathlib.Path) -> Iterator[tuple[str, ...]]:
    """Starts a Consul server in a new network namespace, and yields the prefix that enters it."""
    directory.mkdir()
    settings = {
        "node_name": "host-" + address.replace(".", "-"), "bind_addr": address, "server": True,
        "bootstrap_expect": len(ADDRESSES), "retry_join": ADDRESSES, "retry_interval": "1s",
        "data_dir": str(directory / "data"), "disable_update_check": True}
    (directory / "agent.json").write_text(json.dumps(settings))
    with contextlib.ExitStack() as stack:

        def start(*command: str) -> int:
            with (directory / "log").open("ab") as log:
                process = subprocess.Popen(
                    command, stdin=subprocess.DEVNULL, stdout=log, stderr=log,
                    start_new_session=True)
            stack.callback(stack.enter_context(process).kill)
            return process.pid

        pid = start("unshare", "--net", "sleep", "infinity")
        own = os.readlink("/proc/thread-self/ns/net")
        wait_until("a new namespace", lambda: os.readlink(f"/proc/{pid}/ns/net") != own)
        prefix = ("nsenter", "--target", str(pid), "--net")
        subprocess.run([*prefix, "ip", "link", "set", "lo", "up"], check=True)
        lan.connect(address, pid)
        start(*prefix, real.program("consul"), "agent", f"-config-file={directory}/agent.json")
        yield prefix


def _neighbour(host: Host, *words: str) -> None:
    subprocess.run([*host.prefix, "ip", "neighbour", *words, "dev", "eth0"], check=True)

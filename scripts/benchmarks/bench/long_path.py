"""One transfer in each direction, with a delay between the client and the relay or the node."""

import concurrent.futures
import contextlib
import ctypes
import fcntl
import functools
import http.client
import itertools
import os
import struct
import subprocess
import time
from collections.abc import Iterator

from benchmarks.bench import relays, servers
from benchmarks.bench.relays import MIB
from benchmarks.bench.scenarios import Bench

ROUND_TRIP = 30  # milliseconds
MTU = 9000  # also in delay.c
SIZE = 256 * MIB
NEAR, FAR = "192.0.2.1", "192.0.2.2"
CLONE_NEWNET, TUNSETIFF, IFF_TUN, IFF_NO_PI = 0x40000000, 0x400454CA, 0x1, 0x1000

# A single thread. Its sockets and child processes are in its network namespace.
Host = concurrent.futures.ThreadPoolExecutor


def _isolate(address: str) -> int:
    """Moves this thread to a new network namespace, and returns the TUN device of `address`."""
    if ctypes.CDLL(None, use_errno=True).unshare(CLONE_NEWNET):
        raise OSError(ctypes.get_errno(), "cannot create a network namespace")
    device = os.open("/dev/net/tun", os.O_RDWR | os.O_NONBLOCK)
    fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH22x", b"path", IFF_TUN | IFF_NO_PI))
    commands = (
        f"link set lo up\nlink set path mtu {MTU} txqueuelen 10000 up\n"
        f"address add {address}/30 dev path\n")
    subprocess.run(["ip", "-batch", "-"], input=commands, text=True, check=True, timeout=10)
    return device


@contextlib.contextmanager
def hosts(delay: os.PathLike[str]) -> Iterator[tuple[Host, Host]]:
    """The hosts of NEAR and FAR, joined by this build of delay.c."""
    with Host(1) as near, Host(1) as far, contextlib.ExitStack() as stack:
        devices = []
        for host, address in (near, NEAR), (far, FAR):
            devices.append(host.submit(_isolate, address).result())
            stack.callback(os.close, devices[-1])
        command = [os.fspath(delay), *map(str, (ROUND_TRIP // 2, *devices))]
        with subprocess.Popen(command, stdin=subprocess.PIPE, pass_fds=devices):
            yield near, far


def _download(client: http.client.HTTPConnection) -> None:
    client.request("GET", "/files/gib", headers={"Range": f"bytes=0-{SIZE - 1}"})
    read = functools.partial(client.getresponse().readinto, bytearray(MIB))
    if (received := sum(iter(read, 0))) != SIZE:
        raise RuntimeError(f"received {received} bytes of {SIZE}")


def _upload(client: http.client.HTTPConnection) -> None:
    body = itertools.repeat(bytes(MIB), SIZE // MIB)
    client.request("PUT", servers.TARGET, body, {"Content-Length": str(SIZE)})
    client.getresponse().read()
    # nginx responds before it has read the body, but to the next request only after that.
    client.request("GET", servers.TARGET)
    client.getresponse().read()


def measure(bench: Bench, rounds: int) -> list[tuple[str, str, float]]:
    """Returns a title, a server's name and its MB/s for each transfer, slow start included."""
    rates: list[tuple[str, str, float]] = []

    def transfer(server: relays.SinglePortServer) -> None:
        for title, move in ("download", _download), ("upload", _upload):
            client = http.client.HTTPConnection(NEAR, server.port, timeout=30)
            with contextlib.closing(client):
                began = time.monotonic()
                far.submit(move, client).result()
                rate = SIZE / 1e6 / (time.monotonic() - began)
            rates.append((f"{title}, {ROUND_TRIP} ms round trip", server.name, rate))

    def serve() -> None:
        with contextlib.ExitStack() as stack:
            def start(kind: type[relays.SinglePortServer], target: str) -> relays.SinglePortServer:
                server = kind(bench.setting(target=target, tls_only=True))
                server.host = "0.0.0.0"
                stack.enter_context(server)
                return server

            node = start(relays.FastNode, "")
            target = f"http://127.0.0.1:{node.port}"
            compared = [start(kind, target) for kind in relays.kinds(bench.options.before)]
            bench.alternate("long path", [*compared, node], transfer, rounds)

    with hosts(bench.clients.program("delay")) as (near, far):
        near.submit(serve).result()
    return rates

"""Joins network namespaces with a delay between any two, also on kernels without netem."""

import collections
import contextlib
import fcntl
import json
import os
import select
import socket
import struct
import subprocess
import sys
import time
from collections.abc import Iterator

TUNSETIFF = 0x400454CA
IFF_TUN = 0x1
IFF_NO_PI = 0x1000


@contextlib.contextmanager
def interface(address: str) -> Iterator[int]:
    """Gives this thread's private namespace an IPv4 address in a /24. Yields the TUN device."""
    with open("/dev/net/tun", "r+b", buffering=0) as device:
        fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH22x", b"lan", IFF_TUN | IFF_NO_PI))
        commands = f"link set lan txqueuelen 10000 up\naddress add {address}/24 dev lan\n"
        subprocess.run(["ip", "-batch", "-"], input=commands, text=True, check=True)
        yield device.fileno()


def switch(devices: dict[str, int], round_trip_ms: int) -> subprocess.Popen[bytes]:
    """Forwards between the devices of these addresses, for a `with` block.

    It is a process, because a thread would compete with the test's clients for the interpreter.
    """
    return subprocess.Popen(
        [sys.executable, "-I", __file__, json.dumps(devices), str(round_trip_ms / 2000)],
        stdin=subprocess.PIPE, pass_fds=list(devices.values()), start_new_session=True)


def _forward(devices: dict[str, int], delay: float) -> None:
    queue: collections.deque[tuple[float, int, bytes]] = collections.deque()
    stdin = sys.stdin.fileno()
    while True:
        timeout = max(0, queue[0][0] - time.monotonic()) if queue else None
        for source in select.select([stdin, *devices.values()], [], [], timeout)[0]:
            if source == stdin:
                return
            packet = os.read(source, 65536)
            if destination := devices.get(socket.inet_ntoa(packet[16:20])):
                queue.append((time.monotonic() + delay, destination, packet))
        while queue and queue[0][0] <= time.monotonic():
            _, destination, packet = queue.popleft()
            os.write(destination, packet)


if __name__ == "__main__":
    _forward(json.loads(sys.argv[1]), float(sys.argv[2]))

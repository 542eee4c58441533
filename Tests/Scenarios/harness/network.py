"""A private network namespace for a test: fixed ports are free, and no other host is reachable."""

import contextlib
import ctypes
import fcntl
import socket
import struct
import subprocess

from . import rights

CLONE_NEWNET = 0x40000000


@contextlib.contextmanager
def private_network(**interfaces: list[str]):
    """Moves this thread, and the threads and processes that it starts, into a new namespace.

    Besides loopback, it has these interfaces with these addresses, in CIDR notation.
    """
    rights.NETWORK_NAMESPACE.require()
    libc = ctypes.CDLL(None, use_errno=True)  # Python has os.unshare from 3.12 on.
    with open("/proc/thread-self/ns/net") as original:
        if libc.unshare(CLONE_NEWNET) != 0:
            raise OSError(ctypes.get_errno(), "unshare")
        try:
            commands = ["link set lo up"]
            for name, addresses in interfaces.items():
                commands += [f"link add {name} type veth peer name {name}-peer"]
                commands += [f"link set {name} up", f"link set {name}-peer up"]
                # Duplicate address detection would make an IPv6 address unusable for a second.
                commands += [
                    f"address add {address} dev {name} {'nodad' if ':' in address else ''}"
                    for address in addresses]
            subprocess.run(["ip", "-batch", "-"], input="\n".join(commands), text=True, check=True)
            yield
        finally:
            if libc.setns(original.fileno(), CLONE_NEWNET) != 0:
                raise OSError(ctypes.get_errno(), "setns")


def give_address(interface: str, address: str, mask: str) -> None:
    """Does what ifconfig(8) does, which is not installed everywhere."""
    name = interface.encode().ljust(16, b"\0")
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as control:
        for request, value in ((0x8916, address), (0x891C, mask)):  # SIOCSIFADDR, SIOCSIFNETMASK
            packed = struct.pack("16sHH4s8x", name, socket.AF_INET, 0, socket.inet_aton(value))
            fcntl.ioctl(control, request, packed)
        up = 0x1 | 0x40  # IFF_UP, IFF_RUNNING
        fcntl.ioctl(control, 0x8914, struct.pack("16sh14x", name, up))  # SIOCSIFFLAGS

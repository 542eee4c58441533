"""An Ethernet between containers, whose cables can be pulled. Unlike with harness.switch, a host
can come back with a new network namespace, as it does after a reboot."""

import ipaddress
import subprocess


class Lan:
    """A bridge in this thread's private namespace, which gets `address` in a /24."""

    def __init__(self, address: str) -> None:
        _ip(f"link add lan address {_mac(address)} type bridge",
            f"address add {address}/24 dev lan", "link set lan up")

    def connect(self, address: str, pid: int) -> None:
        """Gives this address to the namespace of a process."""
        port = _port(address)
        _ip(f"link add {port} type veth peer name eth0 address {_mac(address)} netns {pid}",
            f"link set {port} master lan up")
        _ip(f"address add {address}/24 dev eth0", "link set eth0 up", pid=pid)

    def disconnect(self, address: str) -> None:
        """From now on the host is silent: its peers get neither a FIN nor a reset."""
        # The kernel removes the link by itself when the namespace ends.
        subprocess.run(["ip", "link", "delete", _port(address)], capture_output=True, check=False)
        assert _port(address) not in subprocess.check_output(["ip", "link"], text=True)


def _port(address: str) -> str:
    return f"to-{ipaddress.IPv4Address(address).packed.hex()}"


def _mac(address: str) -> str:
    """The same after each boot, so that the peers' ARP caches stay valid."""
    return f"02:00:{ipaddress.IPv4Address(address).packed.hex(':')}"


def _ip(*commands: str, pid: int | None = None) -> None:
    enter = ["nsenter", "--target", str(pid), "--net"] if pid else []
    subprocess.run([*enter, "ip", "-batch", "-"], input="\n".join(commands), text=True, check=True)

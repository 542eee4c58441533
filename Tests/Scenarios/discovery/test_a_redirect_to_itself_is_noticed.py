"""The redirector notices a redirect to itself, also after this machine's addresses change.

If the kernel does not report these addresses, a log line says so.
"""

import os
import pathlib
import signal
import subprocess
import sys
import tempfile

from harness import rights
from harness.consul import entry
from harness.hosts import NAME
from harness.network import give_address
from harness.preload import preload

HERE = pathlib.Path(__file__).parents[1]
CONSUL = "127.0.0.1:8500"

FORBID = r"""
#include <errno.h>
struct ifaddrs;
/* What RestrictAddressFamilies= without AF_NETLINK amounts to. */
int getifaddrs(struct ifaddrs **list) { (void)list; errno = EAFNOSUPPORT; return -1; }
"""


def test_unknown_addresses_are_worth_a_line(redirector, tmp_path):
    run = redirector(CONSUL, environment=preload(tmp_path, FORBID))
    line = run.wait_for_event("local_addresses_unknown")
    assert "level=warning" in line and "AF_NETLINK" in line and "reason=\"getifaddrs: " in line


def test_a_name_that_is_ours_by_its_address(watch, consul, hosts):
    """The listener is on 127.0.0.1. The name is looked up again each minute, and at SIGHUP."""
    hosts.say("127.0.1.9")
    watching = watch(prefix=hosts.prefix)
    consul.set([entry(NAME, port=watching.run.port)])
    watching.follow(NAME)
    hosts.say("127.0.0.1")
    watching.run.signal(signal.SIGHUP)
    watching.follow(None)
    reason = watching.status()["nodes"][0]["reason"]
    assert reason == f"{NAME}:{watching.run.port} is this redirector's own listener"
    hosts.say("127.0.1.9")
    watching.run.signal(signal.SIGHUP)
    watching.follow(NAME)


@rights.NETWORK_NAMESPACE.mark
def test_an_address_that_comes_later_is_ours_too(binary):
    done = subprocess.run(
        ["unshare", "-n", sys.executable, "-B", __file__, binary], capture_output=True, text=True,
        timeout=120, env={**os.environ, "PYTHONPATH": f"{HERE}:{os.environ['PYTHONPATH']}"})
    assert done.returncode == 0, done.stdout + done.stderr


def in_a_network_of_its_own(binary: str):
    """Consul names 198.51.100.7, which is at first no machine's address, and then this one's."""
    from harness.consul import StandInConsul, entry
    from harness.http import Connection
    from harness.polling import wait_until
    from harness.redirector import Redirector

    give_address("lo", "127.0.0.1", "255.0.0.0")
    with tempfile.TemporaryDirectory() as folder, StandInConsul() as consul:
        run = Redirector(
            "-S", "--target", "ip", "--bind", "0.0.0.0", consul.address, binary=binary,
            log=pathlib.Path(folder) / "log")
        try:
            def status():
                with Connection(run.port) as connection:
                    return connection.request("GET", "/v1/x").status

            consul.set([entry("elsewhere", address="198.51.100.7", port=run.port)])
            wait_until("a redirect", lambda: status() == 307, seconds=60)
            give_address("lo:1", "198.51.100.7", "255.255.255.255")
            run.signal(signal.SIGHUP)
            wait_until("none to ourselves", lambda: status() == 503, seconds=60)
            assert run.stop() == 0
        finally:
            run.kill()


if __name__ == "__main__":
    in_a_network_of_its_own(sys.argv[1])

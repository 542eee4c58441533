"""Runs a command with the rights of root in a plain `docker run`, before Docker 26.

    python3 -m harness.container COMMAND...

The command has Docker's default capabilities, can make no namespace, and has no ::1.
"""

import os
import pathlib
import sys

from . import rights
from .network import private_network
from .seccomp import Filters

CAPABILITIES = (
    "audit_write", "chown", "dac_override", "fowner", "fsetid", "kill", "mknod", "net_bind_service",
    "net_raw", "setfcap", "setgid", "setpcap", "setuid", "sys_chroot")


def main(command: list[str]) -> None:
    with private_network():
        if rights.IPV6.is_available:
            pathlib.Path("/proc/sys/net/ipv6/conf/all/disable_ipv6").write_text("1")
        filters = Filters("EPERM", kills=False)
        filters.restrict_namespaces()
        filters.apply_restrictions()
        kept = ",".join(f"+{name}" for name in CAPABILITIES)
        options = ["--inh-caps=-all", f"--bounding-set=-all,{kept}"]
        os.execvp("setpriv", ["setpriv", *options, *command])


if __name__ == "__main__":
    main(sys.argv[1:])

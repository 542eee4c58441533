"""Pebble, the ACME server that Let's Encrypt provides for tests."""

import contextlib
import http.client
import json
import os
import pathlib
import ssl
import subprocess

from .authority import NAMELESS, Authority
from .polling import wait_until

ACME_PORT, MANAGEMENT_PORT = 14000, 15000
# It validates no challenge, so it needs no DNS. By default it also delays and fails at random.
SETTINGS = {
    "PEBBLE_VA_ALWAYS_VALID": "1", "PEBBLE_VA_NOSLEEP": "1", "PEBBLE_WFE_NONCEREJECT": "0"}


class Pebble:
    """Runs for a `with` block. Its ports are fixed, so it needs a private network.

    `server_ca` is the root of its own HTTPS certificate, and `root` that of the ones it issues.
    """

    def __init__(self, directory: pathlib.Path, address: str):
        authority = Authority(directory)
        pair = authority.issue(address, extensions=f"{NAMELESS}subjectAltName=IP:{address}\n")
        self.server_ca = authority.certificate
        self.url = f"https://{address}:{ACME_PORT}/dir"
        self._address = address
        self._file = directory / "pebble.json"
        self._file.write_text(json.dumps({"pebble": {
            "listenAddress": f"{address}:{ACME_PORT}",
            "managementListenAddress": f"{address}:{MANAGEMENT_PORT}",
            "certificate": str(pair.certificate), "privateKey": str(pair.key)}}))

    def __enter__(self) -> "Pebble":
        with contextlib.ExitStack() as stack, self._file.with_suffix(".log").open("w") as log:
            process = stack.enter_context(subprocess.Popen(
                ["pebble", "-config", self._file], env=os.environ | SETTINGS,
                stdout=log, stderr=log))
            stack.callback(process.kill)
            wait_until("Pebble's start", lambda: self._get(ACME_PORT, "/dir"))
            self.root = wait_until("Pebble's root", lambda: self._get(MANAGEMENT_PORT, "/roots/0"))
            self._end = stack.pop_all().close
        return self

    def __exit__(self, *_):
        self._end()

    def _get(self, port: int, path: str) -> str | None:
        """None while that port is closed."""
        tls = ssl.create_default_context(cafile=self.server_ca)
        connection = http.client.HTTPSConnection(self._address, port, context=tls)
        with contextlib.closing(connection), contextlib.suppress(ConnectionRefusedError):
            connection.request("GET", path)
            return connection.getresponse().read().decode()
        return None

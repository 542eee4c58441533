"""Under a real systemd, a restart fails no client of the passthrough socket."""

import base64
import concurrent.futures
import os
import ssl
import subprocess
import threading
import time

import pytest

from harness import openbao, real
from harness.consul import StandInConsul, entry
from harness.http import Connection, ConnectionEnded
from harness.polling import wait_until
from harness.systemd import FILES, Systemd, obstacle

pytestmark = [
    pytest.mark.systemd, pytest.mark.vault,
    pytest.mark.skipif(obstacle() is not None, reason=str(obstacle()))]

SOCKET, PORT = "vault-redirector-passthrough.socket", 8082


@pytest.fixture
def systemd(binary, certificates, tmp_path):
    with Systemd(tmp_path / "systemd", binary, certificates) as systemd:
        systemd.install("vault-redirector.socket")
        systemd.install(SOCKET)
        systemd.add((FILES / "socket.conf").read_text())
        systemd.add(
            "[Service]\nEnvironment=VAULT_REDIRECTOR_ACCESS_LOG=on\n"
            "Environment=VAULT_REDIRECTOR_SHUTDOWN_TIMEOUT=120\n")
        yield systemd


@pytest.fixture
def cluster(systemd, certificates, tmp_path):
    """A Vault in the container's network. Its snapshot is three times Go's HTTP/2 window."""
    consul = StandInConsul()
    consul.port = 8500  # The unit's.
    with consul, openbao.Cluster(
        tmp_path, certificates, size=1, program=real.program("vault"),
        settings="disable_mlock = true",
    ) as cluster:
        node = cluster.serve()
        assert cluster.call(node, "POST", "sys/mounts/kv", {"type": "kv"}).status == 204
        for number in range(24):
            value = base64.b64encode(os.urandom(384 << 10)).decode()
            assert cluster.call(node, "POST", f"kv/{number}", {"value": value}).status == 204
        consul.set([entry("vault-a", port=node.port)])
        yield cluster


class BusyClient:
    """Calls ten times a second over one connection. Like Vault's, it retries on a new one."""

    def __init__(self, tls):
        self.responses = 0
        self.done = threading.Event()
        self._tls = tls

    def run(self):
        while not self.done.is_set():
            # Neither the connect nor the first request of a connection may fail.
            with Connection(PORT, tls=self._tls, seconds=120) as connection:
                self._call(connection)
                try:
                    while not self.done.wait(0.1):
                        self._call(connection)
                except (ConnectionEnded, ConnectionError, ssl.SSLEOFError):
                    continue

    def _call(self, connection: Connection):
        assert connection.request("GET", "/v1/sys/health", User_Agent=40 * "x").status == 200
        self.responses += 1

    def wait(self):
        count = self.responses + 3
        wait_until("more responses", lambda: self.responses >= count)


def test_a_restart_completes_a_download_and_refuses_nobody(
    systemd, cluster, certificates, tmp_path
):
    systemd.systemctl("start", SOCKET)
    old = systemd.show("MainPID")
    pipe, snapshot, log = tmp_path / "pipe", tmp_path / "snapshot", tmp_path / "cli.log"
    os.mkfifo(pipe)
    environment = os.environ | {
        "VAULT_ADDR": f"https://127.0.0.1:{PORT}", "VAULT_TOKEN": cluster.root_token,
        "VAULT_CACERT": str(certificates.ca), "VAULT_MAX_RETRIES": "0", "HOME": str(tmp_path),
        "GODEBUG": "http2debug=1"}
    command = [real.program("vault"), "operator", "raft", "snapshot"]
    busy = BusyClient(certificates.client_context())
    with concurrent.futures.ThreadPoolExecutor() as pool, log.open("w") as errors:
        calls = pool.submit(busy.run)
        try:
            busy.wait()
            with (
                subprocess.Popen([*command, "save", pipe], env=environment, stderr=errors) as cli,
                pipe.open("rb") as download, snapshot.open("wb") as file,
            ):
                file.write(download.read(1))
                restart = pool.submit(systemd.systemctl, "restart")
                refusal = pool.submit(systemd.wait_for_line, "reason=request_refused")
                # Read slowly, until well after the stop has closed the busy client's connection.
                blocks_left = 100
                while blocks_left:
                    file.write(download.read(8 << 10))
                    time.sleep(0.02)
                    blocks_left -= refusal.done()
                refusal.result()
                assert not restart.done(), "the stop has not waited for the download"
                file.write(download.read())
            assert cli.returncode == 0, log.read_text()
            restart.result()
            busy.wait()
        finally:
            busy.done.set()
            calls.result()
    assert "http2: Transport" in log.read_text()
    subprocess.run([*command, "inspect", snapshot], env=environment, check=True, timeout=60)
    assert systemd.show("MainPID") != old
    journal = systemd.journal()
    assert "event=stopped " in journal and "Failed with result" not in journal, journal

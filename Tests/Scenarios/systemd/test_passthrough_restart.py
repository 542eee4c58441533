"""Under a real systemd, a restart with default settings completes what is being relayed."""

import base64
import concurrent.futures
import os
import subprocess
import time

import hvac
import pytest
import requests

from harness import agent, openbao, real
from harness.background import repeating
from harness.consul import StandInConsul, entry
from harness.http import Connection
from harness.issuer import slow_issuer
from harness.polling import wait_until
from harness.systemd import FILES, Systemd, obstacle

pytestmark = [
    pytest.mark.systemd, pytest.mark.vault,
    pytest.mark.skipif(obstacle() is not None, reason=str(obstacle()))]

SOCKET = "vault-redirector-passthrough.socket"
PORT = 8082
ADDRESS = f"https://127.0.0.1:{PORT}"
SECRETS = {"kv/small": {"value": "x"}, "kv/large": {"value": 20_000 * "x"}}
CREDENTIAL = "consul/creds/app"


@pytest.fixture
def systemd(binary, certificates, tmp_path):
    with Systemd(tmp_path / "systemd", binary, certificates) as systemd:
        systemd.install("vault-redirector.socket")
        systemd.install(SOCKET)
        systemd.add((FILES / "socket.conf").read_text())
        systemd.add("[Service]\nEnvironment=VAULT_REDIRECTOR_PASSTHROUGH_PROXY_PROTOCOL=off\n")
        yield systemd
        print(systemd.journal())


@pytest.fixture
def cluster(systemd, certificates, tmp_path):
    """A Vault in the container's network, with the unit running in front of it."""
    consul = StandInConsul()
    consul.port = 8500  # The unit's.
    with consul, openbao.Cluster(
        tmp_path, certificates, size=1, program=real.program("vault"),
        settings="disable_mlock = true",
    ) as cluster:
        cluster.nodes[0].configure(
            'listener "tcp" {\n', 'listener "tcp" {\n  tls_min_version = "tls13"\n')
        node = cluster.serve()
        write(cluster, "sys/mounts/kv", {"type": "kv"})
        consul.set([entry("vault-a", port=node.port)])
        systemd.systemctl("start", SOCKET)
        yield cluster


def write(cluster, path, body=None) -> dict:
    response = cluster.call(cluster.nodes[0], "POST", path, body)
    assert response.status in (200, 204), response
    return response.body


@pytest.fixture
def environment(cluster, certificates, tmp_path):
    """Points the CLI at the passthrough port."""
    return os.environ | {
        "VAULT_ADDR": ADDRESS, "VAULT_TOKEN": cluster.root_token,
        "VAULT_CACERT": str(certificates.ca), "HOME": str(tmp_path)}


@pytest.fixture
def hvac_client(cluster, certificates):
    return lambda url: hvac.Client(url, cluster.root_token, verify=str(certificates.ca), timeout=60)


@pytest.fixture
def vault_proxy(cluster, certificates, tmp_path):
    """The URL of a `vault proxy`, which keeps an HTTP/2 connection to the passthrough port."""
    write(cluster, "sys/auth/approle", {"type": "approle"})
    write(cluster, "auth/approle/role/app", {"role_id": "app"})
    secret_id = write(cluster, "auth/approle/role/app/secret-id")["data"]["secret_id"]
    (tmp_path / "role-id").write_text("app")
    (tmp_path / "secret-id").write_text(secret_id)
    with agent.running(real.program("vault"), "proxy", tmp_path, ADDRESS, certificates.ca) as url:
        yield url


@pytest.fixture
def issuer(cluster):
    """Makes each read of CREDENTIAL take 5 s."""
    with slow_issuer(seconds=5) as issuer:
        write(cluster, "sys/mounts/consul", {"type": "consul"})
        write(cluster, "consul/config/access", {"address": issuer.address, "token": "unused"})
        write(cluster, "consul/roles/app", {"consul_policies": "app"})
        yield issuer


class Poller:
    """Reads one of SECRETS over a keep-alive connection."""

    def __init__(self, client, path):
        self.responses = 0
        self.disconnects = 0
        self._client = client
        self._path = path

    def read(self):
        try:
            assert self._client.read(self._path)["data"] == SECRETS[self._path]
            self.responses += 1
        except requests.ConnectionError:
            self.disconnects += 1

    def wait_for_responses(self):
        count = self.responses + 2
        wait_until(f"more reads of {self._path}", lambda: self.responses >= count)


def assert_clean_restart(systemd, old_pid):
    assert systemd.show("MainPID") != old_pid
    systemd.wait_for_event("stopped")
    assert "Failed with result" not in systemd.journal()


def test_a_restart_with_pollers_completes_slow_requests_and_keeps_redirecting(
    systemd, cluster, environment, hvac_client, vault_proxy, issuer, certificates
):
    for path, secret in SECRETS.items():
        write(cluster, path, secret)
    # The unit also takes 143 for a success, so have systemd log the exit code itself.
    systemd.add("[Service]\nExecStopPost=/bin/echo exit_status=${EXIT_STATUS}\n")
    old_pid = systemd.show("MainPID")
    go = Poller(hvac_client(vault_proxy), "kv/small")
    python = Poller(hvac_client(ADDRESS), "kv/large")
    tls = certificates.client_context()
    waits = []

    def redirect():
        began = time.monotonic()
        with Connection(systemd.port, tls=tls) as connection:
            assert connection.request("GET", "/v1/kv/small").status == 307
        waits.append(time.monotonic() - began)

    with (
        repeating(go.read, python.read, pause=0.5), repeating(redirect, pause=0.1),
        concurrent.futures.ThreadPoolExecutor() as pool,
    ):
        go.wait_for_responses()
        python.wait_for_responses()
        # Each is the first request of its connection. If that is cut, the CLI retries; hvac fails.
        environment["VAULT_MAX_RETRIES"] = "2"
        command = [real.program("vault"), "read", "-field=token", CREDENTIAL]
        by_cli = pool.submit(subprocess.check_output, command, env=environment, text=True)
        wait_until("the CLI's request", lambda: len(issuer.tokens) >= 1)
        by_hvac = pool.submit(hvac_client(ADDRESS).read, CREDENTIAL)
        wait_until("hvac's request", lambda: len(issuer.tokens) >= 2)

        restart = pool.submit(systemd.systemctl, "restart")
        systemd.wait_for_event("stopping")
        concurrent.futures.wait([by_cli, by_hvac])
        redirect()
        redirecting_pid = systemd.show("MainPID")
        restart.result()
        go.wait_for_responses()
        python.wait_for_responses()

    print(f"longest of {len(waits)} waits for a redirect: {max(waits):.2f} s")
    print(f"credentials created: {len(issuer.tokens)}; hvac's disconnects: {python.disconnects}")
    assert issuer.tokens == [by_cli.result().strip(), by_hvac.result()["data"]["token"]]
    assert redirecting_pid == old_pid, "the redirect had to wait for the new process"
    assert go.disconnects == 0
    # As with any server, a request may cross the close of its keep-alive connection.
    assert python.disconnects <= 1
    assert_clean_restart(systemd, old_pid)
    assert "exit_status=0" in systemd.journal()


def test_a_restart_completes_a_download_and_accepts_new_clients(
    systemd, cluster, environment, certificates, tmp_path
):
    # This makes the snapshot three times Go's HTTP/2 window.
    for number in range(24):
        write(cluster, f"kv/{number}", {"value": base64.b64encode(os.urandom(384 << 10)).decode()})
    old_pid = systemd.show("MainPID")
    pipe = tmp_path / "pipe"
    snapshot = tmp_path / "snapshot"
    log = tmp_path / "cli.log"
    os.mkfifo(pipe)
    environment |= {"VAULT_MAX_RETRIES": "0", "GODEBUG": "http2debug=1"}
    command = [real.program("vault"), "operator", "raft", "snapshot"]

    def call_health():
        with Connection(PORT, tls=certificates.client_context()) as connection:
            assert connection.request("GET", "/v1/sys/health").status == 200

    with concurrent.futures.ThreadPoolExecutor() as pool, log.open("w") as errors:
        with (
            subprocess.Popen([*command, "save", pipe], env=environment, stderr=errors) as cli,
            pipe.open("rb") as download, snapshot.open("wb") as file,
        ):
            file.write(download.read(1))
            restart = pool.submit(systemd.systemctl, "restart")
            systemd.wait_for_event("stopping")
            # A slow reader, for which HTTP/2 flow control keeps pausing the node.
            for _ in range(100):
                file.write(download.read(8 << 10))
                time.sleep(0.02)
            call_health()
            assert systemd.show("MainPID") == old_pid, "the old process has left the download"
            file.write(download.read())
        assert cli.returncode == 0, log.read_text()
        restart.result()
    call_health()
    assert "http2: Transport" in log.read_text()
    subprocess.run([*command, "inspect", snapshot], env=environment, check=True, timeout=60)
    assert_clean_restart(systemd, old_pid)

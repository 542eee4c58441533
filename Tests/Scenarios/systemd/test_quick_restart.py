"""A restart begins no drain if the next process will serve at once. Everything else drains."""

import concurrent.futures
import contextlib
import functools
import ipaddress
import pathlib
import re
import socket
import time

import pytest

from harness.authority import Authority
from harness.background import repeating
from harness.http import Connection
from harness.polling import wait_until
from harness.pooling import KeptConnection
from harness.systemd import UNIT, Systemd, obstacle
from harness.tls import fetch
from harness.vault import StandInVault

pytestmark = [
    pytest.mark.systemd, pytest.mark.skipif(obstacle() is not None, reason=str(obstacle()))]

SOCKET = "vault-redirector.socket"
FILES = "/etc/vault-redirector"


class Service:
    """The packaged units, with a drain that no test waits out."""

    def __init__(self, systemd, vault, certificates):
        self.systemd = systemd
        self.vault = vault
        self.tls = certificates.client_context()
        self.tls.set_ecdh_curve("prime256v1")
        self._file = systemd.files.parent / "default/vault-redirector"
        self._file.parent.mkdir()
        systemd.replace(ca=certificates.ca)
        systemd.install(SOCKET)
        self.configure()

    def configure(self, flags=""):
        self._file.write_text(
            f"OPTIONS=-v -c {FILES}/chain.pem -k {FILES}/key.pem --vault-cacert {FILES}/ca.pem"
            f" --vault-addr {self.vault.origin} --health-listen :8081 --admin 127.0.0.1:9090"
            f" --drain-delay 1h {flags}\n")

    def start(self, *sockets):
        self.systemd.systemctl("start", *sockets)
        wait_until("health", lambda: self.health() == 200)

    def health(self):
        with contextlib.suppress(OSError), Connection(8081) as connection:
            return connection.request("GET", "/vault-redirector-health").status

    def drains(self, *words):
        """Begins a `systemctl` command, by default a restart, and waits for what comes of it."""
        before = self.systemd.show("InvocationID")
        self.systemd.run("systemctl", "--no-block", *(words or ("restart", UNIT)))

        def outcome():
            if self.systemd.show("InvocationID") != before:
                return "restarted"
            # The line is logged after the decision.
            return "stopping: finishing" in self.systemd.journal() and "drains"

        if wait_until("a drain or the next process", outcome) == "restarted":
            wait_until("health", lambda: self.health() == 200)
            return False
        assert self.health() == 503
        assert fetch(self.systemd, self.tls)[0].status == 307
        return True


@pytest.fixture
def service(binary, certificates, tmp_path):
    with Systemd(tmp_path, binary, certificates) as systemd, StandInVault(certificates) as vault:
        vault.leader = vault.origin
        yield Service(systemd, vault, certificates)


def test_restart_is_quick_again_and_again_and_a_stop_drains(service):
    service.systemd.add("[Service]\nKillSignal=SIGINT\n")
    service.start(SOCKET)
    for verb in ("restart", "try-restart", "restart"):
        assert not service.drains(verb, UNIT)
    assert "restart-" not in service.systemd.run("ls", "/run/vault-redirector/")
    assert service.drains("stop", UNIT)


def test_drain_that_has_begun_is_finished(service):
    service.start(SOCKET)
    service.systemd.systemctl("kill", "--signal=RTMIN+1")
    service.systemd.wait_for_event("drain_started")
    assert service.drains()
    service.systemd.wait_for_line("a drain has already begun")


def test_stalled_handshake_is_closed_and_is_no_failure(service):
    """Without the restart's own limit, the old process would wait, and end with exit code 1."""
    service.configure("--handshake-timeout 10m")
    service.start(SOCKET)
    with Connection(8080) as stalled:
        stalled.send(bytes([22, 3, 1, 0, 200, 1]))
        assert fetch(service.systemd, service.tls)[0].status == 307
        began = time.monotonic()
        service.systemd.systemctl("restart")
        print(f"restart beside a stalled handshake: {time.monotonic() - began:.2f} s")
    service.systemd.wait_for_event("stopped")
    assert "requests_dropped" not in service.systemd.journal()


@pytest.mark.parametrize(("flags", "reason"), [
    ("--holt 3", "--holt: unknown option"),
    ("--health-listen :80", "Permission denied"),
    ("--cluster-id another", "no active node"),
    ("--tls-min 1.3", "the settings have changed")])
def test_changed_settings_drain(service, flags, reason):
    service.start(SOCKET)
    service.configure(flags)
    assert service.drains()
    service.systemd.wait_for_line(reason)


@pytest.mark.parametrize(("name", "reason"), [("key", "--key-path"), ("ca", "no active node")])
def test_wrong_file_drains(service, tmp_path, name, reason):
    service.start(SOCKET)
    other = Authority(tmp_path / "other")
    service.systemd.replace(**{name: other.issue().key if name == "key" else other.certificate})
    assert service.drains()
    service.systemd.wait_for_line(reason)


def test_slow_start_drains(service):
    service.start(SOCKET)
    service.systemd.add("[Service]\nExecStartPre=/bin/true\n")
    assert service.drains()
    service.systemd.wait_for_line("ExecStartPre=")


@pytest.mark.parametrize("case", ["no socket", "socket too", "passthrough"])
def test_port_that_would_close_drains(service, case):
    if case == "passthrough":
        service.configure("--passthrough-listen :8082")
    service.start(*[] if case == "no socket" else [SOCKET])
    assert service.drains("restart", *[SOCKET] if case == "socket too" else [], UNIT)


def test_held_requests_outlast_a_restart_in_a_failover(service):
    """The trial finds the node, which is paused, so the process itself decides."""
    service.start(SOCKET)
    with Connection(9090) as admin:
        assert admin.request("POST", "/pause").status == 200
    assert service.drains()
    service.systemd.wait_for_line("clients are waiting for a failover")


def leave_in_time_wait(count):
    """Opens and closes connections in the container's network. They last for a minute."""
    if count == 0:
        return
    pathlib.Path("/proc/sys/net/ipv4/tcp_max_tw_buckets").write_text(str(2 * count))
    with socket.create_server(("0.0.0.0", 0)) as listener:
        port = listener.getsockname()[1]
        for number in range(count):
            # Each has an address of its own, so that none replaces an earlier one.
            address = ipaddress.IPv4Address("127.1.0.0") + number
            with socket.socket() as client:
                client.connect((str(address), port))
                listener.accept()[0].close()
    # Here, and not after the restart, by when the first of them may have expired.
    assert sockets_in_time_wait() >= count, "this machine cannot keep so many sockets in TIME_WAIT"


def sockets_in_time_wait():
    statistics = pathlib.Path("/proc/thread-self/net/sockstat").read_text()
    return int(re.search(r" tw (\d+)", statistics)[1])


def restart_beside_new_clients(service, label):
    """Prints how long the restart took, and how long new clients waited."""
    waits, checks = [], []
    with concurrent.futures.ThreadPoolExecutor() as threads:
        began = time.monotonic()
        restart = threads.submit(service.systemd.systemctl, "restart")
        while not restart.done():
            sent = time.monotonic()
            assert fetch(service.systemd, service.tls)[0].status == 307
            waits.append(time.monotonic() - sent)
            checks.append(service.health())
            concurrent.futures.wait([restart], timeout=0.02)
        restart.result()
    print(f"{label}: restart {time.monotonic() - began:.2f} s,"
          f" longest wait {max(waits):.2f} s, {len(waits)} calls;"
          f" {sockets_in_time_wait()} sockets in TIME_WAIT at its end")
    # A call between two checks returns only once a process serves.
    assert all(200 in pair for pair in zip(checks, checks[1:], strict=False)), checks


@contextlib.contextmanager
def idle_connections(service, count):
    """Their clients never read again, as in Python."""
    with contextlib.ExitStack() as pool:
        for _ in range(count):
            connection = pool.enter_context(Connection(8080, tls=service.tls))
            assert connection.request("GET", "/v1/a").status == 307
        yield


@pytest.mark.parametrize(("idle", "time_wait"), [
    (200, 0), pytest.param(5000, 0, marks=pytest.mark.slow),
    pytest.param(200, 130_000, marks=[pytest.mark.slow, pytest.mark.alone])])
def test_new_clients_are_served_while_idle_connections_close(
    service, many_descriptors, idle, time_wait
):
    service.start(SOCKET)
    with idle_connections(service, idle):
        leave_in_time_wait(time_wait)
        restart_beside_new_clients(service, f"{idle} idle")


@pytest.mark.parametrize(("pooled", "idle"), [
    (8, 0), pytest.param(60, 500, marks=[pytest.mark.slow, pytest.mark.alone])])
def test_pooled_clients_lose_no_call(service, many_descriptors, pooled, idle):
    """Each makes a call a second, so none checks its connection first."""
    service.start(SOCKET)
    calls = [0] * pooled
    failures = []

    def call(number, client):
        try:
            assert client.request("POST", "/v1/a", b"{}").status == 307
        except Exception as error:
            failures.append(repr(error))
        calls[number] += 1

    def wait_for_a_whole_call_of_each():
        enough = max(calls) + 2
        wait_until("more calls", lambda: min(calls) >= enough)

    with contextlib.ExitStack() as stack:
        stack.enter_context(idle_connections(service, idle))
        steps = []
        for number in range(pooled):
            client = stack.enter_context(KeptConnection(lambda: Connection(8080, tls=service.tls)))
            steps.append(functools.partial(call, number, client))
        with repeating(*steps, pause=1):
            wait_for_a_whole_call_of_each()
            restart_beside_new_clients(service, f"{pooled} pooled, {idle} idle")
            wait_for_a_whole_call_of_each()
    print(f"{len(failures)} of {sum(calls)} pooled calls failed")
    assert failures == []

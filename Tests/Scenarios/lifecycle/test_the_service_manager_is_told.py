"""systemd learns when the process is ready, reloads and stops, which node is active, and that
it lives."""

import contextlib
import os
import signal
import socket
import time

import pytest

from harness.http import Connection
from harness.manager import Manager
from harness.polling import wait_until
from harness.preload import HANDSHAKES, Hold
from harness.vault import StandInVault


def microseconds() -> int:
    return time.clock_gettime_ns(time.CLOCK_MONOTONIC) // 1000


@pytest.mark.parametrize("abstract", [False, True])
def test_of_each_stage_in_order(serving, tmp_path, transport, abstract):
    with Manager(tmp_path, abstract) as manager:
        run = serving(tls=transport == "tls", environment=manager.environment)
        manager.wait_for("READY")
        for count in (1, 2):
            before = microseconds()
            run.signal(signal.SIGHUP)
            reloading = manager.wait_for("RELOADING", count)[-1]
            assert before <= int(reloading["MONOTONIC_USEC"]) <= microseconds()
            manager.wait_for("READY", count + 1)
        assert run.stop() == 0
        [stopping] = manager.wait_for("STOPPING")
        # --shutdown-timeout, and a little more
        assert int(stopping["EXTEND_TIMEOUT_USEC"]) > 20_000_000
        assert manager.order() == ["READY", "RELOADING", "READY", "RELOADING", "READY", "STOPPING"]


def test_also_of_a_reload_that_fails(serving, certificates, tmp_path):
    chain = tmp_path / "chain.pem"
    chain.write_bytes(certificates.chain.read_bytes())
    with Manager(tmp_path) as manager:
        run = serving(
            "-c", chain, "-k", certificates.key, tls=False, environment=manager.environment)
        manager.wait_for("READY")
        chain.write_text("nonsense")
        run.signal(signal.SIGHUP)
        manager.wait_for("READY", 2)
        assert manager.order() == ["READY", "RELOADING", "READY"]


def test_it_is_ready_before_a_node_is_known(redirector, certificates, tmp_path):
    with Manager(tmp_path) as manager:
        redirector(
            "--bind", "127.0.0.1", "--vault-addr", "https://127.0.0.1:1",
            environment=manager.environment)
        manager.wait_for("READY")
        status = manager.wait_for("STATUS")[-1]["STATUS"]
        assert status.startswith("no active node") and "0 connections" in status


def test_of_the_active_node(serving, vault, tmp_path):
    with Manager(tmp_path) as manager:
        serving(environment=manager.environment)
        wait_until("the node", lambda: any(
            f"redirecting to {vault.origin} " in message["STATUS"]
            for message in manager.wait_for("STATUS")))


def test_of_a_drain(serving, tmp_path):
    with Manager(tmp_path) as manager:
        run = serving(environment=manager.environment)
        for number, words in ((signal.SIGRTMIN + 1, "draining: "), (signal.SIGRTMIN + 2, "")):
            run.signal(number)
            wait_until("the status", lambda: manager.wait_for("STATUS")[-1]["STATUS"].startswith(
                f"{words}redirecting to "))


def test_of_a_node_that_nothing_confirms(redirector, certificates, tmp_path):
    with (Manager(tmp_path) as manager, StandInVault(certificates) as active,
          StandInVault(certificates, 429) as standby):
        run = redirector(
            "--bind", "127.0.0.1", "--vault-addr", active.origin, "--vault-addr", standby.origin,
            "--vault-cacert", certificates.ca, "--health-stale", "2", "--probe-timeout", "60",
            environment=manager.environment)
        run.wait_for_event("active_node_changed")
        active.status, active.body = 502, b"Bad Gateway"
        wait_until("the status", lambda: (
            "health checks fail" in manager.wait_for("STATUS")[-1]["STATUS"]))


def test_of_no_reload_and_no_operator_in_a_stop(serving, tmp_path):
    with Manager(tmp_path) as manager:
        run = serving("--drain-delay", "600", tls=False, environment=manager.environment)
        with Connection(run.admin_port) as operator:
            operator.request("GET", "/livez")
            run.signal(signal.SIGTERM)
            manager.wait_for("STOPPING")
            run.signal(signal.SIGHUP)
            run.signal(signal.SIGUSR1)
            run.wait_for_event("logging_enabled")
        assert manager.order() == ["READY", "STOPPING"]
        assert manager.wait_for("STATUS")[-1]["STATUS"].endswith("; 0 connections")


def test_that_it_lives_until_a_worker_hangs(serving, tmp_path):
    hold = Hold(tmp_path, HANDSHAKES)
    watchdog = {"WATCHDOG_USEC": "1000000"}
    with Manager(tmp_path) as manager:
        run = serving(
            "--workers", "2", environment={**manager.environment, **watchdog, **hold.environment})
        manager.wait_for("WATCHDOG", 3)
        hold.begin()
        with Connection(run.port) as client:
            client.send(b"\x16\x03\x01")
            hold.wait()
            run.wait_for_event("worker_stuck")
            signs = len(manager.wait_for("WATCHDOG"))
            # The main thread goes on.
            run.signal(signal.SIGHUP)
            manager.wait_for("READY", 2)
            assert len(manager.wait_for("WATCHDOG")) == signs
            hold.end()
            manager.wait_for("WATCHDOG", signs + 1)


def test_a_watchdog_for_another_process_is_none_of_its_business(serving, tmp_path):
    with Manager(tmp_path) as manager:
        run = serving(environment={
            **manager.environment, "WATCHDOG_USEC": "100000", "WATCHDOG_PID": str(os.getpid())})
        manager.wait_for("READY")
        run.stop()
        assert not any("WATCHDOG" in message for message in manager.receive())


@pytest.mark.parametrize("name", ["vsock:2:1234", "@" + 108 * "x"])
def test_an_address_that_cannot_be_costs_a_warning(serving, name):
    run = serving(environment={"NOTIFY_SOCKET": name})
    run.wait_for_event("sd_notify_failed")
    assert run.stop() == 0


def test_a_manager_that_has_gone_costs_one_line(serving, tmp_path):
    with Manager(tmp_path) as manager:
        run = serving(environment=manager.environment)
        manager.wait_for("READY")
    for _ in range(3):
        run.signal(signal.SIGHUP)
    run.wait_for_event("sd_notify_failed")
    assert run.stop() == 0
    assert len([line for line in run.lines if "event=sd_notify_failed" in line]) == 1


def test_what_was_lost_is_told_again(serving, tmp_path):
    with Manager(tmp_path) as old, socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as others:
        others.setblocking(False)
        with contextlib.suppress(BlockingIOError):
            while True:
                others.sendto(b"X_FULL=1", old.environment["NOTIFY_SOCKET"])
        run = serving(environment={**old.environment, "WATCHDOG_USEC": "2000000"})
        run.wait_for_event("sd_notify_failed")
        old.wait_for("READY")
        old.wait_for("WATCHDOG", 2)
    # Another manager at the same place, as after a restart.
    os.unlink(old.environment["NOTIFY_SOCKET"])
    run.signal(signal.SIGHUP)
    told_again = lambda: len([line for line in run.lines if "event=sd_notify_failed" in line]) == 2
    wait_until("the second line", told_again)
    with Manager(tmp_path) as new:
        new.wait_for("READY")
        assert new.order() == ["RELOADING", "READY"]

"""A real systemd starts, reloads, drains, replaces and stops the program, as the unit file says.

systemd runs in a container of its own, and the unit in its whole sandbox: nothing is switched off.
But MemoryMax= is not in force, because the container's control group has no controllers. Nor is
OOMScoreAdjust=, because the container's root may not lower it, and LimitNOFILE= only up to the
machine's own limit.
"""

import json
import pathlib
import socket

import pytest

from harness import rights
from harness.authority import Authority
from harness.http import Connection
from harness.load import UnitClients
from harness.polling import wait_until
from harness.systemd import FILES, Systemd
from harness.tls import client_context, fetch, leaf, leaf_of
from harness.unit import pytestmark, systemd, tls


def test_a_start_ends_when_clients_are_served(systemd, tls):
    systemd.systemctl("start")
    assert fetch(systemd, tls)[0]["Location"] == "https://192.0.2.1:8200/v1/sys/health"
    wait_until("the node", lambda: systemd.show("StatusText")[0].startswith(
        "redirecting to https://192.0.2.1:8200 (vault-a)"))


def test_the_service_sees_a_new_host_name_and_cannot_set_one(systemd):
    systemd.add("[Service]\nExecStartPre=-/usr/bin/hostname set-by-the-service\n")
    systemd.systemctl("start")
    systemd.wait_for_line("you must be root to change the host name")
    systemd.run("hostname", "vault-a")
    (process,) = systemd.show("MainPID")
    assert systemd.run("nsenter", "--uts", "--target", process, "hostname") == "vault-a\n"


def test_the_service_reads_the_kernel_s_settings_and_cannot_write_them(systemd):
    """Red Hat's OpenSSL stays out of FIPS mode if it cannot read /proc/sys/crypto/fips_enabled."""
    systemd.add(
        "[Service]\nExecStartPre=/bin/sh -ec 'cd $RUNTIME_DIRECTORY;"
        " cat /proc/sys/net/ipv4/tcp_rmem >sizes; findmnt -no OPTIONS -T /proc/sys >options'\n")
    systemd.systemctl("start")
    sizes = systemd.run("cat", "/proc/sys/net/ipv4/tcp_rmem")
    assert systemd.run("cat", "/run/vault-redirector/sizes") == sizes
    assert systemd.run("tail", "-n", "1", "/run/vault-redirector/options").startswith("ro,")


@rights.IPV6.mark
@pytest.mark.parametrize(("unit", "port"), [
    ("vault-redirector.socket", 8080), ("vault-redirector-passthrough.socket", 8082)])
def test_a_socket_takes_both_families_despite_bindv6only(systemd, unit, port):
    pathlib.Path("/proc/sys/net/ipv6/bindv6only").write_text("1")  # In the container's network.
    systemd.install(unit)
    systemd.run("systemctl", "start", unit)
    for host in ("127.0.0.1", "::1"):
        with socket.create_connection((host, port)) as connection:
            assert connection.getpeername()[0] == host


def test_a_port_below_1024(systemd, tls):
    systemd.port = 443
    systemd.add((FILES / "low-port.conf").read_text() + "Environment=VAULT_REDIRECTOR_PORT=443\n")
    systemd.systemctl("start")
    assert fetch(systemd, tls)[0].status == 307


def test_a_reload_takes_a_new_certificate_and_no_broken_one(systemd, tmp_path):
    systemd.add("[Service]\nEnvironment=VAULT_REDIRECTOR_CERT_WATCH=off\n")
    systemd.systemctl("start")
    root = Authority(tmp_path / "root")
    tls, pair = client_context(root.certificate), root.issue()
    systemd.replace(chain=pair.certificate, key=pair.key)
    systemd.systemctl("reload")
    systemd.wait_for_event("certificate_reloaded")
    assert leaf(systemd, tls) == leaf_of(pair.certificate)

    (systemd.files / "chain.pem").write_text("nonsense")
    systemd.systemctl("reload")
    systemd.wait_for_event("tls_reload_failed")
    assert leaf(systemd, tls) == leaf_of(pair.certificate)
    assert systemd.show("ActiveState", "NRestarts") == ["active", "0"]


@pytest.mark.parametrize("systemd", ["newest"], indirect=True)
def test_a_reload_can_wait_until_the_files_are_loaded(systemd, tmp_path):
    """With notify-reload.conf, each reload ends with the new certificate in force."""
    version = int(systemd.run("systemctl", "--version").split()[1])
    if version < 253:
        pytest.skip(f"platform lacks systemd 253: this is {version}")
    systemd.add((FILES / "notify-reload.conf").read_text())
    systemd.systemctl("start")
    root = Authority(tmp_path / "root")
    tls = client_context(root.certificate)
    for _ in range(5):
        pair = root.issue()
        systemd.replace(chain=pair.certificate, key=pair.key)
        systemd.systemctl("reload")
        assert leaf(systemd, tls) == leaf_of(pair.certificate)
    (systemd.files / "chain.pem").write_text("nonsense")
    systemd.systemctl("reload")
    assert systemd.show("ActiveState", "NRestarts") == ["active", "0"]


def test_a_stop_fails_no_request(systemd, tls):
    systemd.systemctl("start")
    UnitClients(systemd, tls).stop(systemd)


def test_a_drain_gets_the_time_that_it_needs(systemd, tls):
    """With nlb.conf, but a drain takes 10 s instead of 60, and a stop may take 2 s instead of
    90."""
    text = (FILES / "nlb.conf").read_text()
    assert text.endswith("=60\n")
    systemd.add(text.replace("=60\n", "=10\nTimeoutStopSec=2s\n"))
    systemd.systemctl("start")
    load = UnitClients(systemd, tls)
    systemd.systemctl("stop", "--no-block")
    wait_until("health to fail", lambda: not is_healthy(systemd, tls))
    wait_until("the status", lambda: systemd.show("StatusText")[0].startswith("draining: "))
    load.wait()
    load.stop(systemd)


def test_a_restart_refuses_nobody_whom_a_socket_keeps(systemd, tls):
    """With vault-redirector.socket, clients wait for the next process, and notice nothing else."""
    systemd.install("vault-redirector.socket")
    systemd.add((FILES / "socket.conf").read_text())
    systemd.systemctl("start")
    load = UnitClients(systemd, tls, keep_alive=0)
    for _ in range(3):
        systemd.systemctl("restart")
        load.wait()
    load.stop(systemd, "vault-redirector.socket")


def is_healthy(systemd: Systemd, tls) -> bool:
    with Connection(systemd.port, tls=tls) as connection:
        response = connection.request("GET", "/vault-redirector-health", Connection="close")
        return json.loads(response.body)["healthy"]


def test_a_process_that_hangs_is_replaced(systemd, tls):
    """Clients resume their sessions with the next process."""
    systemd.add("[Service]\nWatchdogSec=5s\nRestartSec=0\n")
    systemd.systemctl("start")
    _, session, _ = fetch(systemd, tls)
    hanging = systemd.show("MainPID")
    systemd.systemctl("kill", "--signal=STOP")
    systemd.wait_for_line("Watchdog timeout")
    wait_until("the next process", lambda: (
        systemd.show("ActiveState") == ["active"] and systemd.show("MainPID") != hanging))
    assert fetch(systemd, tls, session)[2]


def test_a_frozen_process_does_not_get_the_time_of_a_drain(systemd, tls):
    """A frozen process cannot act on the watchdog's SIGABRT. Here, a drain may take an hour."""
    systemd.add("[Service]\nWatchdogSec=5s\nRestartSec=0\nTimeoutStopSec=1h\n")
    systemd.systemctl("start")
    frozen, group = systemd.show("MainPID", "ControlGroup")
    systemd.run("sh", "-ec", f"""
        cd /sys/fs/cgroup{group}; mkdir frozen
        echo {frozen} >frozen/cgroup.procs; echo 1 >frozen/cgroup.freeze""")
    systemd.wait_for_line("Watchdog timeout")
    wait_until("the next process", lambda: (
        systemd.show("ActiveState") == ["active"] and systemd.show("MainPID") != [frozen]))
    assert fetch(systemd, tls)[0].status == 307


def test_wrong_options_are_not_tried_again(systemd):
    systemd.add("[Service]\nEnvironment=VAULT_REDIRECTOR_NO_SUCH_OPTION=1\n")
    systemd.systemctl("start", check=False)
    assert systemd.show("SubState", "ExecMainStatus", "NRestarts") == ["failed", "64", "0"]


def test_a_missing_file_is_waited_for(systemd, certificates, tls):
    systemd.add("[Service]\nRestartSec=1s\n")
    (systemd.files / "key.pem").unlink()
    systemd.systemctl("start", check=False)
    wait_until("another start", lambda: systemd.show("NRestarts") != ["0"])
    systemd.replace(key=certificates.key)
    wait_until("its success", lambda: systemd.show("ActiveState") == ["active"])
    assert fetch(systemd, tls)[0].status == 307

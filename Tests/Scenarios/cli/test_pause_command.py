"""vault-redirector-pause reaches every redirector, and never keeps Vault from stopping."""

import json
import os
import pty
import socket
import subprocess

import pytest

from harness import handbook, rights
from harness.consul import StandInConsul, entry
from harness.hosts import NAME
from harness.network import private_network
from harness.systemd import FILES

OWN, SECOND, OTHER_HOST = "192.0.2.1", "192.0.2.2", "192.0.2.9"
OWN_V6, OTHER_HOST_V6 = "2001:db8::1", "2001:db8::9"
COMMAND = FILES / "vault-redirector-pause"
IN_EXEC_STOP = {"SERVICE_RESULT": "success"}
[STEP_DOWN] = handbook.blocks("operations", "Step down the active node")


@pytest.fixture
def start(redirector):
    """Starts a redirector in a private network, where all ports are free."""
    addresses = [f"{OWN}/24", f"{SECOND}/24"]
    if rights.IPV6.is_available:
        addresses.append(f"{OWN_V6}/64")
    with private_network(lan=addresses), StandInConsul() as consul:
        def start(admin, active=OWN, hold=30):
            consul.set([entry("vault-a", active)] if active else [])
            run = redirector(
                "--bind", "127.0.0.1", "--admin", admin, "--admin-allow-remote", "-I",
                "--hold", hold, consul.address, listeners=2)
            if active:
                run.wait_for_event("active_node_changed")
            return run

        yield start


def pause(*names, prefix=()) -> dict[str, str]:
    """The outcome for each redirector."""
    done = subprocess.run([*prefix, COMMAND, *names], stdout=subprocess.PIPE, text=True, timeout=20)
    outcomes = dict(line.split(": ")[:2] for line in done.stdout.splitlines())
    assert done.returncode == (1 if "failed" in outcomes.values() else 0), done
    return outcomes


def test_every_address_of_every_name_is_paused(start, hosts, monkeypatch):
    admins = [f"{OWN}:9090", f"{SECOND}:9090", "127.0.0.1:9091"]
    runs = [start(admin) for admin in admins]
    hosts.say(OWN, SECOND)
    monkeypatch.setenv("http_proxy", "http://127.0.0.1:1")
    assert pause(NAME, "localhost:9091", prefix=hosts.prefix) == dict.fromkeys(admins, "paused")
    for run in runs:
        run.wait_for_event("pause_started")


@pytest.mark.parametrize(("admin", "name", "active"), [
    pytest.param("[::1]:9090", "[::1]", OWN_V6, marks=rights.IPV6.mark),
    (":9090", "127.0.0.1", OWN),
    ("127.0.0.1:9090", "127.0.0.1", "127.0.0.1")])
def test_the_active_node_pauses_a_redirector_on_its_host(start, admin, name, active):
    run = start(admin, active)
    assert pause(name) == {f"{name}:9090": "paused"}
    run.wait_for_event("pause_started")


def test_without_a_hold_it_says_that_nobody_is_held(start):
    run = start(f"{OWN}:9090", hold=0)
    done = subprocess.run([COMMAND, OWN], capture_output=True, text=True)
    assert done.returncode == 1 and "failed: nobody is held" in done.stdout
    assert "nobody is held" in run.wait_for_event("pause_started")
    # Older copies of the command read the words.
    body = subprocess.check_output(["curl", "-sd", "", f"http://{OWN}:9090/pause"], text=True)
    assert json.loads(body) == {"holds": False, "warnings": ["nobody is held: --hold is 0"]}


@pytest.mark.parametrize(("host", "active"), [
    ("127.0.0.1", OTHER_HOST), ("127.0.0.1", OTHER_HOST_V6),
    pytest.param("[::1]", OTHER_HOST, marks=rights.IPV6.mark),
    pytest.param("[::1]", OTHER_HOST_V6, marks=rights.IPV6.mark),
    (OWN, OTHER_HOST), ("127.0.0.1", None)])
def test_a_standby_holds_nobody(start, host, active):
    start(f"{host}:9090", active)
    assert pause(host) == {f"{host}:9090": "skipped"}
    metrics = subprocess.check_output(["curl", "-sg", f"http://{host}:9090/metrics"], text=True)
    assert "vault_redirector_pauses_total 0" in metrics


@rights.NETWORK_SYSCTL.mark
def test_a_standby_that_may_bind_any_address_holds_nobody(start):
    """Hosts with keepalived often have this setting. It applies to the private network only."""
    start("127.0.0.1:9090", OTHER_HOST)
    with open("/proc/sys/net/ipv4/ip_nonlocal_bind", "w") as setting:
        setting.write("1")
    assert pause("127.0.0.1") == {"127.0.0.1:9090": "skipped"}


@pytest.mark.parametrize("name_server", ["dead", "hanging"])
def test_dead_hanging_and_unresolvable_ones_do_not_stop_the_rest(
    start, hosts, monkeypatch, name_server
):
    run = start(f"{OWN}:9090")
    hosts.ask(OWN)
    monkeypatch.setenv("RES_OPTIONS", "timeout:30")
    broken = [f"{OWN}:1", f"{OWN}:9091", "127.0.0.1:9091", "missing.test"]
    with socket.create_server(("", 9091)), socket.socket(type=socket.SOCK_DGRAM) as dns:
        if name_server == "hanging":
            dns.bind((OWN, 53))
        outcomes = pause(*broken, OWN, prefix=hosts.prefix)
    assert outcomes == dict.fromkeys(broken, "failed") | {f"{OWN}:9090": "paused"}
    run.wait_for_event("pause_started")


@pytest.mark.parametrize(("names", "settings", "code"), [
    ([OWN], {}, 0), ([OWN, f"{OWN}:1"], {}, 1), ([f"{OWN}:1", OWN], {}, 1),
    ([OWN], {"active": OTHER_HOST}, 1), ([OWN], {"active": None}, 1), ([OWN], {"hold": 0}, 1)])
def test_strict_fails_unless_every_redirector_has_paused(start, names, settings, code):
    start(f"{OWN}:9090", **settings)
    done = subprocess.run([COMMAND, "--strict", *names], capture_output=True, text=True)
    assert (done.returncode, len(done.stdout.splitlines())) == (code, len(names)), done


@pytest.mark.parametrize("has_curl", [True, False])
@pytest.mark.parametrize(("options", "variables", "code"), [
    ([], {}, 1), ([], IN_EXEC_STOP, 0), (["--strict"], {}, 1), (["--strict"], IN_EXEC_STOP, 1)])
def test_a_failure_exits_with_1_except_in_a_stop_command(
    start, tmp_path, has_curl, options, variables, code
):
    path = os.environ["PATH"] if has_curl else tmp_path
    done = subprocess.run(
        [COMMAND, *options, f"{OWN}:1"], capture_output=True, text=True,
        env={"PATH": path, **variables})
    assert done.returncode == code, done
    assert "failed: no response" in done.stdout if has_curl else "curl is missing" in done.stderr


def paste(shell, text, path):
    """Pastes the text at once into an interactive shell on a terminal, and waits for its end."""
    terminal, device = pty.openpty()
    try:
        os.write(terminal, f"{text}exit\n".encode())
        subprocess.run(
            ["setsid", "--ctty", "--wait", *shell.split(), "-i"], stdin=device, stdout=device,
            stderr=device, env={"PATH": path}, timeout=60)
    finally:
        os.close(device)
        os.close(terminal)


@pytest.mark.parametrize("shell", ["dash", "bash --norc"])
@pytest.mark.parametrize("are_all_up", [True, False])
def test_the_manual_s_block_steps_down_only_after_a_pause(start, tmp_path, shell, are_all_up):
    run = start(f"{OWN}:9090")
    calls = tmp_path / "calls"
    (tmp_path / "vault").write_text(f'#!/bin/sh\necho "$1 $2" >>{calls}\n')
    (tmp_path / "vault").chmod(0o755)
    calls.touch()
    names = OWN if are_all_up else f"{OWN} {SECOND}"
    paste(shell, STEP_DOWN.replace("vault-nodes.example.com", names),
          f"{tmp_path}:{FILES}:{os.environ['PATH']}")
    assert calls.read_text() == ("operator step-down\n" if are_all_up else "")
    run.wait_for_event("pause_started")


@pytest.mark.parametrize(
    "names", [[], ["--strict"], ["--json"], ["http://a.test"], ["a.test:port"], ["::1"]])
def test_a_usage_error_exits_with_64(names):
    assert subprocess.run([COMMAND, *names], capture_output=True).returncode == 64

"""vault-redirector-pause reaches every redirector, and never keeps Vault from stopping."""

import json
import socket
import subprocess

import pytest

from harness.consul import StandInConsul, entry
from harness.hosts import NAME
from harness.network import private_network
from harness.systemd import FILES

OWN, SECOND, OTHER_HOST = "192.0.2.1", "192.0.2.2", "192.0.2.9"
OWN_V6, OTHER_HOST_V6 = "2001:db8::1", "2001:db8::9"
COMMAND = FILES / "vault-redirector-pause"


@pytest.fixture
def start(redirector):
    """Starts a redirector in a private network, where all ports are free."""
    addresses = [f"{OWN}/24", f"{SECOND}/24", f"{OWN_V6}/64"]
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
    output = subprocess.check_output([*prefix, COMMAND, *names], text=True, timeout=20)
    return dict(line.split(": ")[:2] for line in output.splitlines())


def test_every_address_of_every_name_is_paused(start, hosts, monkeypatch):
    admins = [f"{OWN}:9090", f"{SECOND}:9090", "127.0.0.1:9091"]
    runs = [start(admin) for admin in admins]
    hosts.say(OWN, SECOND)
    monkeypatch.setenv("http_proxy", "http://127.0.0.1:1")
    assert pause(NAME, "localhost:9091", prefix=hosts.prefix) == dict.fromkeys(admins, "paused")
    for run in runs:
        run.wait_for_event("pause_started")


@pytest.mark.parametrize(("admin", "name", "active"), [
    ("[::1]:9090", "[::1]", OWN_V6), (":9090", "127.0.0.1", OWN),
    ("127.0.0.1:9090", "127.0.0.1", "127.0.0.1")])
def test_the_active_node_pauses_a_redirector_on_its_host(start, admin, name, active):
    run = start(admin, active)
    assert pause(name) == {f"{name}:9090": "paused"}
    run.wait_for_event("pause_started")


def test_without_a_hold_it_says_that_nobody_is_held(start):
    run = start(f"{OWN}:9090", hold=0)
    assert "failed: nobody is held" in subprocess.check_output([COMMAND, OWN], text=True)
    assert "nobody is held" in run.wait_for_event("pause_started")
    # Older copies of the command read the words.
    body = subprocess.check_output(["curl", "-sd", "", f"http://{OWN}:9090/pause"], text=True)
    assert json.loads(body) == {"holds": False, "warnings": ["nobody is held: --hold is 0"]}


@pytest.mark.parametrize(("host", "active"), [
    ("127.0.0.1", OTHER_HOST), ("127.0.0.1", OTHER_HOST_V6), ("[::1]", OTHER_HOST),
    ("[::1]", OTHER_HOST_V6), (OWN, OTHER_HOST), ("127.0.0.1", None)])
def test_a_standby_holds_nobody(start, host, active):
    start(f"{host}:9090", active)
    assert pause(host) == {f"{host}:9090": "skipped"}
    metrics = subprocess.check_output(["curl", "-sg", f"http://{host}:9090/metrics"], text=True)
    assert "vault_redirector_pauses_total 0" in metrics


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


@pytest.mark.parametrize("names", [[], ["--json"], ["http://a.test"], ["a.test:port"], ["::1"]])
def test_a_usage_error_exits_with_64(names):
    assert subprocess.run([COMMAND, *names], capture_output=True).returncode == 64

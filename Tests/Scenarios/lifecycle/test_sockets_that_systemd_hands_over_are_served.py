"""Sockets from the service manager (sd_listen_fds(3)) take the place of options, by their names.

What does not fit is an error that names the setting of the socket's unit.
"""

import re
import socket
import subprocess

import pytest

from harness import rights
from harness.handing import FIRST, Handed, listening, listening_at
from harness.http import Connection
from harness.metrics import scrape

CONSUL = "127.0.0.1:1"
HEALTH = "/vault-redirector-health"


def status(port: int, target: str, tls=None) -> int:
    with Connection(port, tls=tls) as connection:
        return connection.request("GET", target, Connection="close").status


def port_of(socket_: socket.socket) -> int:
    return socket_.getsockname()[1]


@pytest.mark.parametrize("name", ["https", "http"])
def test_clients(redirector, certificates, name):
    words = ["-S", "-c", certificates.chain, "-k", certificates.key] if name == "https" else []
    tls = certificates.client_context() if words else None
    second = rights.second_loopback()
    with Handed((name, listening()), (name, listening(second))) as handed:
        run = redirector(*words, CONSUL, listeners=2, **handed.options)
        ports = [port_of(each) for each in handed.sockets]
        assert [one.port for one in run.listeners] == ports
        assert {one.transport for one in run.listeners} == {"tls" if words else "plain"}
        assert status(ports[0], "/v1/x", tls) == 503
        with Connection(ports[1], host=second, tls=tls) as connection:
            assert connection.request("GET", "/v1/x").status == 503


def test_operators_and_health_checks(redirector):
    """Beside a port that the program binds itself."""
    with Handed(("admin", listening()), ("health", listening())) as handed:
        run = redirector(CONSUL, "--bind", "127.0.0.1", "-P", 0, listeners=3, **handed.options)
        assert [one.name for one in run.listeners] == ["public", "admin", "health"]
        admin, health = map(port_of, handed.sockets)
        assert (run.admin_port, run.health_port) == (admin, health)
        assert scrape(run)("connections_accepted_total", listener="admin") == 1
        assert (status(health, HEALTH), status(health, "/metrics")) == (503, 404)


@rights.INSPECT.mark
def test_no_other_program_would_get_them(redirector):
    with Handed(("http", listening())) as handed:
        run = redirector(CONSUL, **handed.options)
        with open(f"/proc/{run.pid}/fdinfo/{FIRST}") as file:
            flags = int(re.search(r"flags:\s+0(\d+)", file.read())[1], 8)
        close_on_exec = 0o2000000
        assert flags & close_on_exec


def test_those_of_another_process_are_not_ours(redirector):
    """A shell in between, for example, may have left the variables."""
    run = redirector(
        CONSUL, environment={"LISTEN_PID": "1", "LISTEN_FDS": "1", "LISTEN_FDNAMES": "http"})
    assert status(run.port, "/v1/x") == 503


def test_a_redirect_to_one_is_noticed(redirector, consul):
    from harness.consul import entry

    with Handed(("http", listening())) as handed:
        port = port_of(handed.sockets[0])
        consul.set([entry("vault-a", address="127.0.0.1", port=port)])
        run = redirector("--target", "service", consul.address, **handed.options)
        line = run.wait_for_event("target_refused")
        assert f"127.0.0.1:{port} is this redirector's own listener" in line


def udp() -> socket.socket:
    return socket.socket(socket.AF_INET, socket.SOCK_DGRAM)


def unix(directory) -> socket.socket:
    return listening_at(directory / "socket")


# The socket's name and kind, more arguments, and what the message must have.
WRONG = {
    "its unit's name": (("vault-redirector.socket", listening), [], "FileDescriptorName="),
    "no name": (("", listening), [], "FileDescriptorName="),
    "a datagram socket": (("http", udp), [], "ListenStream="),
    "a connection": (("http", socket.socket), [], "Accept=no"),
    "a Unix socket for clients": (("http", unix), [], "ListenStream="),
    "https without certificates": (("https", listening), [], "--cert-path"),
    "http with certificates": (
        ("http", listening), ["-S", "-c", "{chain}", "-k", "{key}"], "FileDescriptorName=https"),
    "an address for all": (("admin", lambda: listening("0.0.0.0")), [], "--admin-allow-remote"),
    "an address beside it": (("http", listening), ["--bind", "127.0.0.1"], "--bind"),
    "another one for operators": (("admin", listening), ["--admin", "127.0.0.1:0"], "--admin"),
    "another one for checks": (
        ("health", listening), ["--health-listen", "127.0.0.1:0"], "--health-listen"),
}


@pytest.mark.parametrize("what", WRONG)
def test_what_does_not_fit(binary, certificates, tmp_path, what):
    (name, make), words, said = WRONG[what]
    words = [word.format(chain=certificates.chain, key=certificates.key) for word in words]
    with Handed((name, make(tmp_path) if make is unix else make())) as handed:
        done = subprocess.run(
            [*handed.prefix, binary, *words, CONSUL], stdin=subprocess.DEVNULL, capture_output=True,
            text=True, timeout=60, pass_fds=handed.descriptors)
    assert done.returncode == 64, done.stderr
    [line] = done.stderr.splitlines()
    assert line.startswith("vault-redirector: ") and len(line) < 300
    assert said in line and f"`{name}`" in line


def test_a_port_beside_it_is_a_warning(binary):
    with Handed(("http", listening())) as handed:
        done = subprocess.run(
            [*handed.prefix, binary, "--check-config", "--port", "1", CONSUL], capture_output=True,
            text=True, timeout=60, pass_fds=handed.descriptors)
    assert done.returncode == 0
    assert done.stdout.startswith("warning: --port: has no effect with systemd's socket `http`")


@pytest.mark.parametrize("count", [2, 2**31 - 1])
def test_more_sockets_are_announced_than_there_are(binary, count):
    with Handed(("http", listening())) as handed:
        done = subprocess.run(
            [*handed.prefix, "env", f"LISTEN_FDS={count}", binary, CONSUL], text=True, timeout=60,
            stdin=subprocess.DEVNULL, capture_output=True, pass_fds=handed.descriptors)
    assert done.returncode == 64, done.stderr
    [line] = done.stderr.splitlines()
    assert "socket" in line


def test_other_machines_may_reach_it_if_that_is_permitted(redirector):
    with Handed(("admin", listening("0.0.0.0"))) as handed:
        run = redirector("--admin-allow-remote", CONSUL, "-P", 0, listeners=2, **handed.options)
        with Connection(run.admin_port) as connection:
            assert connection.request("POST", "/drain").status == 403


@pytest.mark.systemd
def test_systemds_own_tool_is_understood(binary, tmp_path):
    """systemd-socket-activate starts the program at the first connection, which is then served."""
    with listening() as found:
        port = port_of(found)
    process = subprocess.Popen(
        ["systemd-socket-activate", "--listen", f"127.0.0.1:{port}", "--fdname=http", binary,
         CONSUL, "--hold", "0"], stderr=subprocess.PIPE, text=True)
    try:
        assert "Listening on" in process.stderr.readline()
        assert status(port, "/v1/x") == 503
    finally:
        process.terminate()
        process.communicate(timeout=60)

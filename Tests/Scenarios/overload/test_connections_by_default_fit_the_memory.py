"""Without --max-connections, as many connections are allowed as fit into memory.

The memory is what RLIMIT_DATA, RLIMIT_AS or a control group leaves. Each connection counts with the
most that it can take. A --max-connections that does not fit causes a warning.
"""

import pathlib
import re
import ssl
import subprocess

import pytest

from harness import rights
from harness.http import Connection
from harness.metrics import scrape
from harness.polling import wait_until

pytestmark = pytest.mark.no_sanitizer("limits the address space")

NODE = ("--vault-addr", "https://127.0.0.1:1")
HALF = b"GET / HTTP/1.1\r\nHost: x\r\n"
MIB = 1 << 20
STACK = 8 * MIB


def limit_of(run) -> tuple[int, str, int]:
    """The number of connections, its source and the bytes of each, as logged at the start."""
    line = run.wait_for_event("connection_limit")
    find = lambda name: re.search(rf'\b{name}=("[^"]*"|\S+)', line)[1].strip('"')
    return int(find("connections")), find("from"), int(find("bytes_each"))


def fits(connections: int, each: int, size: int) -> bool:
    """Whether the connections take seven eighths of the memory that a limit of the process leaves.

    What is left is the limit without the stacks of six threads and without what is mapped at the
    start.
    """
    return size - 256 * MIB < connections * each * 8 / 7 < size - 6 * STACK


@pytest.mark.parametrize(("option", "name"), [("--data", "RLIMIT_DATA"), ("--as", "RLIMIT_AS")])
def test_its_own_limits(redirector, option, name):
    size = 1024 * MIB
    run = redirector(
        *NODE, "--workers", "3",
        prefix=("prlimit", f"--stack={STACK}:{STACK}", f"{option}={size}:{size}"))
    connections, source, each = limit_of(run)
    assert source == name and fits(connections, each, size)


@pytest.mark.parametrize(
    ("option", "size"), [("--as", 100), ("--as", 160), ("--data", 64), ("--data", 100)])
def test_greedy_clients_in_every_place_end_nothing(serving, certificates, option, size):
    """The clients read no answers, and send the next heads almost whole.

    malloc must not fail: that would end the process.
    """
    run = serving(
        "--workers", "2", "--head-timeout", "600", "--write-timeout", "600",
        prefix=("prlimit", f"--stack={STACK}:{STACK}", f"{option}={size * MIB}"))
    context = certificates.client_context()
    whole = b"GET /" + b"a" * 16000 + b" HTTP/1.1\r\nHost: x\r\n\r\n"
    half = b"GET /" + b"a" * 16000 + b" HTTP/1.1\r\nHost: x\r\nA: " + b"b" * 15800
    clients = [Connection(run.port, tls=context, seconds=60) for _ in range(limit_of(run)[0])]
    for client in clients:
        client.socket.setblocking(False)
        for part in [whole] * 80 + [half] * 3:
            try:
                client.socket.send(part)
            except (ssl.SSLWantWriteError, BlockingIOError):
                pass
    for client in clients:
        client.socket.close()
    assert Connection(run.port, tls=context, seconds=60).request("GET", "/v1/x").status == 307
    assert run.stop() == 0


def test_the_limit_is_in_force(redirector):
    size = 80 * MIB
    run = redirector(
        *NODE, "--bind", "127.0.0.1", "--admin", "127.0.0.1:0", "--head-timeout", "600",
        "--workers", "1", prefix=("prlimit", f"--data={size}:{size}"), listeners=2)
    connections, _, each = limit_of(run)
    assert connections <= max(64, (size - 64 * MIB) // each)
    busy = [Connection(run.port, seconds=60) for _ in range(connections + 10)]
    for connection in busy:
        connection.send(HALF)
    wait_until("the limit", lambda: scrape(run)("accept_pauses_total") > 0)
    # The scrape has a place of its own.
    assert scrape(run)("connections_active") == connections + 1
    # A client that waits is served when another one leaves.
    for connection in busy:
        connection.send(b"\r\n")
        assert connection.response().status == 503
        connection.socket.close()


@pytest.mark.parametrize("more", [(), ("--max-head", "262144"), ("--max-request-line", "32768")])
def test_what_each_may_take_counts(redirector, more):
    size = 1024 * MIB
    prefix = ("prlimit", f"--stack={STACK}:{STACK}", f"--data={size}:{size}")
    run = redirector(*NODE, "--workers", "3", *more, prefix=prefix)
    connections, _, each = limit_of(run)
    grown = {
        (): 0, ("--max-head", "262144"): 262144 - 32768,
        ("--max-request-line", "32768"): 16384}[more]
    assert each == (208 << 10) + grown and fits(connections, each, size)


@pytest.fixture
def in_a_group(tmp_path):
    """Begins a command line that finds `text` in the memory.max of its own control group."""
    line = re.search("^0::(.*)$", pathlib.Path("/proc/self/cgroup").read_text(), re.MULTILINE)
    rights.BUBBLEWRAP.require()
    if not line:
        pytest.skip("platform lacks control groups of version 2")
    group = tmp_path / "cgroup" / line[1].strip("/")
    group.mkdir(parents=True)

    def prefix(text: str) -> tuple[str, ...]:
        (group / "memory.max").write_text(text)
        return ("bwrap", "--bind", "/", "/", "--die-with-parent", "--dev-bind", "/dev", "/dev",
                "--ro-bind", str(tmp_path / "cgroup"), "/sys/fs/cgroup")

    return prefix


@pytest.mark.parametrize(("text", "connections"), [
    (f"{1024 * MIB}\n", 896 * MIB // (208 << 10)),
    ("4096\n", 64),  # Too little for any connection: the minimum applies.
    ("0\n", 64),
])
def test_a_control_group(redirector, in_a_group, text, connections):
    run = redirector(*NODE, prefix=in_a_group(text))
    number, source, _ = limit_of(run)
    assert source.startswith("/sys/fs/cgroup/") and source.endswith("memory.max")
    assert number == connections


@rights.INSPECT_IN_BUBBLEWRAP.mark
def test_many_workers_in_a_small_group_share_their_arenas(redirector, in_a_group):
    """malloc aligns each but the first to 64 MiB, and leaves its unused part inaccessible."""

    def arenas(size: int) -> int:
        run = redirector(*NODE, "--workers", "6", prefix=in_a_group(f"{size * MIB}\n"))
        with Connection(run.port) as connection:
            connection.request("GET", "/vault-redirector-health")
        # The process is that of bubblewrap.
        pid = pathlib.Path(f"/proc/{run.pid}/task/{run.pid}/children").read_text().strip()
        maps = pathlib.Path(f"/proc/{pid}/maps").read_text()
        unused = re.findall(r"^(\w+)-(\w+) ---p", maps, re.MULTILINE)
        return 1 + sum(60 * MIB < int(end, 16) - int(start, 16) for start, end in unused)

    assert arenas(128) == 2 < arenas(4096)


@pytest.mark.parametrize("text", ["max\n", "", "99999999999999999999\n", f"{2**63}\n"])
def test_a_control_group_that_limits_nothing(redirector, in_a_group, text):
    run = redirector(*NODE, prefix=in_a_group(text))
    assert "cgroup" not in limit_of(run)[1]


WARNING = "--max-connections: 100 connections can take more memory than there is"


def test_more_than_fit_are_a_warning(redirector, binary):
    prefix = ("prlimit", f"--data={64 * MIB}:{64 * MIB}")
    run = redirector(*NODE, "--max-connections", "100", prefix=prefix)
    line = run.wait_for_event("config_warning")
    assert WARNING in line
    assert "level=warning" in line and f" fit, at {208 << 10} bytes each" in line
    assert limit_of(run)[:2] == (100, "--max-connections")
    done = subprocess.run(
        [*prefix, binary, *NODE, "--max-connections", "100", "--check-config"], capture_output=True,
        text=True)
    assert done.returncode == 0 and done.stdout.startswith(f"warning: {WARNING}")


def test_so_is_a_memory_that_is_too_small_for_the_fewest(redirector):
    run = redirector(*NODE, "--workers", "2", prefix=("prlimit", f"--data={64 * MIB}"))
    assert limit_of(run)[0] == 64
    assert "64 connections can take more memory" in run.wait_for_event("config_warning")


def test_as_many_as_fit_are_none(redirector):
    run = redirector(
        *NODE, "--max-connections", "64", "--workers", "1",
        prefix=("prlimit", f"--stack={STACK}:{STACK}", f"--data={160 * MIB}"))
    assert limit_of(run)[:2] == (64, "--max-connections")
    assert run.stop() == 0
    assert not any("max-connections: " in line for line in run.lines)

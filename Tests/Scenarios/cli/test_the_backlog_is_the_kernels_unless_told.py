"""How many connections can wait to be accepted: as many as the kernel permits, or --backlog."""

import contextlib
import math
import pathlib
import signal
import socket
import subprocess

import pytest

from harness import rights
from harness.metrics import scrape

SOMAXCONN = pathlib.Path("/proc/sys/net/core/somaxconn")  # Each network namespace has its own.


def backlogs(run) -> list[int]:
    """The backlog of each listener. ss shows it as a listening socket's Send-Q."""
    found = []
    for listener in run.listeners:
        host = f"[{listener.address}]" if ":" in listener.address else listener.address
        text = subprocess.run(
            ["ss", "-Hltn", f"src {host}:{listener.port}"], stdin=subprocess.DEVNULL,
            capture_output=True, text=True, check=True, timeout=60).stdout
        found += [int(line.split()[2]) for line in text.splitlines()]
    return found


@pytest.mark.parametrize(("arguments", "backlog"), [
    ([], math.inf),
    (["--backlog", "5"], 5),
    (["--backlog", "1"], 1),
    (["--backlog", "65535"], 65535),
])
def test_of_every_address(redirector, arguments, backlog):
    run = redirector(
        "--bind", "127.0.0.1", "--bind", rights.second_loopback(),
        "--vault-addr", "https://127.0.0.1:1", *arguments, listeners=2)
    assert backlogs(run) == [min(backlog, int(SOMAXCONN.read_text()))] * 2


def test_what_does_not_fit_is_counted(serving):
    run = serving("--backlog", "1")
    assert scrape(run)("listen_drops_total") == 0
    run.signal(signal.SIGSTOP)
    with contextlib.ExitStack() as stack:
        stack.callback(run.signal, signal.SIGCONT)
        with pytest.raises(TimeoutError):
            for _ in range(100):
                stack.enter_context(socket.create_connection(("127.0.0.1", run.port), timeout=1))
    assert scrape(run)("listen_drops_total") > 0

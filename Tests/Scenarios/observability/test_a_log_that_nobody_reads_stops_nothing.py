"""Standard error is a pipe that is not read: clients are answered, and every signal works.

Lines that are lost are counted, and once it is read, the log says how many there were.
"""

import fcntl
import json
import os
import pathlib
import re
import signal
import socket
import subprocess

import pytest

from harness import rights
from harness.http import Connection
from harness.metrics import scrape
from harness.polling import wait_until
from harness.redirector import LISTENING
from harness.status import status


class Deaf:
    """A run with a small pipe for its standard error, which is read until the ports are known."""

    def __init__(self, binary, certificates, vault, *arguments):
        reading, writing = os.pipe()
        fcntl.fcntl(writing, fcntl.F_SETPIPE_SZ, 4096)
        self.process = subprocess.Popen(
            [binary, "-v", "-P", "0", "--bind", "127.0.0.1", "--admin", "127.0.0.1:0",
             "--access-log", "on", "--vault-addr", vault.origin, "--vault-cacert", certificates.ca,
             *arguments],
            stdin=subprocess.DEVNULL, stderr=writing)
        os.close(writing)
        self.pipe = os.fdopen(reading, "rb", buffering=0)
        text = b""
        while b"active_node_changed" not in text:
            piece = self.pipe.read(4096)
            assert piece, text.decode()
            text += piece
        ports = [
            int(match[2]) for match in map(LISTENING.search, text.decode().splitlines()) if match]
        self.port, self.admin_port = ports

    def fill(self):
        """Sends requests until lines are lost: then the pipe and the queue are full."""
        def is_full():
            with Connection(self.port) as connection:
                for _ in range(500):
                    assert connection.request("GET", "/v1/x").status == 307
            return scrape(self)("log_messages_dropped_total") > 0
        wait_until("lines to be dropped", is_full, seconds=120)


@pytest.fixture
def deaf(binary, certificates, vault):
    runs = []

    def start(*arguments):
        runs.append(Deaf(binary, certificates, vault, *arguments))
        return runs[-1]

    yield start
    for run in runs:
        run.process.kill()
        run.process.wait()
        run.pipe.close()


@pytest.fixture(params=["a full pipe", "a closed pipe"])
def unread(request):
    """The writing end of a pipe that is full and not read, or that has no reader."""
    reading, writing = os.pipe()
    if request.param == "a full pipe":
        os.set_blocking(writing, False)
        try:
            while True:
                os.write(writing, b"x")
        except BlockingIOError:
            os.set_blocking(writing, True)
    else:
        os.close(reading)
    yield writing
    os.close(writing)
    if request.param == "a full pipe":
        os.close(reading)


def test_last_words_wait_for_nobody(binary, unread):
    words = dict(stdin=subprocess.DEVNULL, stderr=unread, timeout=60)
    assert subprocess.run([binary, "--nonsense"], **words).returncode == 64
    files = ["-k", "/nowhere", "-c", "/nowhere", "--vault-addr", "https://127.0.0.1:1"]
    assert subprocess.run([binary, *files], **words).returncode == 66
    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = str(taken.getsockname()[1])
        done = subprocess.run(
            [binary, "--vault-addr", "https://127.0.0.1:1", "--bind", "127.0.0.1", "-P", port],
            **words)
        assert done.returncode == 71


@rights.INSPECT.mark
def test_closed_streams_stay_out_of_use(binary):
    """Otherwise another descriptor gets the number of standard error, and the log's lines."""
    process = subprocess.Popen([
        "sh", "-c", 'exec "$0" "$@" 0<&- 1>&- 2>&-', binary, "-P", "0", "--workers", "1",
        "--vault-addr", "https://127.0.0.1:1"])
    try:
        tasks = pathlib.Path(f"/proc/{process.pid}/task")
        names = lambda: [path.read_text().strip() for path in tasks.glob("*/comm")]
        wait_until("a worker", lambda: "worker-0" in names())
        streams = {os.readlink(f"/proc/{process.pid}/fd/{number}") for number in range(3)}
        assert streams == {"/dev/null"}
    finally:
        process.kill()
        process.wait()


def test_sigterm_ends_it(deaf):
    run = deaf()
    run.fill()
    run.process.send_signal(signal.SIGTERM)
    assert run.process.wait(60) == 0


def test_operators_see_it(deaf):
    run = deaf()
    run.fill()
    wait_until("the warning", lambda: [
        problem for problem in status(run)["problems"]
        if problem["severity"] == "warning" and "Log lines are being dropped" in problem["text"]])


def test_a_second_signal_ends_it_at_once(deaf):
    run = deaf("--head-timeout", "600", "--shutdown-timeout", "600")
    run.fill()
    with Connection(run.port) as half:
        half.send(b"GET / HTTP/1.1\r\n")
        with Connection(run.port) as other:
            assert other.request("GET", "/v1/x").status == 307
        run.process.send_signal(signal.SIGTERM)

        def refused():
            try:
                Connection(run.port).socket.close()
            except ConnectionError:
                return True

        wait_until("connections to be refused", refused, seconds=60)
        run.process.send_signal(signal.SIGTERM)
        assert run.process.wait(60) == 128 + signal.SIGTERM


@pytest.mark.parametrize("format", ["logfmt", "json"])
def test_lines_go_on_once_it_is_read(deaf, format):
    run = deaf("--log-format", format)
    run.fill()
    # With the small pipe, each line would be a piece.
    fcntl.fcntl(run.pipe, fcntl.F_SETPIPE_SZ, 1 << 20)

    def ask():
        with Connection(run.port) as connection:
            assert connection.request("GET", "/v1/after-the-silence").status == 307

    text = b""
    while b"/v1/after-the-silence" not in text[-65536:]:
        # Sends a request for each piece, so that there is always a new line to read.
        ask()
        piece = run.pipe.read(65536)
        assert piece, "it has ended"
        text += piece
    # The first line and the last one may be cut.
    lines = text.decode().splitlines()[1:-1]
    lost = [line for line in lines if "log_lines_dropped" in line]
    if format == "json":
        counts = [json.loads(line)["lines"] for line in lost]
        assert all(json.loads(line)["ts"] for line in lines)
    else:
        counts = [int(re.search(r" lines=(\d+)$", line)[1]) for line in lost]
        assert all(line.startswith("ts=") for line in lines)
    assert counts and sum(counts) == scrape(run)("log_messages_dropped_total")

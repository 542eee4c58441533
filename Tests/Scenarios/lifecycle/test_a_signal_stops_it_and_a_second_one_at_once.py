"""SIGTERM and SIGINT finish open requests and exit with 0; a second signal exits at once."""

import datetime
import os
import signal
import ssl
import subprocess

import pytest

from harness.http import Connection
from harness.metrics import wait_for_count
from harness.polling import wait_until
from harness.preload import Hold

HALF = b"GET /half HTTP/1.1\r\nHost: x\r\n"

# Reading the file $HELD waits.
OPENS = r"""
int open(const char *path, int flags, ...) {
    va_list more;
    va_start(more, flags);
    int mode = flags & O_CREAT ? va_arg(more, int) : 0;
    va_end(more);
    if (strcmp(path, getenv("HELD")) == 0) hold();
    int (*next)(const char *, int, ...) = dlsym(RTLD_NEXT, "open");
    return next(path, flags, mode);
}
"""


def wait_until_it_drains(run):
    """Waits until every worker knows of the stop: then connections are refused.

    The log line comes earlier.
    """
    run.wait_for_event("stopping")

    def is_refused():
        try:
            Connection(run.port).socket.close()
        except ConnectionError:
            return True

    wait_until("connections to be refused", is_refused)


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGINT])
def test_the_first_signal_exits_0(serving, dial, number, transport):
    run = serving(tls=transport == "tls")
    with dial(run) as idle:
        assert idle.request("GET", "/").status == 307
        run.signal(number)
        assert run.wait() == 0
        assert idle.read_to_end() == b""
    assert "event=stopped" in run.lines[-1]


@pytest.mark.parametrize(
    "options", [["--proxy-protocol=v2", "--proxy-protocol-from=127.0.0.1"], []])
def test_nobody_waits_for_clients_that_say_nothing(serving, transport, options):
    long = [f"--{name}-timeout=3600" for name in ("head", "handshake", "shutdown")]
    long += ["--proxy-header-timeout=3600"] if options else []
    run = serving(*long, *options, tls=transport == "tls")
    with Connection(run.port) as silent:
        wait_for_count(run, "connections_accepted_total", 1, listener="public")
        assert run.stop() == 0
        assert silent.socket.recv(1) == b""


def test_half_a_hello_is_waited_for(serving, certificates, clock):
    run = serving(
        "--handshake-timeout", "600", "--shutdown-timeout", "600", environment=clock.environment)
    incoming, outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
    session = certificates.client_context().wrap_bio(
        incoming, outgoing, server_hostname="localhost")
    with pytest.raises(ssl.SSLWantReadError):
        session.do_handshake()
    hello = outgoing.read()
    with Connection(run.port) as client:
        client.send(hello[:100])
        wait_for_count(run, "connections_accepted_total", 1, listener="public")
        run.signal(signal.SIGTERM)
        wait_until_it_drains(run)
        minute = datetime.timedelta(minutes=1)
        clock.move(minute, passed=minute)
        client.send(hello[100:])
        assert client.socket.recv(1) == b"\x16"  # the server's part of the handshake
        run.kill()


def test_a_request_half_sent_is_finished(serving, dial, transport):
    run = serving(tls=transport == "tls")
    with dial(run) as half:
        half.send(HALF)
        # When this second connection has its answer, the server has read what the first one sent.
        with dial(run) as other:
            other.request("GET", "/", Connection="close")
        run.signal(signal.SIGTERM)
        wait_until_it_drains(run)
        half.send(b"\r\n")
        response = half.response()
        assert response.status == 307
        assert response["Connection"] == "close"
        assert half.read_to_end() == b""
    assert run.wait() == 0


def test_new_connections_are_refused_meanwhile(serving, dial):
    run = serving(tls=False)
    with dial(run) as half:
        half.send(HALF)
        with dial(run) as other:
            other.request("GET", "/", Connection="close")
        run.signal(signal.SIGTERM)
        wait_until_it_drains(run)
        half.send(b"\r\n")
        assert half.response().status == 307
    assert run.wait() == 0


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGINT])
def test_the_second_signal_exits_at_once(serving, dial, number):
    run = serving(tls=False)
    with dial(run) as half:
        half.send(HALF)
        with dial(run) as other:
            other.request("GET", "/", Connection="close")
        run.signal(signal.SIGTERM)
        run.wait_for_event("stopping")
        run.signal(number)
        assert run.wait() == 128 + number
        assert "ExecStop=" in run.wait_for_event("forced_exit")


def test_a_drain_that_takes_too_long_ends_all_the_same(serving, dial):
    run = serving("--shutdown-timeout", "0.3", "--head-timeout", "60", tls=False)
    with dial(run) as half:
        half.send(HALF)
        with dial(run) as other:
            other.request("GET", "/", Connection="close")
        run.signal(signal.SIGTERM)
        assert run.wait() == 1
    run.wait_for_event("shutdown_timeout")
    assert "event=requests_dropped" in run.lines[-1]


def test_a_client_that_says_nothing_is_not_cut(serving):
    run = serving("--shutdown-timeout", "0.3", "--handshake-timeout", "600")
    with Connection(run.port) as silent:
        wait_for_count(run, "connections_active", 2)
        assert run.stop() == 0
        assert silent.read_to_end() == b""


def test_a_file_that_is_never_read_keeps_no_signal_back(binary, certificates, tmp_path):
    """Such a file is on a file system that does not answer."""
    hold = Hold(tmp_path, OPENS)
    hold.begin()
    run = subprocess.Popen(
        [binary, "-P", "0", "-S", "-c", certificates.chain, "-k", certificates.key,
         "127.0.0.1:8500"],
        env={**os.environ, **hold.environment, "HELD": str(certificates.chain)},
        stdin=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    try:
        hold.wait()
        run.terminate()
        assert run.wait(60) == 128 + signal.SIGTERM
    finally:
        run.kill()
        run.wait()

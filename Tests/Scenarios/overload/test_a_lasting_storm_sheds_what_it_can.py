"""In a storm that lasts, the kernel drops the excess, and cheap handshakes end without a ticket.

A burst has no excess: its clients wait, and are all served.
"""

import base64
import collections
import concurrent.futures
import contextlib
import os
import signal
import socket
import ssl

import pytest

from harness.http import Connection
from harness.metrics import scrape
from harness.polling import wait_until
from harness.preload import preload
from harness.tls import client_hello, fetch, versioned

pytestmark = pytest.mark.slow

# Each handshake takes 10 ms more, so that a test can be a storm.
SLOW = r"""
#define _GNU_SOURCE
#include <dlfcn.h>
#include <unistd.h>

void SSL_set_accept_state(void *session) {
    usleep(10000);
    void (*next)(void *) = dlsym(RTLD_NEXT, "SSL_set_accept_state");
    next(session);
}
"""

# From its first handshake on, the worker's clock stands still, but for $TURN nanoseconds in each
# turn of its loop, and $COST in each handshake. So the speed of the machine does not matter.
# Each handshake really takes $SLEEP microseconds more.
STEPPED = r"""
#define _GNU_SOURCE
#include <dlfcn.h>
#include <stdlib.h>
#include <sys/epoll.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static _Thread_local long long stepped;

int clock_gettime(clockid_t clock, struct timespec *now) {
    if (!stepped || clock != CLOCK_MONOTONIC) return syscall(SYS_clock_gettime, clock, now);
    *now = (struct timespec){stepped / 1000000000, stepped % 1000000000};
    return 0;
}

int epoll_wait(int poller, struct epoll_event *events, int count, int milliseconds) {
    if (stepped) stepped += atoll(getenv("TURN"));
    return epoll_pwait(poller, events, count, milliseconds, NULL);
}

void SSL_set_accept_state(void *session) {
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    stepped = now.tv_sec * 1000000000LL + now.tv_nsec + atoll(getenv("COST"));
    if (getenv("SLEEP")) usleep(atoi(getenv("SLEEP")));
    void (*next)(void *) = dlsym(RTLD_NEXT, "SSL_set_accept_state");
    next(session);
}
"""

BUSY = [f"127.0.1.{number}" for number in range(1, 33)]
CROWD = 400


class Greeters(contextlib.AbstractContextManager):
    """Clients from few addresses, which greet, and leave when 600 more have come."""

    def __init__(self, port: int, context: ssl.SSLContext):
        self._port, self._open = port, collections.deque()
        self._hello = client_hello(context)

    def __exit__(self, *_):
        while self._open:
            self._open.pop().close()

    def more(self) -> int:
        """Two from each address. Returns how many were not connected at once."""
        dropped = 0
        for source in 2 * BUSY:
            self._open.append(client := socket.socket())
            client.bind((source, 0))
            client.setblocking(False)
            client.connect_ex(("127.0.0.1", self._port))
            try:
                client.send(self._hello)
            except BlockingIOError:
                dropped += 1
        while len(self._open) > 600:
            self._open.popleft().close()
        return dropped


@pytest.mark.parametrize("workers", [1, 2])
def test_the_kernel_drops_only_the_busy_and_only_meanwhile(
    serving, dial, certificates, tmp_path, workers
):
    run = serving(
        "--workers", workers, "--handshake-delay-target", "0.005",
        environment=preload(tmp_path, SLOW))
    with Greeters(run.port, certificates.client_context()) as flood:
        wait_until("most to be dropped", lambda: flood.more() > len(BUSY), interval=0.005)
        for number in range(1, 9):
            flood.more()
            with dial(run, source=f"127.0.2.{number}") as modest:
                assert modest.request("GET", "/v1/x").status == 307
    assert scrape(run)("listen_drops_total") > 0

    def all_pass() -> bool:
        with Greeters(run.port, certificates.client_context()) as few:
            return few.more() == 0

    wait_until("the filter to go", all_pass, interval=0.5)
    # Its end is told, though the usual ten seconds are not over.
    run.stop()
    begun, ended = (
        sum(words in line for line in run.lines)
        for words in ("event=overload_started", "event=overload_ended"))
    assert begun == ended > 0


@pytest.mark.parametrize("hosts", [3, 240], ids=["behind-a-balancer", "each-its-own"])
def test_a_burst_beyond_all_places_loses_nobody(serving, certificates, tmp_path, hosts):
    times = {"TURN": "0", "COST": "10000000", "SLEEP": "10000"}
    run = serving(
        "--workers", "1", "--max-connections", "64", environment=preload(tmp_path, STEPPED) | times)
    context = certificates.client_context()

    def ask(number: int) -> str:
        with Connection(run.port, tls=context, source=f"127.0.3.{1 + number % hosts}") as client:
            return client.request("GET", f"/v1/{number}")["Location"]

    with concurrent.futures.ThreadPoolExecutor(240) as pool:
        for number, location in enumerate(pool.map(ask, range(240))):
            assert location.endswith(f"/v1/{number}")
    run.wait_for_event("overload_started")


def tickets(run, context, sessions: list[ssl.SSLSession | None]) -> int:
    """A client for each, all at once and from one address. Returns how many get a new ticket."""
    with contextlib.ExitStack() as stack:
        run.signal(signal.SIGSTOP)
        stack.callback(run.signal, signal.SIGCONT)
        clients = [stack.enter_context(Connection(run.port)) for _ in sessions]
        for client, session in zip(clients, sessions):
            client.socket = context.wrap_socket(
                client.socket, server_hostname="localhost", do_handshake_on_connect=False,
                session=session)
            client.socket.setblocking(False)
            with pytest.raises(ssl.SSLWantReadError):
                client.socket.do_handshake()
            client.socket.settimeout(60)
        run.signal(signal.SIGCONT)
        count = 0
        for client, session in zip(clients, sessions):
            assert client.request("GET", "/v1/x").status == 307
            assert client.socket.session_reused == bool(session)
            new = client.socket.session
            count += new.has_ticket and not (session and new.id == session.id)
        return count


@pytest.fixture
def stepped(serving, certificates, tmp_path):
    """Starts a run with that clock; returns it, the context of its clients, and a session."""
    context = versioned(certificates.client_context(), "1.3")

    def start(*arguments: object, turn: float, cost: float, sleep: float = 0):
        times = {"TURN": turn * 1e9, "COST": cost * 1e9, "SLEEP": sleep * 1e6}
        times = {name: str(round(time)) for name, time in times.items()}
        run = serving(
            "--workers", "1", "--handshake-timeout", "86400", "--head-timeout", "86400",
            "--keep-alive-timeout", "86400", *arguments,
            environment=preload(tmp_path, STEPPED) | times)
        # The cost of the first one is real, and takes a while to fade from the average.
        return run, context, [fetch(run, context)[1] for _ in range(80)][-1]

    return start


def test_few_get_a_ticket_while_it_lasts(stepped):
    run, context, _ = stepped(turn=0.06, cost=0.0004)
    assert CROWD // 16 < tickets(run, context, [None] * CROWD) < CROWD * 3 // 4
    assert tickets(run, context, [None] * 8) == 8


def test_but_a_modest_client_that_had_not_to_wait_gets_one(stepped):
    run, context, _ = stepped(turn=0.06, cost=0.0004, sleep=0.005)
    hello = client_hello(context)
    with contextlib.ExitStack() as stack:
        for _ in range(CROWD):
            stack.enter_context(Connection(run.port)).send(hello)
        run.wait_for_event("overload_started")
        for number in range(1, 25):
            with Connection(run.port, tls=context, source=f"127.0.4.{number}") as modest:
                assert modest.request("GET", "/v1/x").status == 307
                assert modest.socket.session.has_ticket


def test_who_resumes_gets_a_new_one(stepped):
    run, context, session = stepped(turn=0.06, cost=0.0004)
    assert tickets(run, context, [session] * CROWD) == CROWD


@pytest.mark.parametrize("flag", ["--ticket-key-state", "--ticket-key-file"])
def test_all_get_one_if_the_operator_counts_on_tickets(stepped, tmp_path, flag):
    keys = tmp_path / "keys"
    if flag == "--ticket-key-file":
        keys.write_bytes(b"".join(base64.b64encode(os.urandom(80)) + b"\n" for _ in range(3)))
        keys.chmod(0o600)
    run, context, _ = stepped(flag, keys, turn=0.06, cost=0.0004)
    assert tickets(run, context, [None] * CROWD) == CROWD


@pytest.mark.parametrize(("turn", "cost"), [(0.06, 0.0006), (0.003, 0.0004)])
def test_all_get_one_if_handshakes_are_costly_or_the_storm_is_short(stepped, turn, cost):
    run, context, _ = stepped(turn=turn, cost=cost)
    assert tickets(run, context, [None] * CROWD) == CROWD


def test_its_memory_is_given_back_at_once_though_others_stay(serving, certificates):
    run = serving("--workers", "1", "--handshake-timeout", "600", "--keep-alive-timeout", "600")
    context = certificates.client_context()
    hello = client_hello(context)
    with contextlib.ExitStack() as staying:
        for _ in range(CROWD + 50):
            client = staying.enter_context(Connection(run.port, tls=context))
            assert client.request("GET", "/v1/x").status == 307
        before = run.memory()["Anonymous"]
        with contextlib.ExitStack() as leaving:
            for number in range(CROWD):
                source = f"127.0.5.{1 + number % 200}"
                client = leaving.enter_context(Connection(run.port, source=source))
                client.send(hello)
                assert client.socket.recv(1)
            # It lies above them in the heap, which malloc only shortens.
            assert staying.enter_context(Connection(run.port, tls=context)).request("GET", "/")
            assert run.memory()["Anonymous"] - before > 10e6
        wait_until("memory to come back", lambda: run.memory()["Anonymous"] - before < 5e6)

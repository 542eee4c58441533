"""A burst of connections is served whole, and its memory is returned afterwards."""

import concurrent.futures
import contextlib

import pytest

from harness.http import Connection
from harness.polling import wait_until
from harness.preload import preload
from harness.tls import client_hello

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

CROWD = 400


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


@pytest.mark.slow
@pytest.mark.ci
@pytest.mark.no_sanitizer("measures memory")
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
            growth = run.memory()["Anonymous"] - before
            assert growth > 10e6
        # If a trim comes while they leave, the next one is due only after a quarter of the
        # remaining connections have closed. So the memory of up to 150 of the 400 may stay.
        wait_until("memory to come back", lambda: run.memory()["Anonymous"] - before < growth / 2)

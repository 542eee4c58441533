"""If something holds discovery's thread, health, metrics and the log say so.

Clients are sent to the last node until --stale-limit, and signals still end the process. What may
hold the thread is, for example, a token file on a file system that does not answer.
"""

import signal

import pytest

from harness.consul import entry
from harness.polling import wait_until
from harness.preload import Hold
from harness.status import ask

WAITS = r"""
int curl_multi_poll(void *multi, void *sockets, unsigned count, int timeout, int *ready) {
    hold();
    int (*next)(void *, void *, unsigned, int, int *) = dlsym(RTLD_NEXT, "curl_multi_poll");
    return next(multi, sockets, count, timeout, ready);
}
"""


@pytest.fixture
def hold(tmp_path) -> Hold:
    return Hold(tmp_path, WAITS)


def test_health_says_so_and_clients_are_still_redirected(watch, consul, hold):
    consul.set([entry("vault-a")])
    watching = watch("--health-stale", "1", environment=hold.environment)
    watching.follow("vault-a")
    hold.begin()
    hold.wait()
    watching.run.wait_for_event("discovery_stuck")
    wait_until("503", lambda: watching.health()[0] == 503)
    document = watching.health()[1]
    assert document["stale"] is True
    assert "discovery hangs" in watching.status()["discovery"]["last_error"]
    assert watching.metrics()("discovery_stale") == 1
    assert watching.node() == "vault-a"
    wait_until("/livez to say so", lambda: ask(watching.run, "/livez").status == 503)

    hold.end()
    watching.run.wait_for_event("discovery_resumed")
    wait_until("/livez to be 200", lambda: ask(watching.run, "/livez").status == 200)
    assert watching.metrics()("discovery_stale") == 0
    assert len([line for line in watching.run.lines if "event=discovery_stuck" in line]) == 1


def test_clients_are_redirected_until_the_stale_limit(watch, consul, hold):
    consul.set([entry("vault-a")])
    watching = watch("--stale-limit", "2", environment=hold.environment)
    watching.follow("vault-a")
    hold.begin()
    hold.wait()
    watching.follow(None)
    watching.run.wait_for_event("discovery_stuck")
    hold.end()
    watching.follow("vault-a")


def test_a_signal_ends_it(watch, consul, hold):
    watching = watch(environment=hold.environment)
    hold.begin()
    hold.wait()
    watching.run.signal(signal.SIGTERM)
    assert watching.run.wait() == 0
    watching.run.wait_for_event("thread_abandoned")

"""While a certificate is read from a file system that does not answer, everything else goes on."""

import signal

import pytest

from harness.metrics import scrape
from harness.polling import wait_until
from harness.preload import Hold
from harness.status import status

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


@pytest.fixture
def hold(tmp_path) -> Hold:
    return Hold(tmp_path, OPENS)


@pytest.fixture
def run(serving, certificates, hold):
    """A run that cannot read its certificate again."""
    run = serving(environment={**hold.environment, "HELD": str(certificates.chain)})
    hold.begin()
    run.signal(signal.SIGHUP)
    hold.wait()
    return run


def test_the_log_says_so_and_clients_are_served(run, dial, hold):
    run.wait_for_event("tls_reload_stuck")
    with dial(run) as client:
        assert client.request("GET", "/v1/x").status == 307
    run.signal(signal.SIGUSR2)
    run.wait_for_event("logging_disabled")
    run.signal(signal.SIGUSR1)
    run.wait_for_event("logging_enabled")
    hold.end()
    run.wait_for_event("tls_reload_resumed")
    run.wait_for_event("certificate_unchanged")


def is_reported(run):
    """By the status, and by the gauge of VaultRedirectorReloadFails."""
    problems = [each["text"] for each in status(run)["problems"]]
    return (any("is blocked" in each for each in problems),
            scrape(run)("tls_reload_consecutive_failures") > 0)


def test_the_status_and_the_alert_say_so(run, hold):
    wait_until("the problem", lambda: is_reported(run) == (True, True))
    hold.end()
    wait_until("its end", lambda: is_reported(run) == (False, False))


def test_a_token_file_that_hangs_is_reported_too(watch, hold, tmp_path):
    token = tmp_path / "token"
    token.write_text("secret")
    watching = watch(environment={
        **hold.environment, "HELD": str(token), "CONSUL_HTTP_TOKEN_FILE": str(token)})
    watching.consul.wait_until_heard()
    hold.begin()
    watching.run.signal(signal.SIGHUP)
    wait_until("the problem", lambda: is_reported(watching.run) == (True, True))


def test_a_signal_ends_it(run):
    run.signal(signal.SIGTERM)
    assert run.wait() == 0

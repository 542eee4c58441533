"""While a certificate is read from a file system that does not answer, everything else goes on."""

import signal

import pytest

from harness.preload import Hold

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


def test_a_signal_ends_it(run):
    run.signal(signal.SIGTERM)
    assert run.wait() == 0

"""With -l nothing is logged after the start until SIGUSR1; SIGUSR2 turns the log off again.

Redirects do not depend on this.
"""

import pathlib
import signal

from harness.log import event
from harness.polling import wait_until


def answered(dial, run, path):
    """Sends a request that would leave a log line, and waits for its answer."""
    with dial(run) as connection:
        assert connection.request("GET", path).status == 307


def wait_until_it_is_off(run):
    """The log is off a moment after it says so: before the main thread waits for the next
    signal."""
    stat = pathlib.Path(f"/proc/{run.pid}/stat")
    wait_until(
        "the main thread to wait", lambda: stat.read_text().rpartition(")")[2].split()[0] == "S")


def test_a_log_disabled_from_the_start(redirector, dial, vault, certificates):
    run = redirector(
        "-l", "--access-log", "on", "--bind", "127.0.0.1", "--vault-addr", vault.origin,
        "--vault-cacert", certificates.ca, listeners=1)
    before = vault.requests
    said = run.wait_for_event("logging_disabled")
    assert f"pid={run.pid}" in said
    # The second health check comes after the answer to the first.
    wait_until("the node to be known", lambda: vault.requests >= before + 2)
    wait_until_it_is_off(run)
    answered(dial, run, "/silent")

    run.signal(signal.SIGUSR1)
    run.wait_for_event("logging_enabled")
    answered(dial, run, "/heard")
    run.wait_for_line(event("access", "path=/heard"))

    run.signal(signal.SIGUSR2)
    run.wait_for_event("logging_disabled")
    wait_until_it_is_off(run)
    answered(dial, run, "/silent-again")

    said = len(run.lines)
    run.signal(signal.SIGUSR1)
    run.wait_for_event("logging_enabled", after=said)
    answered(dial, run, "/heard-again")
    run.wait_for_line(event("access", "path=/heard-again"))
    assert not [line for line in run.lines if "silent" in line]


def test_sigusr1_before_anything_was_disabled_is_harmless(serving, dial):
    run = serving("--access-log", "on")
    run.signal(signal.SIGUSR1)
    run.wait_for_event("logging_enabled")
    answered(dial, run, "/heard")
    run.wait_for_line(event("access", "path=/heard"))
    assert run.stop() == 0

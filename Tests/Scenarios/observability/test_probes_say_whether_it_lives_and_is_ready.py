"""/livez and /readyz on --admin, for probes; the page and /status agree with them."""

import signal

from harness.http import Connection
from harness.polling import wait_until
from harness.preload import HANDSHAKES, Hold
from harness.status import Page, ask, status


def test_without_an_active_node(redirector):
    run = redirector(
        "--bind", "127.0.0.1", "--admin", "127.0.0.1:0", "--vault-addr", "https://127.0.0.1:1",
        listeners=2)
    response = ask(run, "/readyz")
    assert (response.status, response.body) == (503, b"no active Vault node is known\n")
    assert ask(run, "/livez").status == 200
    wait_until("the alarm", lambda: status(run)["severity"] == "alarm")
    shown = status(run)
    assert (shown["live"], shown["ready"], shown["active_node"]) == (True, False, None)
    assert "No active node is known" in Page(run).text


def test_in_a_drain(serving):
    run = serving()
    assert ask(run, "/drain", "POST").status == 200
    wait_until("the drain", lambda: ask(run, "/readyz").status == 503)
    assert ask(run, "/readyz").body == b"this redirector is draining or stopping\n"
    assert ask(run, "/livez").status == 200
    shown = status(run)
    assert (shown["draining"], shown["ready"], shown["severity"]) == (True, False, "warning")
    run.signal(signal.SIGRTMIN + 2)
    wait_until("its end", lambda: ask(run, "/readyz").status == 200)


def test_a_worker_that_hangs_is_not_live(serving, tmp_path):
    hold = Hold(tmp_path, HANDSHAKES)
    run = serving("--workers", "2", environment=hold.environment)
    hold.begin()
    with Connection(run.port) as client:
        client.send(b"\x16\x03\x01")
        hold.wait()
        wait_until("503", lambda: ask(run, "/livez").status == 503)
        assert ask(run, "/livez").body == b"a thread is stuck\n"
        assert status(run)["severity"] == "alarm"
        hold.end()
        wait_until("200", lambda: ask(run, "/livez").status == 200)

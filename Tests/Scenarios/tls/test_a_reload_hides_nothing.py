"""Whatever a reload leaves as it was, or makes weaker, is told."""

import datetime
import signal
import threading

import pytest

from harness.authority import CLIENT, Authority, join
from harness.certs import Certificates
from harness.log import event
from harness.metrics import scrape
from harness.polling import wait_until
from harness.tls import leaf, leaf_of


@pytest.fixture
def staff(tmp_path) -> Authority:
    return Authority(tmp_path / "staff", "Staff")


def test_a_revocation_list_that_is_gone(serving, staff, tmp_path):
    first = staff.revocation_list()
    staff.revoke(staff.issue("alice", extensions=CLIENT))
    lists = join(tmp_path / "lists.pem", first, staff.revocation_list())
    run = serving("--client-ca", staff.certificate, "--client-crl", lists)
    join(lists, first)
    line = run.wait_for_line(event("tls_file_warning", "`CN=Staff`"))
    assert "was removed" in line
    assert "level=warning" in line and f"{lists}: " in line
    # The certificate did not change, and nobody said that it would.
    assert not [line for line in run.lines if "event=certificate_reloaded" in line]


def test_a_file_that_is_always_written_keeps_no_other_back(serving, certificates, staff, tmp_path):
    chain = join(tmp_path / "chain.pem", certificates.chain)
    key = join(tmp_path / "key.pem", certificates.key)
    lists = join(tmp_path / "lists.pem", staff.revocation_list())
    run = serving(
        "-c", chain, "-k", key, "--client-ca", staff.certificate, "--client-crl", lists,
        "--client-verify", "optional", tls=False)
    ends = threading.Event()

    def write():
        with lists.open("ab", 0) as file:
            while not ends.wait(0.1):
                file.write(b"\n")

    writer = threading.Thread(target=write)
    writer.start()
    try:
        new = Certificates.make(tmp_path / "new")
        join(chain, new.chain)
        join(key, new.key)
        context = new.client_context()
        context.check_hostname, context.verify_mode = False, 0
        wait_until("the new certificate", lambda: leaf(run, context) == leaf_of(new.chain))
        assert "keeps changing" in run.wait_for_line(event("tls_reload_failed", f"{lists}: "))
    finally:
        ends.set()
        writer.join()


def test_an_error_while_the_log_was_off(serving, certificates, clock, tmp_path):
    chain = join(tmp_path / "chain.pem", certificates.chain)
    run = serving("-c", chain, "-k", certificates.key, tls=False, environment=clock.environment)
    run.signal(signal.SIGUSR2)
    run.wait_for_event("logging_disabled")
    chain.write_text("nonsense")
    wait_until("a failed reload", lambda: scrape(run)("tls_reload_consecutive_failures") > 0)
    run.signal(signal.SIGUSR1)
    run.wait_for_event("logging_enabled")
    clock.move(datetime.timedelta(), passed=datetime.timedelta(minutes=1))
    assert f"{chain}: " in run.wait_for_event("tls_reload_failed")


def test_the_same_certificate(serving):
    run = serving()
    run.signal(signal.SIGHUP)
    run.wait_for_event("certificate_unchanged")

"""A warning is logged when a third, and when a sixth, of a certificate's lifetime is left.

It is logged at the start and after a reload, but not while the log is off: then it comes later.
/metrics has the time at which the certificate expires.
"""

import calendar
import datetime
import shutil
import signal
import subprocess
import time

import pytest

from harness.authority import RSA, Authority, Pair
from harness.log import event
from harness.metrics import check_format, scrape, wait_for_count
from harness.status import status

# What is left of 60 days, and the words of the warning.
LIFETIME = datetime.timedelta(days=60)
LEFT = [
    ("21 days", datetime.timedelta(days=21), None),
    ("19 days", datetime.timedelta(days=19), "event=certificate_expiring"),
    ("9 days", datetime.timedelta(days=9), "event=certificate_expiring"),
    ("it is over", datetime.timedelta(hours=-1), "event=certificate_expired"),
]


@pytest.fixture(scope="module")
def authority(tmp_path_factory):
    return Authority(tmp_path_factory.mktemp("ending") / "root")


def seconds_of(pair: Pair, which: str) -> int:
    """`startdate` or `enddate`, as openssl prints it, in seconds since 1970."""
    done = subprocess.run(
        ["openssl", "x509", "-in", pair.certificate, "-noout", f"-{which}"], check=True,
        capture_output=True, text=True)
    text = done.stdout.strip().partition("=")[2]
    return calendar.timegm(time.strptime(text, "%b %d %H:%M:%S %Y GMT"))


def warnings(run, pair):
    return [
        line for line in run.lines
        if f"serial={pair.serial}" in line and "event=certificate_expiring" in line
        or f"serial={pair.serial}" in line and "event=certificate_expired" in line]


@pytest.mark.parametrize(("left", "words"), [row[1:] for row in LEFT], ids=[row[0] for row in LEFT])
def test_at_the_start(serving, authority, left, words):
    pair = authority.issue(start=left - LIFETIME, end=left)
    run = serving("-c", pair.certificate, "-k", pair.key, tls=False)
    metrics = scrape(run)
    for name, which in (("not_after", "enddate"), ("not_before", "startdate")):
        assert metrics(
            f"tls_certificate_{name}_timestamp_seconds", serial=pair.serial, cn="localhost",
            key="ECDSA P-256", role="leaf") == seconds_of(pair, which)
    assert metrics("tls_certificate_lifetime_seconds", serial=pair.serial) == (
        seconds_of(pair, "enddate") - seconds_of(pair, "startdate"))
    if words:
        run.wait_for_line(lambda line: words in line and f"serial={pair.serial}" in line)
    run.stop()
    # The log is complete now.
    told = warnings(run, pair)
    assert len(told) == (1 if words else 0)
    assert all("level=warning" in line and "CN=localhost" in line for line in told)


def test_after_a_reload_once_for_each_certificate(serving, authority, tmp_path):
    certificate, key = tmp_path / "cert.pem", tmp_path / "key.pem"
    pairs = [authority.issue(kind=RSA, start=left - LIFETIME, end=left) for _, left, _ in LEFT[:3]]

    def install(pair):
        shutil.copy(pair.certificate, certificate)
        shutil.copy(pair.key, key)

    install(pairs[0])
    run = serving("-c", certificate, "-k", key, "--cert-watch", "off", tls=False)
    for count, pair in enumerate([pairs[1], pairs[1], pairs[2]], 1):
        install(pair)
        run.signal(signal.SIGHUP)
        metrics = wait_for_count(run, "tls_reloads_total", count, result="success")
        ends = metrics.nonzero("tls_certificate_not_after_timestamp_seconds", "serial", role="leaf")
        assert ends == {pair.serial: seconds_of(pair, "enddate")}
    run.wait_for_line(lambda line: "event=certificate_expiring" in line and pairs[2].serial in line)
    assert [len(warnings(run, pair)) for pair in pairs] == [0, 1, 1]


def test_at_the_start_before_the_log_is_turned_off(redirector, authority):
    pair = authority.issue(start=LEFT[1][1] - LIFETIME, end=LEFT[1][1])
    run = redirector(
        "-l", "--bind", "127.0.0.1", "--vault-addr", "https://127.0.0.1:1", "-c", pair.certificate,
        "-k", pair.key)
    run.wait_for_event("logging_disabled")
    assert len(warnings(run, pair)) == 1


def test_again_if_the_log_was_off(serving, authority, tmp_path):
    certificate, key = tmp_path / "cert.pem", tmp_path / "key.pem"
    pairs = [authority.issue(start=left - LIFETIME, end=left) for _, left, _ in LEFT[:2]]
    shutil.copy(pairs[0].certificate, certificate)
    shutil.copy(pairs[0].key, key)
    run = serving("-c", certificate, "-k", key, "--cert-watch", "off", tls=False)
    run.signal(signal.SIGUSR2)
    run.wait_for_event("logging_disabled")
    shutil.copy(pairs[1].certificate, certificate)
    shutil.copy(pairs[1].key, key)
    run.signal(signal.SIGHUP)
    wait_for_count(run, "tls_reloads_total", 1, result="success")
    run.signal(signal.SIGUSR1)
    run.wait_for_event("logging_enabled")
    run.signal(signal.SIGHUP)
    run.wait_for_line(lambda line: "event=certificate_expiring" in line and pairs[1].serial in line)


def test_again_if_the_clock_was_ahead(serving, authority, clock):
    pair = authority.issue(start=LEFT[0][1] - LIFETIME, end=LEFT[0][1])
    run = serving(
        "-c", pair.certificate, "-k", pair.key, "--cert-watch", "off", tls=False,
        environment=clock.environment)
    # A reload is counted before it warns. When the second one with the right clock is counted, the
    # first is over.
    moves = [
        (3650, "event=certificate_expired"), (0, None), (0, None), (2, "event=certificate_expiring")]
    for count, (days, words) in enumerate(moves, 1):
        clock.move(datetime.timedelta(days=days))
        run.signal(signal.SIGHUP)
        wait_for_count(run, "tls_reloads_total", count, result="success")
        if words:
            run.wait_for_line(lambda line: words in line and pair.serial in line)
    assert len(warnings(run, pair)) == 2


def test_a_serial_number_of_any_length_is_measured(serving, authority, tmp_path):
    path = tmp_path / "ca.pem"
    subprocess.run(
        ["openssl", "req", "-x509", "-config", "/dev/null", "-subj", "/CN=long", "-key",
         authority.pair.key, "-set_serial", "0x" + "7" * 60_000, "-out", path], check=True,
        capture_output=True, timeout=60)
    metrics = scrape(serving("--client-ca", path))
    assert metrics("tls_certificate_lifetime_seconds", cn="long") > 0


def test_its_beginning_is_told_if_the_clock_is_set_back(serving, authority, clock):
    pair = authority.issue()
    run = serving("-c", pair.certificate, "-k", pair.key, tls=False, environment=clock.environment)
    run.wait_for_start()
    seen = len(run.lines)
    clock.move(datetime.timedelta(days=-2), passed=datetime.timedelta(minutes=1))
    line = run.wait_for_line(event("tls_file_warning", pair.certificate), after=seen)
    assert "level=warning" in line and "`CN=localhost` is not valid before " in line


@pytest.mark.parametrize("tls", [True, False])
def test_one_that_is_shown_to_vault(serving, authority, clock, tls):
    pair = authority.issue("redirector", start=LEFT[0][1] - LIFETIME, end=LEFT[0][1])
    run = serving(tls=tls, environment={
        **clock.environment, "VAULT_CLIENT_CERT": str(pair.certificate),
        "VAULT_CLIENT_KEY": str(pair.key)})
    metrics = scrape(run)
    assert metrics(
        "tls_certificate_not_after_timestamp_seconds", serial=pair.serial, role="shown"
    ) == seconds_of(pair, "enddate")
    check_format(metrics.text)
    clock.move(datetime.timedelta(days=2), passed=datetime.timedelta(minutes=1))
    line = run.wait_for_line(
        lambda line: "event=certificate_expiring" in line and pair.serial in line)
    assert "role=shown" in line
    assert len(warnings(run, pair)) == 1
    shown = status(run)
    assert any(
        "The certificate of CN=redirector expires in " in problem["text"]
        for problem in shown["problems"])
    assert "CN=redirector" in [
        one["subject"] for one in shown["certificates"] if one["role"] == "shown"]


def test_both_pairs_are_measured(serving, authority):
    pairs = [authority.issue(), authority.issue(kind=RSA)]
    words = [word for pair in pairs for word in ("-c", pair.certificate, "-k", pair.key)]
    metrics = scrape(serving(*words, tls=False))
    ends = metrics.nonzero("tls_certificate_not_after_timestamp_seconds", "key", role="leaf")
    assert set(ends) == {"ECDSA P-256", "RSA 2048"}
    assert metrics("tls_last_reload_timestamp_seconds") > 0

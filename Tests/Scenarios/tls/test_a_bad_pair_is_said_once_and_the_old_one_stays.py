"""TLS files that do not fit are reported once, and the old ones stay in use.

They are loaded again when they change, or at SIGHUP.
"""

import datetime
import os
import pathlib
import shutil
import signal

import pytest

from harness.authority import P256, RSA, Authority, Pair
from harness.metrics import scrape, wait_for_count
from harness.polling import wait_until
from harness.tls import client_context, leaf, leaf_of


@pytest.fixture(scope="module")
def authority(tmp_path_factory):
    return Authority(tmp_path_factory.mktemp("rotated") / "root")


@pytest.fixture(scope="module")
def context(authority):
    return client_context(authority.certificate)


def replace(path: pathlib.Path, new: pathlib.Path):
    """Replaces the file by a rename, so that a reader always finds a whole file."""
    beside = path.with_suffix(".new")
    shutil.copy(new, beside)
    os.replace(beside, path)


def install(pair: Pair, certificate, key):
    replace(certificate, pair.certificate)
    replace(key, pair.key)


@pytest.fixture
def files(authority, tmp_path):
    """A certificate and its key, in a directory of their own."""
    (tmp_path / "live").mkdir()
    certificate, key = tmp_path / "live" / "cert.pem", tmp_path / "live" / "key.pem"
    install(authority.issue(), certificate, key)
    return certificate, key


def failures(run):
    return [line for line in run.lines if "event=tls_reload_failed" in line]


def wait_for_failures(run, count: int) -> list[str]:
    """The log lines, which come after the count in /metrics."""
    return wait_until(f"{count} lines", lambda: len(failures(run)) >= count and failures(run))


def test_it_is_told_of_once_and_tried_again_when_it_changes(serving, authority, context, files):
    certificate, key = files
    run = serving("-c", certificate, "-k", key, tls=False)
    old = leaf(run, context)
    new = authority.issue(kind=RSA)
    replace(certificate, new.certificate)
    wait_for_count(run, "tls_reloads_total", 1, result="failure")
    [line] = wait_for_failures(run, 1)
    assert f"{key}: is not the key of any leaf certificate in {certificate}" in line
    assert "level=error" in line
    # Any change in the directory makes it look at its files again, but it logs nothing.
    for number in range(20):
        (certificate.parent / f"{number}.other").write_text("other")
    assert leaf(run, context) == old
    replace(key, new.key)
    wait_for_count(run, "tls_reloads_total", 1, result="success")
    assert leaf(run, context) == leaf_of(new.certificate)
    # When this line is there, all earlier lines are there, too.
    run.wait_for_event("certificate_reloaded")
    assert len(failures(run)) == 1
    assert scrape(run)("tls_reloads_total", result="failure") == 1


def test_sighup_says_it_each_time(serving, context, files):
    certificate, key = files
    run = serving("-c", certificate, "-k", key, "--cert-watch", "off", tls=False)
    old = leaf(run, context)
    key.unlink()
    for count in (1, 2):
        run.signal(signal.SIGHUP)
        wait_for_count(run, "tls_reloads_total", count, result="failure")
    told = wait_for_failures(run, 2)
    assert len(told) == 2
    assert all(f"{key}: cannot be read: No such file" in line for line in told)
    assert leaf(run, context) == old


@pytest.mark.parametrize(("kind", "reason"), [
    (("rsa:1024",), "{second[0]}: is too weak"),
    (P256, "{second[1]}: has a key of the same type as {key}")], ids=["weak", "same"])
def test_one_that_is_refused_does_not_stop_the_other(
    serving, authority, files, tmp_path, kind, reason
):
    certificate, key = files
    second = tmp_path / "second.pem", tmp_path / "second-key.pem"
    old = authority.issue(kind=RSA)
    install(old, *second)
    run = serving(
        "-c", certificate, "-k", key, "-c", second[0], "-k", second[1], "--cert-watch", "off",
        tls=False)
    new = authority.issue()
    install(new, certificate, key)
    install(authority.issue(kind=kind), *second)
    run.signal(signal.SIGHUP)
    metrics = wait_for_count(run, "tls_reloads_total", 1, result="failure")
    served = metrics.nonzero("tls_certificate_not_after_timestamp_seconds", "serial", role="leaf")
    assert set(served) == {new.serial, old.serial}
    [line] = wait_for_failures(run, 1)
    assert reason.format(key=key, second=second) in line


def test_without_a_watch_only_sighup_reloads(serving, authority, context, files):
    certificate, key = files
    run = serving("-c", certificate, "-k", key, "--cert-watch", "off", tls=False)
    old = leaf(run, context)
    new = authority.issue()
    install(new, certificate, key)
    assert leaf(run, context) == old
    run.signal(signal.SIGHUP)
    wait_for_count(run, "tls_reloads_total", 1, result="success")
    assert leaf(run, context) == leaf_of(new.certificate)


def test_a_directory_on_the_way_may_be_a_link_that_is_swapped(
    serving, authority, context, files, tmp_path
):
    (tmp_path / "current").symlink_to("live")
    certificate, key = (tmp_path / "current" / path.name for path in files)
    run = serving("-c", certificate, "-k", key, tls=False)
    (tmp_path / "next").mkdir()
    new = authority.issue()
    install(new, tmp_path / "next" / certificate.name, tmp_path / "next" / key.name)
    (tmp_path / "new").symlink_to("next")
    (tmp_path / "new").rename(tmp_path / "current")
    wait_until("the new leaf", lambda: leaf(run, context) == leaf_of(new.certificate))
    wait_for_count(run, "tls_reloads_total", 1, result="success")


def test_a_reload_tells_old_and_new(serving, authority, context, files):
    certificate, key = files
    run = serving("-c", certificate, "-k", key, tls=False)
    old, new = Pair(certificate, key).serial, authority.issue()
    install(new, certificate, key)
    line = run.wait_for_event("certificate_reloaded")
    assert f"serial={new.serial}" in line and f"old_serial={old}" in line
    assert "expires=" in line and "old_expires=" in line and "CN=localhost" in line


def test_one_that_is_valid_tomorrow_is_loaded_then(serving, authority, context, files, clock):
    certificate, key = files
    run = serving("-c", certificate, "-k", key, tls=False, environment=clock.environment)
    old, day = leaf(run, context), datetime.timedelta(days=1)
    new = authority.issue(start=day, end=9 * day, key=key)
    replace(certificate, new.certificate)
    [line] = wait_for_failures(run, 1)
    assert f"{certificate}: `CN=localhost` is not valid before " in line
    assert leaf(run, context) == old
    clock.move(2 * day, passed=datetime.timedelta(minutes=1))
    # The clock of this client is right.
    context = client_context(authority.certificate)
    context.check_hostname, context.verify_mode = False, 0
    wait_until("the new leaf", lambda: leaf(run, context) == leaf_of(new.certificate))
    assert len(failures(run)) == 1

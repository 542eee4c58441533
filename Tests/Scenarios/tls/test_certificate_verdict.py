"""The reload, the start, --check-replacement and the status page agree on a certificate."""

import datetime
import os
import signal
import subprocess

import pytest

from harness.authority import NAMELESS, RSA, Authority
from harness.log import event
from harness.metrics import wait_for_count
from harness.polling import wait_until
from harness.status import status

DAYS = datetime.timedelta(days=1)
NAMES = "subjectAltName=DNS:vault.example.com,IP:127.0.0.1\n"
# The exit code of --check-replacement.
# CertificateVerdictTests.swift has every fault.
CANDIDATES = {
    "same CA": 0, "other key type": 0, "another name": 65, "address as a DNS name": 65,
    "intermediate missing": 69}


@pytest.fixture(scope="module")
def bundles(tmp_path_factory):
    """For each name, the leaf's serial number, and the text of a file with chain and key."""
    directory = tmp_path_factory.mktemp("verdict")
    root = Authority(directory / "root")
    old = Authority(directory / "old", "Old", root)

    def bundle(issuer, chain, extensions=NAMES, **options):
        leaf = issuer.issue(extensions=extensions, **options)
        paths = [*(each.certificate for each in chain), leaf.certificate, leaf.key]
        return leaf.serial, "".join(path.read_text() for path in paths)

    return {
        "live": bundle(old, [old]),
        "same CA": bundle(old, [old]),
        "other key type": bundle(old, [old], kind=RSA),
        "another name": bundle(old, [old], NAMES.replace("vault.", "other.")),
        "address as a DNS name": bundle(old, [old], NAMES.replace("IP:", "DNS:")),
        "no SAN": bundle(old, [old], NAMELESS),
        "intermediate missing": bundle(old, []),
        "54 days left": bundle(old, [old], start=-311 * DAYS, end=54 * DAYS),
        "6 days left": bundle(old, [old], start=-359 * DAYS, end=6 * DAYS),
    }


@pytest.fixture
def write(bundles, tmp_path):
    def write(name, file="live.pem"):
        path = tmp_path / file
        path.touch(0o600)
        path.write_text(bundles[name][1])
        return path

    return write


@pytest.fixture
def start(serving, write):
    return lambda name: serving("-c", write(name), "--cert-watch", "off", tls=False)


def reload(run, count=1):
    """Returns the serial number that is served afterwards."""
    run.signal(signal.SIGHUP)
    metrics = wait_for_count(run, "tls_reloads_total", count)
    return next(
        labels["serial"] for _, labels, _ in metrics.samples if labels.get("role") == "leaf")


def execute(*command, **options):
    return subprocess.run(command, capture_output=True, text=True, timeout=60, **options)


@pytest.mark.parametrize("name", CANDIDATES)
def test_a_reload_refuses_only_what_clients_reject(start, write, bundles, name):
    run = start("live")
    write(name)
    assert reload(run) == bundles["live" if CANDIDATES[name] == 69 else name][0]


@pytest.mark.parametrize("name", CANDIDATES)
def test_check_replacement(binary, write, name):
    result = execute(binary, "--check-replacement", write("live"), "-c", write(name, "new.pem"))
    assert result.returncode == CANDIDATES[name], result


def test_check_replacement_needs_no_live_file(binary, write, tmp_path):
    result = execute(binary, "--check-replacement", tmp_path / "none", "-c", write("live"))
    assert result.returncode == 0, result


def test_a_lost_name_is_reported_through_further_reloads(start, write):
    run = start("live")
    write("another name")
    reload(run)
    reload(run, 2)
    run.wait_for_line(event("tls_file_warning", "vault.example.com"))
    wait_until("the warning", lambda: "vault.example.com" in str(status(run)["problems"]))


@pytest.mark.parametrize("name, severity", [
    ("54 days left", "warning"), ("6 days left", "alarm"), ("no SAN", "alarm"),
])
def test_severity_on_the_status_page(start, name, severity):
    run = start(name)
    problems = wait_until("a problem", lambda: status(run)["problems"])
    assert [problem["severity"] for problem in problems] == [severity]


@pytest.mark.parametrize("options, warns", [
    ((), True), (("--tls-min", "1.2"), False), (("--tls-min", "1.3"), False),
])
def test_overriding_the_hosts_minimum_version_is_a_warning(binary, write, tmp_path, options, warns):
    configuration = tmp_path / "openssl.cnf"
    configuration.write_text(
        "openssl_conf = init\n[init]\nssl_conf = ssl\n[ssl]\nsystem_default = policy\n"
        "[policy]\nTLS.MinProtocol = TLSv1.3\n")
    result = execute(
        binary, "--check-config", "-c", write("live"), "-S", "127.0.0.1:1", *options,
        env={**os.environ, "OPENSSL_CONF": str(configuration)})
    assert result.returncode == 0
    assert ("warning: --tls-min" in result.stdout) == warns

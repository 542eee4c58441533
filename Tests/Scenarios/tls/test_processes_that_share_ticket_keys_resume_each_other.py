"""Two processes with one ticket key file resume each other's sessions, also after a rotation.

As in HAProxy, the last three keys of the file decrypt, and the last but one encrypts. Every process
therefore knows a key before any process uses it.
"""

import base64
import os
import pathlib
import signal
import ssl
import subprocess

import pytest

from harness.authority import NAMELESS, Authority
from harness.metrics import scrape, wait_for_count
from harness.tls import fetch, versioned

VERSIONS = ["1.2", "1.3"]


class TicketKeys:
    """A file of base64 lines, the newest last."""

    def __init__(self, path: pathlib.Path, size: int = 80):
        self.path, self.size = path, size
        self.lines = [self.new() for _ in range(3)]
        self.write()

    def new(self) -> str:
        return base64.b64encode(os.urandom(self.size)).decode()

    def rotate(self):
        self.lines.append(self.new())
        self.write()

    def write(self):
        new = self.path.with_suffix(".new")
        new.touch(mode=0o600)
        new.write_text("\n".join(self.lines) + "\n")
        new.rename(self.path)


@pytest.fixture
def contexts(certificates):
    return {version: versioned(certificates.client_context(), version) for version in VERSIONS}


@pytest.mark.parametrize("size", [48, 80])
def test_a_ticket_is_good_for_one_rotation_more(serving, contexts, tmp_path, size):
    keys = TicketKeys(tmp_path / "tickets", size)
    one, two = (serving("--ticket-key-file", keys.path) for _ in range(2))
    rotations = 0

    def rotate():
        nonlocal rotations
        rotations += 1
        keys.rotate()
        for run in (one, two):
            wait_for_count(run, "tls_reloads_total", rotations, result="success")

    for version, context in contexts.items():
        # One process makes the ticket, and the other resumes the session.
        _, first, resumed = fetch(one, context)
        assert not resumed
        _, _, resumed = fetch(two, context, first)
        assert resumed
        rotate()
        # The key no longer encrypts, but both processes still decrypt with it.
        for run in (one, two):
            _, renewed, resumed = fetch(run, context, first)
            assert resumed, version
        rotate()
        # After two rotations, the old ticket leads to a full handshake and an answer. The ticket
        # that replaced it still works.
        assert not fetch(two, context, first)[2]
        assert fetch(two, context, renewed)[2]
    total = sum(scrape(run)("tls_handshakes_total", resumed="true") for run in (one, two))
    assert total == 8


def test_processes_without_a_shared_file_do_not_resume_each_other(serving, contexts):
    one, two = serving(), serving()
    for context in contexts.values():
        _, session, _ = fetch(one, context)
        response, _, resumed = fetch(two, context, session)
        assert (response.status, resumed) == (307, False)
        assert fetch(one, context, session)[2]


@pytest.mark.parametrize(("names", "resumes"), [
    ("DNS:VAULT,IP:127.0.0.2", True),
    ("DNS:vault,DNS:staging", False),
    ("IP:127.0.0.1", False),
    ("", False),
])
def test_only_a_server_of_the_same_names_resumes(serving, tmp_path, names, resumes):
    """A client that resumes sees no certificate, and would take one server for the other."""
    keys, root = TicketKeys(tmp_path / "tickets"), Authority(tmp_path / "root")
    one, two = (
        serving("--ticket-key-file", keys.path, "-c", pair.certificate, "-k", pair.key, tls=False)
        for each in ("DNS:localhost,DNS:vault,IP:127.0.0.1", names)
        for pair in [root.issue(extensions=f"subjectAltName={each}" if each else NAMELESS)])
    for version in VERSIONS:
        context = versioned(ssl.create_default_context(cafile=root.certificate), version)
        context.check_hostname = False
        assert fetch(two, context, fetch(one, context)[1])[2] == resumes


def test_a_damaged_key_file_keeps_the_old_keys(serving, contexts, tmp_path):
    keys = TicketKeys(tmp_path / "tickets")
    run = serving("--ticket-key-file", keys.path)
    _, session, _ = fetch(run, contexts["1.2"])
    good = keys.lines
    for count, damaged in enumerate([good[:2], good + ["????"], good + ["QUJD"], []], 1):
        keys.lines = damaged
        keys.write()
        run.signal(signal.SIGHUP)
        run.wait_for_line(lambda _: sum("event=tls_reload_failed" in line for line in run.lines) >= count)
        assert fetch(run, contexts["1.2"], session)[2]
    assert scrape(run)("tls_reloads_total", result="success") == 0
    # New keys that no process knew: earlier tickets are of no use any more.
    keys.lines = [keys.new() for _ in range(3)]
    keys.write()
    wait_for_count(run, "tls_reloads_total", 1, result="success")
    response, _, resumed = fetch(run, contexts["1.2"], session)
    assert (response.status, resumed) == (307, False)


@pytest.mark.parametrize(("content", "words"), [
    ("", "is empty"),
    ("{0}\n{1}\n", "holds 2 keys, and 3 are needed"),
    ("{0}\n{1}\nnot base64\n", "line 3: not base64"),
    ("{0}\n{1}\nQUJD\n", "line 3: 3 bytes, and a key has 48 or 80"),
])
def test_a_file_that_is_none_is_refused_at_the_start(
    binary, certificates, tmp_path, content, words
):
    keys = TicketKeys(tmp_path / "tickets")
    keys.path.write_text(content.format(*keys.lines))
    done = subprocess.run(
        [binary, "-S", "-c", certificates.chain, "-k", certificates.key, "-P", "0",
         "--ticket-key-file", keys.path, "127.0.0.1:8500"], stdin=subprocess.DEVNULL,
        capture_output=True, text=True, timeout=60)
    assert done.returncode == 78
    [line] = done.stderr.splitlines()
    assert f"{keys.path}: {words}" in line
    assert not any(key in line for key in keys.lines)

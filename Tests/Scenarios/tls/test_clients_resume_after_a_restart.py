"""With --ticket-key-state, clients resume their sessions after a restart.

The keys of session tickets age as in one process. Nothing that is wrong with their file stops the
program, and nothing but such a file is ever replaced.
"""

import concurrent.futures
import contextlib
import datetime
import os
import pathlib

import pytest

from harness import rights
from harness.authority import CLIENT, Authority
from harness.clock import Clock
from harness.http import ConnectionEnded
from harness.metrics import scrape, wait_for_count
from harness.polling import wait_until
from harness.tls import fetch, versioned

CLIENTS = 200
FLAG = "--ticket-key-state"
HOUR = datetime.timedelta(hours=1)


@pytest.fixture
def kept(tmp_path) -> pathlib.Path:
    """The path of the file, in a directory of its own."""
    (tmp_path / "run").mkdir()
    return tmp_path / "run" / "ticket-keys"


@pytest.fixture
def context(certificates):
    return versioned(certificates.client_context(), "1.2")


def inode(path: pathlib.Path) -> int | None:
    return path.stat().st_ino if path.exists() else None


def start(serving, kept, **options):
    """A run that has written the file."""
    before = inode(kept)
    run = serving(FLAG, kept, **options)
    wait_until("a new file", lambda: inode(kept) != before)
    return run


def warnings(run) -> list[str]:
    return [line for line in run.lines if FLAG in line and "level=warning" in line]


@pytest.mark.parametrize("version", ["1.2", "1.3"])
def test_all_of_many_clients_resume(serving, certificates, kept, version):
    context = versioned(certificates.client_context(), version)
    run = start(serving, kept)
    with concurrent.futures.ThreadPoolExecutor(16) as clients:
        sessions = [
            session for _, session, _ in clients.map(lambda _: fetch(run, context), range(CLIENTS))]
        run.kill()
        run = start(serving, kept)
        answers = list(clients.map(lambda session: fetch(run, context, session), sessions))
    assert all(response.status == 307 and resumed for response, _, resumed in answers)
    metrics = scrape(run)
    assert metrics("tls_handshakes_total", resumed="true") == CLIENTS
    assert metrics("tls_handshakes_total", resumed="false") == 0
    assert not warnings(run)
    assert list(kept.parent.iterdir()) == [kept] and kept.stat().st_mode & 0o777 == 0o600


def test_they_resume_though_the_stop_came_under_load(serving, certificates, kept):
    context = certificates.client_context()
    old, begun = start(serving, kept), []

    def last_session():
        session = fetch(old, context)[1]
        begun.append(session)
        with contextlib.suppress(OSError, ConnectionEnded):
            while old.process.poll() is None:
                session = fetch(old, context, session)[1]
        return session

    with concurrent.futures.ThreadPoolExecutor(16) as pool:
        clients = [pool.submit(last_session) for _ in range(16)]
        try:
            wait_until("all clients", lambda: len(begun) == 16)
        finally:
            old.stop()
    new = start(serving, kept)
    assert all(fetch(new, context, client.result())[2] for client in clients)


def test_keys_expire_between_two_processes(serving, context, kept, clock):
    """TicketKeyStateTests has the other ages, and every kind of damage."""
    run = start(serving, kept, environment=clock.environment)
    _, session, _ = fetch(run, context)
    run.stop()
    clock.move(37 * HOUR)
    run = start(serving, kept, environment=clock.environment)
    assert not fetch(run, context, session)[2]
    assert f"{FLAG}: {kept}: its keys have expired" in run.wait_for_event("ticket_state_failed")
    assert len(warnings(run)) == 1


def test_a_restart_delays_no_rotation(serving, context, kept, clock):
    start(serving, kept, environment=clock.environment).stop()
    clock.move(11 * HOUR, 11 * HOUR)
    run = start(serving, kept, environment=clock.environment)
    assert scrape(run)("tls_ticket_key_rotations_total") == 0
    before = inode(kept)
    clock.move(13 * HOUR, 13 * HOUR)
    wait_for_count(run, "tls_ticket_key_rotations_total", 1)
    # The next process knows the new key, too.
    wait_until("a new file", lambda: inode(kept) != before)
    _, session, _ = fetch(run, context)
    run.kill()
    run = start(serving, kept, environment=clock.environment)
    assert fetch(run, context, session)[2]


def test_a_file_that_others_can_read_is_replaced(serving, context, kept):
    run = start(serving, kept)
    _, session, _ = fetch(run, context)
    run.stop()
    kept.chmod(0o640)
    run = start(serving, kept)
    response, session, resumed = fetch(run, context, session)
    assert (response.status, resumed) == (307, False)
    line = run.wait_for_event("ticket_state_failed")
    assert f"{FLAG}: {kept}: " in line and "new keys replace it" in line
    assert len(warnings(run)) == 1 and kept.stat().st_mode & 0o777 == 0o600
    run.stop()
    run = start(serving, kept)
    assert fetch(run, context, session)[2] and not warnings(run)


def other_users(path: pathlib.Path):
    rights.CHOWN.require()
    path.touch(mode=0o600)
    os.chown(path, 1, 1)


OBSTACLES = {
    "a FIFO": (os.mkfifo, "is a FIFO"),
    "a directory": (os.mkdir, "is a directory"),
    "a link": (lambda path: path.symlink_to("elsewhere"), "is a symbolic link"),
    "another's": (other_users, "belongs to another user"),
    "a secret": (lambda path: path.write_text("hunter2\n"), "has other content"),
    "no directory": (lambda path: path.parent.rmdir(), "cannot be written: No such file"),
}


def state(path: pathlib.Path):
    """What is at the path, without the time of the last access; None if it is nothing."""
    if os.path.lexists(path):
        found = os.lstat(path)
        return found.st_ino, found.st_mode, found.st_uid, found.st_size, found.st_mtime_ns


@pytest.mark.parametrize("obstacle", OBSTACLES)
def test_what_is_in_the_way_stays_and_stops_nothing(serving, context, kept, clock, obstacle):
    make, words = OBSTACLES[obstacle]
    make(kept)
    before = state(kept)
    run = serving(FLAG, kept, environment=clock.environment)
    assert f"{FLAG}: {kept}: {words}" in run.wait_for_event("ticket_state_failed")
    _, session, _ = fetch(run, context)
    assert fetch(run, context, session)[2]
    assert state(kept) == before
    if before:
        assert list(kept.parent.iterdir()) == [kept]
        kept.rename(kept.parent.parent / "away")
    else:
        kept.parent.mkdir()
    # Now nothing is in the way. It is tried again after a minute.
    clock.move(HOUR / 30, HOUR / 30)
    wait_until("the file", kept.is_file)
    assert len(warnings(run)) == 1 and not any("hunter2" in line for line in run.lines)
    run.kill()
    assert fetch(start(serving, kept), context, session)[2]


def test_a_full_disk_stops_nothing(serving, context, kept):
    fill = 'mount -t tmpfs -o size=4k tmpfs "$0"; head -c 4096 /dev/zero >"$0/full"; exec "$@"'
    run = serving(FLAG, kept, prefix=(*rights.own_mounts(), "sh", "-c", fill, str(kept.parent)))
    line = run.wait_for_event("ticket_state_failed")
    assert f"{FLAG}: {kept}: cannot be written: No space left" in line
    _, session, _ = fetch(run, context)
    assert fetch(run, context, session)[2]


@pytest.mark.parametrize(("hours", "resumed"), [
    ([20, 23, 25, 45], [True, True, False, True]), ([-0.5], [True]), ([-2], [False])])
def test_a_client_proves_its_key_once_a_day(serving, certificates, tmp_path, hours, resumed):
    """Each new ticket would prolong one that was forged with a stolen key."""
    root, clock = Authority(tmp_path / "root"), Clock(tmp_path)
    pair = root.issue("alice", extensions=CLIENT)
    context = versioned(certificates.client_context(), "1.3")
    context.load_cert_chain(pair.certificate, pair.key)
    run = serving("--client-ca", root.certificate, environment=clock.environment)
    clock.move(3 * HOUR)
    session = fetch(run, context)[1]
    for hour, is_expected in zip(hours, resumed):
        clock.move((3 + hour) * HOUR)
        response, session, is_resumed = fetch(run, context, session)
        assert (response.status, is_resumed) == (307, is_expected), hour

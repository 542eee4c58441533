"""A hundred certificates one after the other, RSA and ECDSA, some broken at first, under load.

No request fails, each new certificate is served, a session from before the first rotation is still
resumed, and neither descriptors nor memory grow.
"""

import functools
import itertools
import pathlib
import shutil
import signal
import time

import pytest

from harness.authority import P256, RSA, Authority, Pair, join
from harness.background import repeating
from harness.http import Connection
from harness.metrics import scrape
from harness.polling import wait_until
from harness.tls import client_context, fetch, leaf, leaf_of, versioned

pytestmark = pytest.mark.slow

ROTATIONS = 100
# After this many rotations, memory and descriptors have their usual size.
WARM_UP = 20
# A context with its certificates takes some 30 KiB: 2.2 MiB if all that are replaced were kept.
GROWTH_MAX = 1 << 20


class Volume:
    """Files as Kubernetes mounts them: links to `..data`, a link to this version's directory."""

    def __init__(self, directory: pathlib.Path, pair: Pair):
        self.directory = directory
        directory.mkdir()
        self._versions = itertools.count()
        self.certificate, self.key = directory / "tls.crt", directory / "tls.key"
        self.swap(pair)
        for path in (self.certificate, self.key):
            path.symlink_to(f"..data/{path.name}")

    def swap(self, pair: Pair):
        """Makes a new directory, and replaces the link to the old one by a rename."""
        data = self.directory / "..data"
        old = data.resolve() if data.exists() else None
        version = self.directory / f"..{next(self._versions)}"
        version.mkdir()
        shutil.copy(pair.certificate, version / "tls.crt")
        shutil.copy(pair.key, version / "tls.key")
        new = self.directory / "..new"
        new.symlink_to(version.name)
        new.rename(data)
        if old:
            shutil.rmtree(old)

    def rename(self, pair: Pair):
        """Replaces one file after the other: for a moment they do not fit together."""
        for path, new in ((self.certificate, pair.certificate), (self.key, pair.key)):
            target = path.resolve()
            beside = target.with_suffix(".new")
            shutil.copy(new, beside)
            beside.rename(target)

    def rewrite(self, pair: Pair):
        """Writes the files in place, in pieces: for a moment only half of a file is there."""
        for path, new in ((self.certificate, pair.certificate), (self.key, pair.key)):
            content = new.read_bytes()
            with path.open("wb", buffering=0) as file:
                for start in range(0, len(content), 500):
                    file.write(content[start : start + 500])

    def halve(self, pair: Pair):
        """Writes half of the new certificate, and keeps the old key."""
        content = pair.certificate.read_bytes()
        self.certificate.write_bytes(content[: len(content) // 2])

    def mismatch(self, pair: Pair):
        """Writes the new certificate, and keeps the old key."""
        self.certificate.write_bytes(pair.certificate.read_bytes())

    def empty(self, pair: Pair):
        self.key.write_bytes(b"")

    def remove(self, pair: Pair):
        self.key.resolve().unlink()


def issue(directory, root):
    """Pairs without end, ECDSA and RSA in turns, each with a new certificate."""
    between = Authority(directory / "between", "Between", issuer=root)
    keys = {}
    for number, kind in enumerate(itertools.cycle((P256, RSA))):
        pair = between.issue(kind=kind, key=keys.get(kind))
        keys[kind] = pair.key
        yield Pair(
            join(directory / f"{number}.pem", pair.certificate, between.certificate), pair.key)


class Rotations:
    """Replaces a run's pair by the next one, in each of the ways in turn."""

    def __init__(self, run, volume, pairs, root):
        self.run, self.volume, self.pairs = run, volume, pairs
        self.contexts = [
            versioned(client_context(root.certificate), version) for version in ("1.2", "1.3")]
        self.requests, self.delays = 0, []
        self._newest = client_context(root.certificate)
        self._held = Connection(run.port, tls=self._newest, seconds=60)
        self._ways = itertools.cycle(itertools.product(
            (volume.swap, volume.rename, volume.rewrite), (True, False, True)))
        self._breaks = itertools.cycle(
            (volume.halve, volume.mismatch, volume.empty, volume.remove))

    def under_load(self, numbers) -> tuple[int, int]:
        """Rotates under load; returns descriptors and bytes with only the held connection."""
        with repeating(*(functools.partial(self._visit, context) for context in self.contexts)):
            for number in numbers:
                if number % 7 == 0:
                    self._break(number)
                self._rotate(number)
        # The held connection, and the one of the scrape itself.
        wait_until("all to be gone", lambda: scrape(self.run)("connections_active") == 2)
        wait_until("the scrape's to be gone", lambda: self.run.connections() == 1)
        return self.run.descriptors(), self.run.memory()["Anonymous"]

    def _visit(self, context):
        with Connection(self.run.port, tls=context, seconds=60) as connection:
            for _ in range(3):
                assert connection.request("PUT", "/v1/a", b"{}").status == 307
                self.requests += 1

    def _break(self, number):
        """A pair that does not fit is counted as a failure, and changes nothing."""
        failures = lambda: scrape(self.run)("tls_reloads_total", result="failure")
        before, served = failures(), leaf(self.run, self._newest)
        next(self._breaks)(self.pairs[number])
        if number % 2:
            self.run.signal(signal.SIGHUP)
        wait_until("a failed reload", lambda: failures() > before)
        assert leaf(self.run, self._newest) == served

    def _rotate(self, number):
        replace, signals = next(self._ways)
        replace(self.pairs[number])
        start = time.monotonic()
        if signals:
            self.run.signal(signal.SIGHUP)
        wanted = leaf_of(self.pairs[number].certificate)
        wait_until(f"leaf {number}", lambda: leaf(self.run, self._newest) == wanted)
        self.delays.append(time.monotonic() - start)
        # The connection from before the first rotation still works.
        assert self._held.request("GET", "/v1/a").status == 307


def test_rotations(serving, tmp_path):
    root = Authority(tmp_path / "root")
    pairs = list(itertools.islice(issue(tmp_path, root), ROTATIONS + 1))
    volume = Volume(tmp_path / "volume", pairs[0])
    run = serving("-c", volume.certificate, "-k", volume.key, tls=False)
    rotations = Rotations(run, volume, pairs, root)
    sessions = [fetch(run, context)[1] for context in rotations.contexts]
    descriptors, memory = rotations.under_load(range(1, WARM_UP + 1))
    _, memory_at_end = rotations.under_load(range(WARM_UP + 1, ROTATIONS + 1))
    for context, session in zip(rotations.contexts, sessions):
        assert fetch(run, context, session)[2], f"a {context.minimum_version!r} session of before"
    wait_until("the count", lambda: scrape(run)("tls_reloads_total", result="success") >= ROTATIONS)
    metrics = scrape(run)
    assert metrics("tls_certificate_not_after_timestamp_seconds", serial=pairs[-1].serial) > 0
    assert rotations.requests > 0
    # The first such line, because a SIGHUP may make the run load the same pair again.
    last = run.wait_for_line(
        lambda line: 'event=certificate_reloaded' in line and f" serial={pairs[-1].serial}" in line)
    assert f"old_serial={pairs[-2].serial}" in last
    # A health check in progress has one more descriptor for a moment.
    wait_until("no more descriptors than before", lambda: run.descriptors() <= descriptors)
    assert memory_at_end - memory < GROWTH_MAX
    delays = sorted(rotations.delays)
    print(
        f"{rotations.requests} requests; the new leaf after {delays[len(delays) // 2]:.2f} s,",
        f"{delays[-1]:.2f} s at most; {memory_at_end - memory:+} bytes; reloads:",
        metrics.nonzero("tls_reloads_total", "result"))

"""The memory of a run: its growth, and its contents, to search for secrets."""

import array
import itertools
import pathlib
import re
from collections.abc import Iterator
from mmap import PAGESIZE
from typing import BinaryIO

import pytest

from . import rights
from .late import standing_still
from .redirector import Redirector


class Growth:
    """The growth of one figure of `Redirector.memory` from now on.

    `obstacle` says why it cannot be measured, as the reason for a skip; None if it can.
    """

    def __init__(self, run: Redirector, figure: str = "Anonymous", *, obstacle: str | None) -> None:
        self._run = run
        self._figure = figure
        self._obstacle = obstacle
        self._before = None if obstacle else run.memory()[figure]

    def assert_below_or_skip(self, limit: int) -> None:
        """For a test whose subject is the memory."""
        if self._obstacle:
            pytest.skip(self._obstacle)
        growth = self._run.memory()[self._figure] - self._before
        assert growth < limit, f"{self._figure} has grown by {growth} bytes, limit {limit}"

    def assert_below_if_measured(self, limit: int) -> None:
        """For a test whose subject is a behaviour, which it checks in any case."""
        if not self._obstacle:
            self.assert_below_or_skip(limit)


def writable_memory(run: Redirector) -> bytes:
    """Every page in use that the process can write to. A page that cannot be read is an error.

    The process is stopped meanwhile, so that it unmaps nothing.
    """
    rights.INSPECT.require()
    parts = []
    process = pathlib.Path(f"/proc/{run.pid}")
    with (
        standing_still(run), open(process / "mem", "rb", buffering=0) as memory,
        open(process / "pagemap", "rb", buffering=0) as pagemap,
    ):
        for start, end in re.findall(r"(?m)^(\w+)-(\w+) rw", (process / "maps").read_text()):
            for address, size in _used_ranges(pagemap, int(start, 16), int(end, 16)):
                memory.seek(address)
                parts.append(memory.read(size))
                assert len(parts[-1]) == size
    return b"".join(parts)


def _used_ranges(pagemap: BinaryIO, start: int, end: int) -> Iterator[tuple[int, int]]:
    """The address and size of each part in RAM or swap. Most of a thread's stack is in neither."""
    pagemap.seek(start // PAGESIZE * 8)
    entries = array.array("Q", pagemap.read((end - start) // PAGESIZE * 8))
    # Bits 63 and 62 of an entry: present, swapped.
    for is_used, pages in itertools.groupby(entries, lambda entry: entry >> 62 != 0):
        size = len(list(pages)) * PAGESIZE
        if is_used:
            yield start, size
        start += size
    assert start == end

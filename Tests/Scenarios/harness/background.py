"""Clients that keep working in threads while a test does something else."""

import concurrent.futures
import contextlib
import threading
from collections.abc import Callable, Iterator


@contextlib.contextmanager
def repeating(*steps: Callable[[], object], pause: float = 0) -> Iterator[threading.Event]:
    """Calls each step in a loop, in a thread of its own, until the block ends.

    A step that raises ends all loops, and the block raises its error. The event is set once the
    loops are to end.
    """
    stopping = threading.Event()

    def loop(step: Callable[[], object]):
        try:
            while not stopping.wait(pause):
                step()
        finally:
            stopping.set()

    with concurrent.futures.ThreadPoolExecutor(len(steps)) as pool:
        loops = [pool.submit(loop, step) for step in steps]
        try:
            yield stopping
        finally:
            stopping.set()
            for each in loops:
                each.result()

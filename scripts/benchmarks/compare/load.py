"""An open-loop load: new clients arrive at a fixed rate, write once and never retry.

The clients are load.c. In Python they take most of a core, fall behind the rate, and fail for
having been slow themselves.
"""

import asyncio
import atexit
import collections
import dataclasses
import functools
import pathlib
import shutil
import subprocess
import tempfile
from typing import Any

RATE = 50  # new clients per second
TIMEOUT = 30  # seconds without progress, as in hvac
OWN_503 = "503 from the contender"


@dataclasses.dataclass(frozen=True)
class Call:
    seconds: float
    error: str  # empty for a success
    first_response: float | None  # seconds until the contender responded, if it did

    @staticmethod
    def parse(fields: list[bytes]) -> "Call":
        """`fields` are those of a line of load.c, after the call's number."""
        status, responses, errno = map(int, fields[:3])
        first_response, seconds = map(float, fields[3:])
        if errno:
            error = type(OSError(errno, "")).__name__
        elif status == 503 and responses == 1:
            error = OWN_503
        else:
            error = "" if status == 200 else f"status {status}"
        return Call(seconds, error, first_response if responses else None)


@functools.cache
def _program() -> pathlib.Path:
    directory = pathlib.Path(tempfile.mkdtemp(prefix="load."))
    atexit.register(shutil.rmtree, directory)
    source, program = pathlib.Path(__file__).with_suffix(".c"), directory / "load"
    subprocess.run(
        ["gcc", "-O2", "-pthread", "-o", program, source, "-lssl", "-lcrypto"], check=True)
    return program


class Load:
    """The clients of the contender at `origin`, whose host is an IPv4 address."""

    def __init__(self, origin: str, token: str, ca: pathlib.Path, timeout: int = TIMEOUT):
        self._command = [str(word) for word in (_program(), origin, ca, token, RATE, timeout)]
        self._reader: asyncio.Task[None] | None = None

    def call(self) -> Call:
        """Makes a single call."""
        output = subprocess.check_output(self._command, stdin=subprocess.DEVNULL)
        return Call.parse(max(map(bytes.split, output.splitlines()), key=len)[1:])

    async def offer(self, stop: asyncio.Event) -> list[asyncio.Future[Call]]:
        """Starts calls until `stop` is set, however many are still waiting."""
        process = await asyncio.create_subprocess_exec(
            *self._command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, start_new_session=True)
        assert process.stdin and process.stdout
        output = process.stdout
        started: asyncio.Future[int] = asyncio.Future()
        calls: dict[int, asyncio.Future[Call]] = collections.defaultdict(asyncio.Future)

        async def read() -> None:
            async for line in output:
                number, *fields = line.split()
                if fields:
                    calls[int(number)].set_result(Call.parse(fields))
                else:
                    started.set_result(int(number))
            status = await process.wait()
            futures: list[asyncio.Future[Any]] = [started, *calls.values()]
            for future in futures:
                if not future.done():
                    future.set_exception(RuntimeError(f"load.c exited with {status}"))

        self._reader = asyncio.create_task(read())
        try:
            await stop.wait()
        finally:
            process.stdin.close()
        return [calls[number] for number in range(await started)]

    async def finish(self) -> None:
        """Waits until the calls of `offer` have ended, and their process with them."""
        if self._reader:
            await self._reader

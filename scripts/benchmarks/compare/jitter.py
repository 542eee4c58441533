"""A TCP proxy on loopback that delays data as a path with jitter does. It needs no root."""

import asyncio
import contextlib
import random
import socket
import subprocess
import sys
import time
from collections.abc import Iterator

# Seconds in each direction: a fixed part, and the mean of an exponential one, whose long tail is
# the hard case for a timer. That makes a mean round trip of 30 ms.
DELAY, JITTER = 0.010, 0.005


@contextlib.contextmanager
def in_front_of(port: int) -> Iterator[int]:
    """Yields the proxy's port. It is a process, so that busy clients add no delay of their own."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        command = [sys.executable, "-I", __file__, str(listener.fileno()), str(port)]
        with subprocess.Popen(command, stdin=subprocess.PIPE, pass_fds=[listener.fileno()]):
            yield listener.getsockname()[1]


async def _forward(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    """Keeps the order, and delays the end of the stream like data."""
    queue: asyncio.Queue[tuple[float, bytes]] = asyncio.Queue()

    async def receive() -> None:
        while True:
            data = b""
            with contextlib.suppress(OSError):
                data = await reader.read(65536)
            queue.put_nowait((time.monotonic() + DELAY + random.expovariate(1 / JITTER), data))
            if not data:
                return

    async def send() -> None:
        with contextlib.closing(writer):
            while True:
                due, data = await queue.get()
                await asyncio.sleep(due - time.monotonic())
                if not data or writer.is_closing():
                    return
                writer.write(data)

    await asyncio.gather(receive(), send())


async def _serve(listener: socket.socket, port: int) -> None:
    """Runs until standard input ends."""
    connections: set[asyncio.Task[None] | None] = set()  # asyncio keeps only weak references.

    async def relay(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        connections.add(asyncio.current_task())
        # asyncio leaves Nagle's algorithm on for a listener that it did not create.
        writer.get_extra_info("socket").setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        with contextlib.closing(writer), contextlib.suppress(OSError, asyncio.CancelledError):
            node_reader, node_writer = await asyncio.open_connection("127.0.0.1", port)
            await asyncio.gather(_forward(reader, node_writer), _forward(node_reader, writer))
        connections.remove(asyncio.current_task())

    async with await asyncio.start_server(relay, sock=listener):
        await asyncio.to_thread(sys.stdin.read)


if __name__ == "__main__":
    asyncio.run(_serve(socket.socket(fileno=int(sys.argv[1])), int(sys.argv[2])))

"""The passthrough port relays byte streams faithfully, whatever its peers and the cluster do.

STREAMS_SEED chooses other random streams. A seed fixes what each peer does, not the scheduling.
"""

import asyncio
import contextlib
import dataclasses
import ipaddress
import json
import os
import pathlib
import random
import socket
import struct

import pytest

from harness import rights
from harness.metrics import Scraper, wait_for_count
from harness.polling import wait_until
from harness.redirector import event_of
from harness.vault import health

SEED = int(os.environ.get("STREAMS_SEED", "42"))
KIB, MIB = 1 << 10, 1 << 20
TAG_BYTES = 4  # A client begins with its number, which tells it from a probe's "GET ".
TIMEOUT = 40  # seconds


def reset(connection: socket.socket):
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    connection.close()


@dataclasses.dataclass(eq=False)
class Peer:
    """One end of a connection: what it is to do, and what it has seen."""

    payload: bytes = dataclasses.field(repr=False)
    seed: int
    stall: float  # the longest pause, in seconds
    sends_after: int | str = 0  # a count of received bytes, or "eof"
    ending: str = "half-close"  # or "close after eof", "reset", "half-close and reset"
    received: bytearray = dataclasses.field(default_factory=bytearray, repr=False)
    sent_fin: bool = False
    saw_eof: bool = False
    saw_reset: bool = False

    async def play(self, connection: socket.socket):
        self._progress = asyncio.Event()
        reader = asyncio.create_task(self._read(connection))
        with connection:
            try:
                await self._write(connection, reader)
            except OSError as error:
                # send(2) has consumed the error, so recv(2) now reports an end of stream. A reset
                # that follows a FIN gives EPIPE instead.
                self.saw_reset |= isinstance(error, ConnectionResetError)
            if "reset" in self.ending:
                reader.cancel()
                await asyncio.wait([reader])
                reset(connection)
            else:
                await reader
                # The close that follows sends a FIN too.
                self.sent_fin |= self.saw_eof and not self.saw_reset

    async def _write(self, connection: socket.socket, reader: asyncio.Task):
        rng, loop = random.Random(self.seed), asyncio.get_running_loop()
        if self.sends_after == "eof":
            await reader
        while not reader.done() and len(self.received) < self.sends_after:
            await self._progress.wait()
            self._progress.clear()
        rest = memoryview(self.payload)
        while rest:
            count = self._split(rng, len(self.payload))
            await loop.sock_sendall(connection, rest[:count])
            rest = rest[count:]
            await self._pause(rng)
        if "half-close" in self.ending:
            connection.shutdown(socket.SHUT_WR)
            self.sent_fin = True
            await self._pause(rng)

    async def _read(self, connection: socket.socket):
        rng, loop = random.Random(~self.seed), asyncio.get_running_loop()
        try:
            while data := await loop.sock_recv(connection, self._split(rng, len(self.received))):
                self.received += data
                self._progress.set()
                await self._pause(rng)
            self.saw_eof = True
        except OSError:
            self.saw_reset = True
        finally:
            self._progress.set()

    @staticmethod
    def _split(rng: random.Random, scale: int) -> int:
        """Single bytes, sizes around the relay's block, and any size in proportion to `scale`."""
        edge = rng.choice([1, 2, 32 * KIB - 1, 32 * KIB, 32 * KIB + 1])
        return edge if rng.random() < 0.3 else rng.randint(1, max(64, scale // 4))

    async def _pause(self, rng: random.Random):
        await asyncio.sleep(rng.uniform(0, self.stall) if rng.random() < 0.06 else 0)


@dataclasses.dataclass(eq=False)
class Exchange:
    """One connection. Its own source address identifies its line in the access log."""

    number: int
    kind: str
    client: Peer
    node: Peer
    node_task: asyncio.Task | None = dataclasses.field(default=None, repr=False)

    @property
    def source(self) -> str:
        return str(ipaddress.ip_address("127.1.0.1") + self.number)

    @classmethod
    def generate(cls, rng: random.Random, number: int, size_max: int, stall: float) -> "Exchange":
        def peer() -> Peer:
            size = rng.choice([0, rng.randint(1, 100), *rng.sample(range(size_max), 3)])
            longest = rng.choice([0, stall / 30, stall / 30, stall])
            return Peer(rng.randbytes(size), rng.getrandbits(32), longest)

        client, node = peer(), peer()
        kind = rng.choice(["duplex", "duplex", "reply after eof", "close after eof", "reset"])
        chosen, other = rng.sample([client, node], 2)
        if kind == "reply after eof":
            chosen.sends_after = "eof"
        elif kind == "close after eof":
            chosen.ending = "close after eof"
        elif kind == "reset":
            chosen.ending = rng.choice(["reset", "reset", "half-close and reset"])
            other.ending = rng.choice(["half-close", "close after eof", "reset"])
        return cls(number, kind, client, node)

    @classmethod
    def keep_alive(cls, rng: random.Random, number: int) -> "Exchange":
        """A request and its response. Then both sides wait, until a leader change ends it."""
        client, node = (
            Peer(rng.randbytes(rng.randint(1, 64 * KIB)), rng.getrandbits(32), 0.01)
            for _ in range(2))
        client.ending = node.ending = "close after eof"
        node.sends_after = len(client.payload)
        return cls(number, "keep-alive", client, node)

    def _may_have_left(self, logged: dict) -> bool:
        """Whether the client half-closed after the node had sent last, which counts as its end.

        The node then gets a reset, and each side has still got all that was relayed until then.
        """
        relayed = self.node.payload[:int(logged["bytes_to_client"])]
        return (
            self.client.sent_fin and bool(relayed)
            and not (self.node.saw_eof and not self.node.saw_reset and self.node.sent_fin)
            and int(logged["bytes_to_node"]) == TAG_BYTES + len(self.client.payload)
            and all(
                peer.received == sent or "reset" in peer.ending and sent.startswith(peer.received)
                for peer, sent in [(self.client, relayed), (self.node, self.client.payload)]))

    @property
    def _orderly_ends(self) -> set[str]:
        return {"completed"} if self.node.payload else {"completed", "node_closed"}

    def check(self, logged: dict):
        context = f"STREAMS_SEED={SEED}: {self}, {logged}"
        if logged["reason"] == "abandoned_hold":
            assert self.client.sent_fin or "reset" in self.client.ending, context
            assert not self.node_task and not self.client.received, context
            return
        is_retired = logged["reason"] == "node_changed"
        if logged["reason"] in self._orderly_ends and self._may_have_left(logged):
            return
        for sender, receiver in (self.client, self.node), (self.node, self.client):
            is_prefix = sender.payload.startswith(receiver.received)
            is_whole = len(receiver.received) == len(sender.payload)
            is_orderly = receiver.saw_eof and not receiver.saw_reset
            assert is_prefix, f"bytes that the peer has not sent: {context}"
            # A connection to a former leader is closed in order, wherever its streams are.
            if is_retired:
                continue
            if self.kind != "reset":
                assert is_whole and is_orderly, f"a clean stream is incomplete: {context}"
            elif is_orderly:
                assert is_whole and sender.sent_fin, f"a reset looks like an end: {context}"
        if self.kind == "keep-alive":
            assert is_retired, context
        elif self.kind != "reset" and not is_retired:
            assert logged["reason"] in self._orderly_ends, context
            assert int(logged["bytes_to_node"]) == TAG_BYTES + len(self.client.payload), context
            assert int(logged["bytes_to_client"]) == len(self.node.payload), context


class Rig:
    """The binary, and two fake nodes that respond to probes and play their part of each exchange.

    The nodes run only during `call`.
    """

    def __init__(self, redirector, stack: contextlib.ExitStack):
        self.exchanges: dict[int, Exchange] = {}
        self._runner = stack.enter_context(asyncio.Runner())
        self._unclaimed: asyncio.Queue[socket.socket] = asyncio.Queue()
        self._tasks: set[asyncio.Task] = set()
        self._nodes = [
            stack.enter_context(socket.create_server(("127.0.0.1", 0), backlog=1024))
            for _ in range(2)]
        self._origins = [f"http://127.0.0.1:{node.getsockname()[1]}" for node in self._nodes]
        self._leader: int | None = None
        self.run = redirector(
            "--bind", "127.0.0.1", "--admin", "127.0.0.1:0", "--passthrough-listen", "127.0.0.1:0",
            "--workers", 2, "--hold", 60, "--probe-timeout", 60, "--linger-timeout", 60,
            "--access-log", "--log-format", "json", "--passthrough-proxy-protocol", "off",
            *(f"--vault-addr={origin}" for origin in self._origins), listeners=3)
        self._port = next(each.port for each in self.run.listeners if each.name == "passthrough")
        self.scrape = stack.enter_context(Scraper(self.run))
        for index, node in enumerate(self._nodes):
            node.setblocking(False)
            self._spawn(self._accept(index))
        self.call(self.elect(0))

    def call(self, coroutine):
        return self._runner.run(asyncio.wait_for(coroutine, TIMEOUT))

    def wait_until(self, what: str, probe):
        return self.call(asyncio.to_thread(wait_until, what, probe, TIMEOUT - 5))

    async def elect(self, leader: int | None):
        """Returns when the binary has noticed."""
        if leader == self._leader:
            return
        seen, self._leader = len(self.run.lines), leader
        target = "none" if leader is None else self._origins[leader]

        def is_noticed(line: str) -> bool:
            return event_of(line) == "active_node_changed" and json.loads(line)["to"] == target

        await asyncio.to_thread(self.run.wait_for_line, is_noticed, TIMEOUT - 5, seen)

    async def connect(self, number: int, source: str = "127.0.0.1") -> socket.socket:
        connection = socket.socket()
        connection.setblocking(False)
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        connection.bind((source, 0))
        await asyncio.get_running_loop().sock_connect(connection, ("127.0.0.1", self._port))
        connection.send(number.to_bytes(TAG_BYTES))
        return connection

    def pair(self) -> tuple[socket.socket, socket.socket]:
        """The client's and the node's end of a new connection, as blocking sockets."""
        ends = self.call(self.connect(1 << 24)), self.call(self._unclaimed.get())
        for end in ends:
            end.settimeout(TIMEOUT)
        return ends

    async def play(self, exchanges: list[Exchange], concurrency: int = 48):
        slots = asyncio.Semaphore(concurrency)

        async def play(exchange: Exchange):
            async with slots:
                self.exchanges[exchange.number] = exchange
                await exchange.client.play(await self.connect(exchange.number, exchange.source))
                if exchange.node_task:
                    await exchange.node_task

        await asyncio.gather(*map(play, exchanges))

    def check(self):
        """Checks all exchanges so far, when they have ended."""

        def logged() -> dict:
            lines = [json.loads(line) for line in self.run.lines if "bytes_to_node" in line]
            return {line["client"].partition(":")[0]: line for line in lines}

        def is_over() -> bool:
            counts = self.scrape()
            closed = counts("passthrough_connections_closed_total")
            unlogged = counts("passthrough_connections_closed_total", reason="no_data")
            tasks = [each.node_task for each in self.exchanges.values() if each.node_task]
            return (
                closed == len(self.exchanges) == len(logged()) + unlogged
                and all(task.done() for task in tasks))

        self.wait_until("the end of all connections", is_over)
        lines = logged()
        for exchange in self.exchanges.values():
            exchange.check(lines.get(exchange.source, {"reason": "no_data"}))
        for task in self._tasks:
            if task.done():
                task.result()

    def _spawn(self, coroutine):
        self._tasks.add(self._runner.get_loop().create_task(coroutine))

    async def _accept(self, index: int):
        while True:
            connection, _ = await asyncio.get_running_loop().sock_accept(self._nodes[index])
            connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            self._spawn(self._serve(index, connection))

    async def _serve(self, index: int, connection: socket.socket):
        try:
            tag = await asyncio.get_running_loop().sock_recv(connection, TAG_BYTES)
        except ConnectionError:
            tag = b""
        if not tag:
            connection.close()
        elif tag == b"GET ":
            with connection, contextlib.suppress(ConnectionError):
                await self._respond_to_probes(index, connection)
        elif exchange := self.exchanges.get(int.from_bytes(tag)):
            assert not exchange.node_task, f"relayed twice: {exchange}"
            exchange.node_task = asyncio.current_task()
            await exchange.node.play(connection)
        else:
            self._unclaimed.put_nowait(connection)

    async def _respond_to_probes(self, index: int, connection: socket.socket):
        loop = asyncio.get_running_loop()
        while request := await loop.sock_recv(connection, 4 * KIB):
            status = 200 if index == self._leader else 429
            status, body = (status, health(status)) if b"sys/health" in request else (404, {})
            text = json.dumps(body)
            response = f"HTTP/1.1 {status} -\r\nContent-Length: {len(text)}\r\n\r\n{text}"
            await loop.sock_sendall(connection, response.encode())

    def wait_until_asleep(self):
        """Waits until the relay's threads block in the kernel, which one that spins never does."""
        stats = [
            path for path in pathlib.Path(f"/proc/{self.run.pid}/task").glob("*/stat")
            if "(relay-" in path.read_text()]
        assert stats
        wait_until("the relay's threads to sleep", lambda: all(
            path.read_text().rpartition(") ")[2][0] == "S" for path in stats * 20), 20)

    def send_until_blocked(self, sender: socket.socket, direction: str) -> bytes:
        """Sends so little more than the relay can pass on that a FIN still reaches the relay."""
        rng, sent = random.Random(SEED), b""
        before = self.scrape()("passthrough_bytes_total", direction=direction)
        while self.scrape()("passthrough_bytes_total", direction=direction) - before == len(sent):
            block = rng.randbytes(16 * KIB)
            sender.sendall(block)
            sent += block
            self.wait_until_asleep()
        return sent


@pytest.fixture
def rig(redirector):
    print(f"STREAMS_SEED={SEED}")
    with contextlib.ExitStack() as stack:
        yield Rig(redirector, stack)


def test_random_streams_arrive_intact_and_leave_nothing_behind(rig, memory_growth):
    rng, numbers = random.Random(SEED), iter(range(1 << 16))

    def exchanges(count: int, size_max: int, stall: float) -> list[Exchange]:
        return [Exchange.generate(rng, next(numbers), size_max, stall) for _ in range(count)]

    def mixture() -> list[Exchange]:
        mixed = exchanges(6, 6 * MIB, 0.1) + exchanges(100, 100 * KIB, 0.3)
        return rng.sample(mixed, len(mixed))

    async def play_through_elections(mixed: list[Exchange], staying: list[Exchange]):
        waiting = asyncio.create_task(rig.play(staying))
        playing = asyncio.create_task(rig.play(mixed, concurrency=24))
        elections = random.Random(SEED)
        while not playing.done():
            await rig.elect(elections.choice([0, 1, None]))
            await asyncio.sleep(elections.uniform(0, 0.2))
        await playing
        await rig.elect(0)
        while not all(each.node_task for each in staying):
            await asyncio.sleep(0.01)
        await rig.elect(None)
        await waiting
        await rig.elect(0)

    # The leader stays, so that no loss has an excuse. This also warms up the allocator.
    may_count = rights.COUNT_DESCRIPTORS.is_available
    if may_count:
        descriptors = rig.run.descriptors()
    rig.call(rig.play(mixture() + exchanges(300, 200, 0)))
    rig.check()
    assert rig.scrape()("passthrough_connections_closed_total", reason="node_changed") == 0
    if may_count:
        # The first count may have missed a probe's connection.
        descriptors = max(descriptors, rig.run.descriptors())
    growth = memory_growth(rig.run)

    staying = [Exchange.keep_alive(rng, next(numbers)) for _ in range(8)]
    rig.call(play_through_elections(mixture(), staying))
    # So many that a leak of one small object for each would show.
    rig.call(rig.play(exchanges(1500, 200, 0)))
    rig.check()

    assert rig.scrape().nonzero("passthrough_connections_active", "state") == {}
    if may_count:
        rig.wait_until("the descriptors to be closed", lambda: rig.run.descriptors() <= descriptors)
    growth.assert_below_if_measured(384 * KIB)


def ends_of(rig: Rig, direction: str) -> tuple[socket.socket, socket.socket]:
    """The sender and the receiver. A small receive buffer makes the relay block early."""
    client, node = rig.pair()
    sender, receiver = (client, node) if direction == "to_node" else (node, client)
    receiver.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 64 * KIB)
    rig.wait_until_asleep()
    return sender, receiver


@pytest.mark.parametrize("direction", ["to_node", "to_client"])
def test_the_loop_sleeps_while_one_direction_is_blocked_and_the_other_closed(rig, direction):
    sender, receiver = ends_of(rig, direction)
    with sender, receiver:
        receiver.shutdown(socket.SHUT_WR)
        assert sender.recv(1) == b""
        sent = rig.send_until_blocked(sender, direction)
        # The relay's socket is now closed in both directions (EPOLLHUP), with bytes left to read.
        sender.shutdown(socket.SHUT_WR)
        rig.wait_until_asleep()
        assert rig.scrape()("passthrough_connections_active", state="relaying") == 1
        with receiver.makefile("rb") as stream:
            assert stream.read() == sent
    reason = "node_closed" if direction == "to_node" else "completed"
    wait_for_count(rig.scrape, "passthrough_connections_closed_total", 1, reason=reason)


@pytest.mark.parametrize("direction", ["to_node", "to_client"])
@pytest.mark.parametrize("state", ["blocked", "half-closed"])
def test_a_reset_frees_a_connection_that_the_relay_is_not_reading(rig, direction, state):
    sender, receiver = ends_of(rig, direction)
    with receiver:
        if state == "blocked":
            rig.send_until_blocked(sender, direction)
        else:
            sender.shutdown(socket.SHUT_WR)
            assert receiver.recv(1) == b""
        reset(sender)
        reason = "client_reset" if direction == "to_node" else "node_reset"
        wait_until(reason, lambda: rig.scrape()(
            "passthrough_connections_closed_total", reason=reason), 20)

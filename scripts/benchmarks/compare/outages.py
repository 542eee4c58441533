"""Failed calls when a real cluster with Raft's default timing loses its active node."""

import asyncio
import collections
import contextlib
import random
import signal
import statistics
import sys
import time
from collections.abc import Iterator, Sequence
from typing import Any

from benchmarks.compare import contenders
from benchmarks.compare.load import RATE, Call, Load
from harness import elections, openbao, polling, real  # type: ignore[import-not-found]

SERVERS = ("Vault", "OpenBao")
PLANNED_STOP = "planned stop"
CAUSES = (PLANNED_STOP, "step-down", "seal", "kill -9", "freeze")
KINDS = (contenders.Ours, contenders.HAProxy)
HOLD = 28  # seconds, for HAProxy: the longest that ours waits by default
NOTICE = 1  # seconds from the pause to a planned stop, as with the drop-in for Vault's unit
AFTERMATH = 3  # seconds of load after the successor became active
# Seconds. A node triples Raft's timeouts for up to 30 s after it is unsealed, and stays out of
# elections for 10 s after a step-down.
SETTLE_UNSEALED, SETTLE = 31, 11
# Vault can deadlock if it is sealed during a tick, which the tests' short interval makes likely.
AUTOPILOT_TICK = "5s"

Value = tuple[str, str, object]


def program(server: str) -> str:
    return str(real.program("vault") if server == "Vault" else openbao.binary())


def new_cluster(stage: Any, server: str) -> openbao.Cluster:
    return openbao.Cluster(
        stage.scratch / server, stage.certificates, program=program(server), tuned=False,
        autopilot_tick=AUTOPILOT_TICK,
        settings="disable_mlock = true\n" if server == "Vault" else "")


def prepare(cluster: openbao.Cluster) -> None:
    cluster.serve()
    cluster.wait_until_whole()
    cluster.mount_kv()


def load(cluster: openbao.Cluster, contender: contenders.Contender) -> Load:
    origin = f"https://127.0.0.1:{contender.tls_port}"
    return Load(origin, cluster.root_token, cluster.certificates.ca)


def summarize(calls: list[Call]) -> dict[str, object]:
    """`wait` is the duration of the slowest successful call, in seconds."""
    return {
        "calls": len(calls),
        "errors": collections.Counter(call.error for call in calls if call.error),
        "wait": round(max((call.seconds for call in calls if not call.error), default=0), 2)}


def usual_call(calls: dict[str, list[Call]]) -> float:
    """The median milliseconds of a call in the first second, which is before the fault."""
    return 1000 * statistics.median(call.seconds for each in calls.values() for call in each[:RATE])


@contextlib.contextmanager
def frozen(node: openbao.Node) -> Iterator[None]:
    """Like a host that has died, the node neither responds nor resets its connections."""
    node.process.send_signal(signal.SIGSTOP)
    try:
        yield
    finally:
        node.process.send_signal(signal.SIGCONT)


def replace_active(
    cluster: openbao.Cluster, cause: str, active: openbao.Node, undo: contextlib.ExitStack,
    running: Sequence[contenders.Contender],
) -> float:
    """Causes a failover, and returns the seconds until a successor is active."""
    prober = undo.enter_context(elections.Prober(cluster, interval=0.1))
    time.sleep(random.uniform(1, 2))  # Each contender is at some point between two checks.
    if cause == PLANNED_STOP:
        for contender in running:
            contender.announce_stop()
        time.sleep(NOTICE)
    began = time.time()
    if cause == PLANNED_STOP:
        active.process.send_signal(signal.SIGINT)  # the KillSignal= of Vault's unit
    elif cause == "freeze":
        undo.enter_context(frozen(active))
    else:
        elections.lose(cluster, cause, active)
    elected, _ = polling.wait_until(
        f"a successor after {cause}", lambda: prober.first_active(began), 120)
    time.sleep(AFTERMATH)
    return float(elected - began)


def recover(cluster: openbao.Cluster, cause: str, lost: openbao.Node) -> None:
    if cause == PLANNED_STOP:
        lost.process.wait(60)
        cluster.restart(lost)
    elections.recover(cluster, cause, lost)


async def fail_over(
    cluster: openbao.Cluster, cause: str, running: Sequence[contenders.Contender], cpu: asyncio.Lock
) -> tuple[float, dict[str, list[Call]]]:
    """Loads all contenders through one election; returns its duration and their calls.

    `cpu` is held while clients arrive, so that one cluster settles while the other is loaded.
    """
    # Their clients arrive together, so no contender's should always be started first.
    loads = {each.name: load(cluster, each) for each in random.sample(running, len(running))}
    with contextlib.ExitStack() as undo:
        async with cpu:
            active = await asyncio.to_thread(cluster.wait_for_active)
            stop = asyncio.Event()
            offers = {name: asyncio.create_task(each.offer(stop)) for name, each in loads.items()}
            try:
                seconds = await asyncio.to_thread(
                    replace_active, cluster, cause, active, undo, running)
            finally:
                stop.set()
            started = {name: await offer for name, offer in offers.items()}
            await asyncio.wait(sum(started.values(), []), timeout=AFTERMATH)
        # A frozen node stays frozen until its clients have timed out.
        calls = {name: await asyncio.gather(*tasks) for name, tasks in started.items()}
        for each in loads.values():
            await each.finish()
        await asyncio.to_thread(undo.close)
    await asyncio.to_thread(recover, cluster, cause, active)
    return seconds, calls


async def measure(stage: Any, server: str, cpu: asyncio.Lock) -> list[Value]:
    cluster = stage.stack.enter_context(new_cluster(stage, server))
    await asyncio.to_thread(prepare, cluster)
    ports = [node.port for node in cluster.nodes]
    running = [
        stage.stack.enter_context(kind(stage.scratch / server, stage.certificates, ports, HOLD))
        for kind in stage.kinds if issubclass(kind, KINDS)]
    values: list[Value] = []
    settle = SETTLE_UNSEALED
    for cause in stage.causes * stage.rounds:
        await asyncio.sleep(settle)
        seconds, calls = await fail_over(cluster, cause, running, cpu)
        values.append(("election", f"{server}, {cause}", seconds))
        values += [(f"{server}, {cause}", name, summarize(each)) for name, each in calls.items()]
        failed = {name: sum(bool(call.error) for call in each) for name, each in calls.items()}
        usual = usual_call(calls)
        values.append(("usual call", f"{server}, {cause}", usual))
        print(f"{server}, {cause}: {usual:.0f} ms a call, then failed: {failed}", file=sys.stderr)
        settle = SETTLE_UNSEALED if cause in (PLANNED_STOP, "seal", "kill -9") else SETTLE
    return values


def failover(stage: Any) -> list[Value]:
    """The trial. `stage` is a `trials.Stage`."""

    async def both() -> list[Value]:
        cpu = asyncio.Lock()
        return sum(await asyncio.gather(*(measure(stage, each, cpu) for each in SERVERS)), [])

    return asyncio.run(both())

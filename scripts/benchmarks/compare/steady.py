"""What the redirector costs clients and its host while a real Vault keeps its active node."""

import asyncio
import contextlib
import os
import statistics
import subprocess
import time
from collections.abc import Iterator, Sequence
from typing import Any

from benchmarks.compare import contenders, jitter, outages
from benchmarks.compare.load import RATE, Call, Load
from benchmarks.compare.outages import Value
from harness import openbao  # type: ignore[import-not-found]

REST, LOOPBACK, DISTANT, SATURATED = "At rest", "Loopback", "30 ms with jitter", "Saturated Vault"
CONDITIONS = (REST, LOOPBACK, DISTANT, SATURATED)
ROUND = 10  # seconds in each condition
WARM_UP = 2  # seconds of load in which the pace of probes and their timer adapt
READERS = 64  # connections that saturate the node


@contextlib.contextmanager
def pinned(core: int) -> Iterator[None]:
    """Processes that start in the block stay on this core."""
    cores = os.sched_getaffinity(0)
    os.sched_setaffinity(0, {core})
    try:
        yield
    finally:
        os.sched_setaffinity(0, cores)


@contextlib.contextmanager
def saturated(cluster: openbao.Cluster) -> Iterator[None]:
    """Reads a secret from the active node as fast as it responds."""
    active, path = cluster.wait_for_active(), "secret/data/saturation"
    if (status := cluster.call(active, "POST", path, {"data": {"key": "value"}}).status) != 200:
        raise RuntimeError(f"cannot write {path}: status {status}")
    command = [
        "setpriv", "--pdeathsig", "TERM", "wrk", "-t1", f"-c{READERS}", "-d1h",
        "-H", f"X-Vault-Token: {cluster.root_token}", f"{active.api}/v1/{path}"]
    with subprocess.Popen(command, stdout=subprocess.DEVNULL) as wrk:
        try:
            yield
            if wrk.poll() is not None:
                raise RuntimeError("wrk exited early")
        finally:
            wrk.terminate()


async def offer(loads: Sequence[Load], seconds: float) -> list[list[Call]]:
    """The loads take turns, so that no contender's clients always queue behind another's."""
    stop, offers = asyncio.Event(), []
    for load in loads:
        offers.append(asyncio.create_task(load.offer(stop)))
        await asyncio.sleep(1 / RATE / len(loads))
    try:
        await asyncio.sleep(seconds)
    finally:
        stop.set()
    calls = [await asyncio.gather(*await each) for each in offers]
    for load in loads:
        await load.finish()
    return calls


def summarize(calls: list[Call]) -> dict[str, float]:
    """The percentiles are the milliseconds to the redirector's response, with the handshake."""
    waits = [1000 * call.first_response for call in calls if call.first_response is not None]
    summary: dict[str, float] = {
        "calls": len(calls), "failed": sum(bool(call.error) for call in calls)}
    if len(waits) > 1:
        percentiles = statistics.quantiles(waits, n=100, method="inclusive")
        summary |= {"p50": round(percentiles[49], 1), "p99": round(percentiles[98], 1)}
    return summary


def measure(stage: Any, cluster: openbao.Cluster, condition: str) -> list[Value]:
    with contextlib.ExitStack() as stack:
        ports = [node.port for node in cluster.nodes]
        if condition == DISTANT:
            ports = [stack.enter_context(jitter.in_front_of(port)) for port in ports]
        running = [
            stack.enter_context(kind(stage.scratch, stage.certificates, ports))
            for kind in stage.kinds if issubclass(kind, contenders.Ours)]
        if condition == SATURATED:
            stack.enter_context(saturated(cluster))
        loads = [] if condition == REST else [outages.load(cluster, each) for each in running]
        asyncio.run(offer(loads, WARM_UP))
        began = time.monotonic()
        before = [(each.cpu_ns(), each.suspicions()) for each in running]
        calls = asyncio.run(offer(loads, ROUND * stage.rounds)) or [[] for _ in running]
        seconds = time.monotonic() - began
        values: list[Value] = []
        for contender, own_calls, (cpu, suspicions) in zip(running, calls, before, strict=True):
            values.append((condition, contender.name, summarize(own_calls) | {
                "cpu": round((contender.cpu_ns() - cpu) / 1e6 / seconds, 1),
                "suspicions": contender.suspicions() - suspicions}))
        return values


def steady(stage: Any) -> Iterator[Value]:
    """The trial. Vault is limited to one core, so that saturating it starves no redirector."""
    with pinned(min(os.sched_getaffinity(0))):
        cluster = stage.stack.enter_context(outages.new_cluster(stage, "Vault"))
        outages.prepare(cluster)
    for condition in CONDITIONS:
        yield from measure(stage, cluster, condition)

"""Storms of new connections, from clients that give up: how many are still answered in time."""

import dataclasses
import threading
from collections.abc import Iterator

import figures
import servers
from clients import Gauge
from figures import Row
from harness.certs import Certificates
from harness.vault import StandInVault
from machine import Noise
from scenarios import Bench

HELLOS = 20000  # a second
WATCHED = 40  # connections a second that storm.c makes on the TLS port beside a storm
HONEST_PATIENCE = 5  # seconds, in storm.c
UNIT_PLACES = 17644  # what the memory of the systemd unit gives


@dataclasses.dataclass(frozen=True)
class Storm:
    """Clients with this patience: `times` as many as the server can answer, or 0 for HELLOS."""

    key: str
    patience: int
    times: int
    hosts: int = 100  # addresses that they come from
    is_cold: bool = False  # the load balancer has not checked the server before
    lasts: int = 0  # seconds, after which no more come; ours then has UNIT_PLACES. 0: it goes on


STORMS = {
    f"{key}-{times}x-{patience}s": Storm(key, patience, times)
    for key in ("rsa4096", "p256") for patience in (1, 5) for times in (1, 2, 3, 5)
} | {
    f"{key}-wide": Storm(key, 1, 3, hosts=60_000) for key in ("rsa4096", "p256")
} | {
    "p256-wide-cold": Storm("p256", 1, 3, hosts=60_000, is_cold=True),
    "p256-hello": Storm("p256", 1, 0),
    "p256-burst": Storm("p256", 10, 3, hosts=60_000, lasts=2),
    "p256-burst-hidden": Storm("p256", 10, 3, hosts=3, lasts=2),
}


class TunedNginx(servers.Nginx):
    """Tuned by hand against storms: 4 connections wait in the kernel, and 20 are open."""

    name = "nginx-tuned"
    backlog, connections = 4, 23  # it counts its two listeners and the channel to its master


class TunedHAProxy(servers.HAProxy):
    name = "haproxy-tuned"
    backlog, connections = 4, 20


TUNED = {"nginx": [TunedNginx], "haproxy": [TunedHAProxy]}


@dataclasses.dataclass(frozen=True)
class Answers:
    rate: float  # a second
    speed: float  # of the core meanwhile

    @property
    def for_speed(self) -> float:
        return self.rate / self.speed


class Storms:
    """Each storm meets a new server. Its capacity is measured untuned, right before and after.

    The speed of a shared core changes by a third within seconds, so that an older figure, or the
    best of several, would say more about the machine than about the server. What is left of that
    is taken out of the column "at equal speed", by a gauge on the server's core.
    """

    title = "storms"

    def run(self, bench: Bench) -> list[Row]:
        strong = Certificates.make(bench.setting().scratch / "rsa4096", rsa_bits=4096)
        with StandInVault(strong) as node:
            return self._run(bench, self._settings(bench, strong, node.origin))

    def _run(self, bench: Bench, settings: dict[str, servers.Setting]) -> list[Row]:
        rows = {}
        for name in bench.options.storms:
            places = UNIT_PLACES if STORMS[name].lasts else None
            setting = dataclasses.replace(settings[STORMS[name].key], places=places)
            with Gauge(bench.clients, bench.machine.server_core, setting.key_type) as self._gauge:
                for kind in bench.default_kinds("floor", "seed"):
                    for label, found in self._rounds(bench, name, kind, setting):
                        for (column, unit), values in found.items():
                            row = Row(name, label, unit, column=column)
                            rows.setdefault((name, label, column), row).values.extend(values)
        return list(rows.values())

    def _rounds(
        self, bench: Bench, name: str, kind: type, setting: servers.Setting
    ) -> Iterator[tuple[str, dict]]:
        """The label and the figures of each storm against this server and its tuned variants."""
        before = self._capacity(bench, kind(setting))
        for variant in (kind, *TUNED.get(kind.name, [])) * bench.options.storm_rounds:
            figures.progress(f"{name}: {variant.name}")
            label, answered, found = self._measure(bench, name, variant(setting), before.rate)
            after = self._capacity(bench, kind(setting))
            capacity = (before.rate + after.rate) / 2
            steady = (before.for_speed + after.for_speed) / 2
            is_whole, before = STORMS[name].times > 0 and not STORMS[name].lasts, after
            yield label, {
                ("capacity", "1/s"): [capacity],
                ("in time", "% of it"): [100 * answered.rate / capacity] * is_whole,
                ("at equal speed", "%"): [100 * answered.for_speed / steady] * is_whole} | found

    @staticmethod
    def _settings(bench: Bench, strong: Certificates, node: str) -> dict[str, servers.Setting]:
        """By type of key. RSA-4096 has certificates of its own, and so a node of its own."""
        ecdsa = bench.setting(tls_only=True, health=True)
        rsa = dataclasses.replace(ecdsa, certificates=strong, key_type="rsa", target=node)
        return {"p256": ecdsa, "rsa4096": rsa}

    def _storm(self, bench: Bench, *arguments, warm_up: float, **named) -> tuple[dict, float]:
        """Runs `Clients.storm`, and also returns the core's speed after the warm-up."""
        forget = threading.Timer(warm_up, self._gauge.read)
        forget.start()
        counts = bench.clients.storm(*arguments, warm_up=warm_up, **named)
        forget.join()
        return counts, self._gauge.read()

    def _capacity(self, bench: Bench, server: servers.Server) -> Answers:
        """With 16 clients at a time."""
        with server:
            counts, speed = self._storm(
                bench, server.tls_port, "closed", 16, patience=10, warm_up=0.25, seconds=1.5)
        return Answers(counts["storm"]["answered"] / 1.5, speed)

    def _measure(
        self, bench: Bench, name: str, server: servers.Server, capacity: float
    ) -> tuple[str, Answers, dict]:
        """The server's label, its answers, and the other figures by column and unit."""
        storm, seconds = STORMS[name], 5 * bench.options.seconds
        rate = max(storm.times * capacity - WATCHED, 1) if storm.times else HELLOS
        with server:
            if not storm.is_cold:
                # Each of the load balancer's 100 addresses asks at least once.
                bench.clients.storm(
                    server.tls_port, "checks", 100, patience=2, warm_up=0, seconds=1.2,
                    hosts=storm.hosts)
            before = server.memory()
            # At twice its capacity, a server that answers in turn is too late for everybody only
            # after twice their patience.
            warm_up = max(2 * storm.patience, HONEST_PATIENCE)
            mode = "whole" if storm.times else "hello"
            if storm.lasts:
                mode, warm_up, seconds = "burst", storm.lasts, storm.patience + 0.1
            noise = Noise(bench.machine)
            counts, speed = self._storm(
                bench, server.tls_port, mode, rate, storm.patience, warm_up=warm_up,
                seconds=seconds, hosts=storm.hosts,
                health_port=server.plain_port if server.answers_plain_checks() else None)
            _, stolen = noise.taken()
            # One client at a time, from a second after the storm.
            later = bench.clients.storm(
                server.tls_port, "closed", 1, patience=1, warm_up=1, seconds=0.5)
            after = server.memory()
        crowd, honest, health = (counts[kind] for kind in ("storm", "honest", "health"))
        answered = sum(each["answered"] for each in (crowd, honest, health)) / seconds
        found = {
            ("failed", "%"): failed(crowd) if storm.lasts else [],
            ("p50", "ms"): latency(crowd, "p50"), ("p99", "ms"): latency(crowd, "p99"),
            ("honest p99", "ms"): latency(honest, "p99"), ("honest failed", "%"): failed(honest),
            ("health failed", "%"): failed(health)}
        if plain := counts.get("plain"):
            found |= {
                ("plain health p99", "ms"): latency(plain, "p99"),
                ("plain health failed", "%"): failed(plain)}
        found |= {
            ("1 s later", "ms"): latency(later["storm"], "p50"),
            ("memory before", "MiB"): [before / 2**20], ("after", "MiB"): [after / 2**20],
            # A check needs both cores, so from 1 % on, its p99 is the host's.
            ("host took", "% of a core"): [100 * stolen]}
        label = server.name if counts["kept"] else f"{server.name}, client too slow"
        return label, Answers(answered, speed), found


def latency(counts: dict[str, float], share: str) -> list[float]:
    """Milliseconds; nothing if nobody was answered."""
    return [counts[share]] if counts["answered"] else []


def failed(counts: dict[str, float]) -> list[float]:
    """The percentage of all that ended, in an answer or not."""
    bad = counts["refused"] + counts["gave_up"]
    return [100 * bad / (bad + counts["answered"])] if bad + counts["answered"] else []

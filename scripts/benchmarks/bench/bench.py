"""Compares the redirector with nginx and HAProxy, in alternating rounds."""

import argparse
import dataclasses
import json
import os
import pathlib
import signal
import subprocess
import sys
import tempfile
import time

from benchmarks.bench import figures, passthrough, servers, starting, staying, table
from benchmarks.bench.clients import Clients
from benchmarks.bench.machine import Machine, Noise, allow_descriptors
from benchmarks.bench.scenarios import Bench, Cost
from benchmarks.command import build_ours, executable, names
from harness.certs import REPOSITORY, Certificates
from harness.vault import StandInVault

QUICK = {"rounds": 3, "seconds": 0.5, "idle": 1000}

# By name, in the order of the table. Each has a `title` and `run(bench)`.
SCENARIOS = {
    "plain": Cost("plain keep-alive", "wrk"),
    "tls": Cost("TLS keep-alive", "wrk", "1.3"),
    "new13": Cost("new TLS 1.3 connection", "new", "1.3"),
    "new13-rsa": Cost("new TLS 1.3, RSA-2048", "new", "1.3", "rsa"),
    "resumed13": Cost("resumed TLS 1.3", "resumed", "1.3"),
    "idle": staying.Idle(),
    "start": starting.Start(),
    "rest": starting.AtRest(),
    "passthrough": passthrough.Passthrough(),
}
ON_REQUEST = ["passthrough"]
BY_DEFAULT = [name for name in SCENARIOS if name not in ON_REQUEST]


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="scripts/bench", description=__doc__,
        epilog="docs/design/performance.md and scripts/benchmarks/README.md have the method.")
    parser.add_argument("--quick", action="store_true", help="few short rounds: only hints")
    parser.add_argument("--rounds", type=int, default=21)
    parser.add_argument("--seconds", type=float, default=1, help="of a round")
    parser.add_argument("--connections", type=int, default=64, help="at a time; of new ones 16")
    parser.add_argument("--idle", type=int, default=10000, help="connections that stay")
    parser.add_argument(
        "--scenarios", type=names(SCENARIOS), default=BY_DEFAULT,
        help=f"of {','.join(SCENARIOS)}; all but {','.join(ON_REQUEST)} by default")
    parser.add_argument(
        "--servers", type=names(servers.ALL), default=list(servers.ALL),
        help=f"of {','.join(servers.ALL)}; ratios are the first one's to each other's")
    parser.add_argument(
        "--before", type=executable, action="append", default=[],
        help="another binary of ours, to compare; repeatable: before, before-2 and so on")
    parser.add_argument(
        "--together", action="store_true",
        help="measure the CPU of requests and connections with all servers on the core at once")
    parser.add_argument("--json", type=pathlib.Path, help="write every round's figures there")
    if "--quick" in sys.argv:
        parser.set_defaults(**QUICK)
    return parser.parse_args()


def chosen_servers(options: argparse.Namespace) -> dict[str, type]:
    kinds = {name: servers.ALL[name] for name in options.servers}
    for number, binary in enumerate(options.before, 1):
        name = servers.name_of_before(number)
        kinds[name] = servers.before(name, binary)
    return kinds


def measure(
    options: argparse.Namespace, machine: Machine
) -> tuple[list[figures.Row], list[str]]:
    """Returns the rows, and the names of the scenarios that failed; the others still run."""
    certificates = Certificates(REPOSITORY / "certs")
    with (
        tempfile.TemporaryDirectory(prefix="vault-redirector-bench.") as directory,
        StandInVault(certificates) as node,
    ):
        scratch = pathlib.Path(directory)
        base = servers.Setting(scratch, certificates, node.origin, (machine.server_core,))
        bench = Bench(options, machine, Clients(scratch), base, chosen_servers(options))
        rows, broken = [], []
        for name in options.scenarios:
            started = time.monotonic()
            try:
                rows += SCENARIOS[name].run(bench)
            except (OSError, RuntimeError, TimeoutError, subprocess.SubprocessError) as error:
                broken.append(name)
                print(f"{name}: {error}", file=sys.stderr)
            figures.progress("")
            print(f"{SCENARIOS[name].title}: {time.monotonic() - started:.0f} s", file=sys.stderr)
        return rows, broken


def report(options: argparse.Namespace, machine: Machine, noise: Noise, rows: list[figures.Row]):
    sentences = [noise.sentence(rows)]
    print(table.table(rows))
    print("\n".join(sentences))
    if options.json:
        options.json.write_text(json.dumps(
            {"machine": machine.describe(), "options": vars(options), "remarks": sentences,
             "rows": [dataclasses.asdict(row) for row in rows]},
            indent=1, ensure_ascii=False, default=str) + "\n")


def main() -> int:
    # A signal ends the run like an exception does, and so ends all that was started.
    for number in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, lambda *_: sys.exit(1))
    options = parse_options()
    allow_descriptors(65536)
    if "ours" in options.servers or "passthrough" in options.scenarios:
        build_ours()
    machine = Machine()
    os.sched_setaffinity(0, {machine.client_core})
    noise = Noise(machine)
    rows, broken = measure(options, machine)
    if rows:
        report(options, machine, noise, rows)
    failed = sum(row.failed for row in rows)
    if failed:
        print(f"{failed} requests failed", file=sys.stderr)
    if broken:
        print(f"not measured: {', '.join(broken)}", file=sys.stderr)
    return 1 if failed or broken else 0


if __name__ == "__main__":
    sys.exit(main())

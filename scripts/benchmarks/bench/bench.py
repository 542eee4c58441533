"""Compares the redirector with nginx, HAProxy and a minimal C server, in alternating rounds."""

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
from collections.abc import Callable

import chart
import failover
import figures
import passthrough
import relay_elections
import seed
import servers
import starting
import staying
import storm
import table
from clients import Clients
from harness.certs import REPOSITORY, Certificates
from harness.openssl import HAS_POST_QUANTUM
from harness.vault import StandInVault
from machine import Machine, Noise, allow_descriptors
from scenarios import Bench, Cost

QUICK = {"rounds": 3, "seconds": 0.5, "idle": 1000, "changes": 15}

# 0.2.0 runs on Twisted with session tickets switched off: it has nothing to resume.
RESUMED = {"client": "resumed", "without": ("seed",)}
# It also brings an OpenSSL of its own, which is too old for this group.
HYBRID = {"group": servers.HYBRID, "without": ("seed",)}

# By name, in the order of the table. Each has a `title` and `run(bench)`.
SCENARIOS = {
    "plain": Cost("plain keep-alive", "wrk"),
    "tls": Cost("TLS keep-alive", "wrk", "1.3"),
    "new13": Cost("new TLS 1.3 connection", "new", "1.3"),
    "new13-rsa": Cost("new TLS 1.3, RSA-2048", "new", "1.3", "rsa"),
    "new13-hybrid": Cost("new TLS 1.3, X25519MLKEM768", "new", "1.3", **HYBRID),
    "new12": Cost("new TLS 1.2 connection", "new", "1.2"),
    "resumed13": Cost("resumed TLS 1.3", tls="1.3", **RESUMED),
    "resumed12": Cost("resumed TLS 1.2", tls="1.2", **RESUMED),
    "idle": staying.Idle(),
    "start": starting.Start(),
    "rest": starting.AtRest(),
    "failover-openbao": failover.RealFailover("OpenBao"),
    "failover-vault": failover.RealFailover("Vault"),
    "storm": storm.Storms(),
    "passthrough": passthrough.Passthrough(),
    "passthrough-openbao": relay_elections.RelayFailover("OpenBao"),
    "passthrough-vault": relay_elections.RelayFailover("Vault"),
}
if not HAS_POST_QUANTUM:
    del SCENARIOS["new13-hybrid"]
# They take long.
ON_REQUEST = [name for name in SCENARIOS if name.startswith(("storm", "failover", "passthrough"))]
BY_DEFAULT = [name for name in SCENARIOS if name not in ON_REQUEST]


def names(known: dict) -> Callable[[str], list[str]]:
    """The type of an option that lists some of these keys."""

    def parse(text: str) -> list[str]:
        if unknown := [name for name in text.split(",") if name not in known]:
            raise argparse.ArgumentTypeError(f"no {unknown[0]} here, only {','.join(known)}")
        return text.split(",")

    return parse


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="scripts/bench", description=__doc__,
        epilog="docs/performance.md describes the scenarios.")
    parser.add_argument("--quick", action="store_true", help="few short rounds: only hints")
    parser.add_argument("--rounds", type=int, default=21)
    parser.add_argument("--seconds", type=float, default=1, help="of a round")
    parser.add_argument("--connections", type=int, default=64, help="at a time; of new ones 16")
    parser.add_argument("--idle", type=int, default=10000, help="connections that stay")
    parser.add_argument("--changes", type=int, default=60, help="elections, for failover-*")
    parser.add_argument(
        "--scenarios", type=names(SCENARIOS), default=BY_DEFAULT,
        help=f"of {','.join(SCENARIOS)}; all but {','.join(ON_REQUEST)} by default")
    parser.add_argument(
        "--storms", type=names(storm.STORMS), default=list(storm.STORMS),
        help=f"for the scenario storm, of {', '.join(storm.STORMS)}")
    parser.add_argument("--storm-rounds", type=int, default=1, help="of each storm and server")
    parser.add_argument(
        "--servers", type=names(servers.ALL), default=list(servers.ALL),
        help=f"of {','.join(servers.ALL)}; ratios are the first one's to each other's")
    parser.add_argument("--seed", action="store_true", help="vault-redirector 0.2.0 from PyPI too")
    parser.add_argument(
        "--before", type=pathlib.Path, action="append", default=[],
        help="another binary of ours, to compare; repeatable: before, before-2 and so on")
    parser.add_argument(
        "--together", action="store_true",
        help="measure the CPU of requests and connections with all servers on the core at once")
    parser.add_argument(
        "--consul", action="store_true",
        help="measure that CPU with Consul as the source, and so without probes of the node")
    parser.add_argument("--json", type=pathlib.Path, help="write every round's figures there")
    parser.add_argument("--svg", type=pathlib.Path, help="draw them there")
    if "--quick" in sys.argv:
        parser.set_defaults(**QUICK)
    return parser.parse_args()


def build_ours():
    """Builds the release binary, unless REDIRECTOR_BINARY names one."""
    if not os.environ.get("REDIRECTOR_BINARY"):
        print("Building the release binary.", file=sys.stderr)
        command = [REPOSITORY / "scripts" / "build"]
        built = subprocess.run(command, stdout=subprocess.PIPE, text=True)
        if built.returncode:
            sys.exit(built.stdout + "bench: the build failed")
        os.environ["REDIRECTOR_BINARY"] = built.stdout.splitlines()[-1]


def chosen_servers(options: argparse.Namespace, setting: servers.Setting) -> dict[str, type]:
    kinds = {name: servers.ALL[name] for name in options.servers}
    for number, binary in enumerate(options.before, 1):
        name = f"before-{number}" if number > 1 else "before"
        kinds[name] = servers.before(name, binary)
    if options.seed:
        try:
            with seed.Seed(setting):
                kinds["seed"] = seed.Seed
        except (OSError, RuntimeError, TimeoutError) as error:
            print(f"without 0.2.0: {str(error).strip().splitlines()[-1]}", file=sys.stderr)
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
        bench = Bench(options, machine, Clients(scratch), base, chosen_servers(options, base))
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
    alone = [row for row in rows if not row.column]
    together = [row for row in rows if row.column]
    sentences = [noise.sentence(rows)]
    if alone:
        print(table.table(alone))
    if together:
        print(table.side_by_side(together))
    print("\n".join(sentences))
    if options.json:
        options.json.write_text(json.dumps(
            {"machine": machine.describe(), "options": vars(options), "remarks": sentences,
             "rows": [dataclasses.asdict(row) for row in rows]},
            indent=1, ensure_ascii=False, default=str) + "\n")
    if options.svg:
        options.svg.write_text(chart.draw(alone, machine.describe()))


def main() -> int:
    # A signal ends the run like an exception does, and so ends all that was started.
    for number in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, lambda *_: sys.exit(1))
    options = parse_options()
    allow_descriptors(65536)
    if "ours" in options.servers or any("passthrough" in name for name in options.scenarios):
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

"""Compares the redirector with HAProxy, nginx and Envoy."""

import argparse
import contextlib
import json
import pathlib
import sys
import tempfile
import time

from benchmarks import command
from benchmarks.bench.machine import Machine, Noise, allow_descriptors, version
from benchmarks.compare import contenders, outages, report, trials
from harness import script
from harness.certs import REPOSITORY, Certificates

OUTPUT = REPOSITORY / ".build" / "compare"


def parse_options() -> argparse.Namespace:
    known = list(trials.ALL)
    file = {"type": pathlib.Path, "metavar": "FILE"}
    parser = argparse.ArgumentParser(
        prog="scripts/compare", description=__doc__, epilog="docs/design/performance.md has the method.")
    parser.add_argument("--quick", action="store_true", help="one round: rough figures")
    parser.add_argument("--rounds", type=int, default=3, help="of 10 elections; 3 by default")
    parser.add_argument(
        "--trials", type=command.names(known), default=known, help=f"of {','.join(known)}")
    parser.add_argument(
        "--causes", type=command.names(outages.CAUSES), default=outages.CAUSES,
        help=f"for the failover trial, of {','.join(outages.CAUSES)}")
    parser.add_argument(
        "--before", type=command.executable, metavar="BINARY",
        help="another binary of ours, as a further contender in the same elections")
    parser.add_argument("--json", **file, default=OUTPUT / "comparison.json", help="raw figures")
    parser.add_argument("--svg", **file, default=OUTPUT / "comparison.svg", help="the chart")
    parser.add_argument(
        "--render", **file, help="measure nothing, and show the figures of this file of --json")
    if "--quick" in sys.argv:
        parser.set_defaults(rounds=1)
    return parser.parse_args()


def run_trial(name: str, rounds: int, kinds: tuple, causes: tuple[str, ...], results: dict):
    """Adds the trial's figures to the results, unless it fails."""
    with contextlib.ExitStack() as stack:
        scratch = pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="compare.")))
        certificates = Certificates.make(scratch / "certs")
        stage = trials.Stage(scratch, certificates, stack, rounds, kinds, causes)
        for figure, contender, value in list(trials.ALL[name](stage)):
            value = round(value, 2) if isinstance(value, float) else value
            results["figures"].setdefault(figure, {}).setdefault(contender, []).append(value)


def measure(names: list[str], rounds: int, kinds: tuple, causes: tuple[str, ...]) -> dict:
    """A trial that fails is named in `broken`, and the others still run."""
    command.build_ours()
    allow_descriptors(16384)
    machine = Machine()
    noise = Noise(machine)
    versions = {
        kind.name: version(*kind.program(), kind.version_flag).partition("/")[0]
        for kind in kinds}
    versions |= {name: version(outages.program(name), "version") for name in outages.SERVERS}
    results = {"machine": machine.hardware(), "versions": versions, "figures": {}, "broken": []}
    for name in names:
        began = time.monotonic()
        try:
            run_trial(name, rounds, kinds, causes, results)
        except Exception as error:
            results["broken"].append(name)
            print(f"{name}: {type(error).__name__}: {error}", file=sys.stderr)
        print(f"{name}: {time.monotonic() - began:.0f} s", file=sys.stderr)
    return results | {"cores taken by others": round(sum(noise.taken()), 2)}


def write(path: pathlib.Path, text: str):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)
    print(f"wrote {path}", file=sys.stderr)


def main() -> int:
    script.prepare()
    options = parse_options()
    try:
        results = options.render and json.loads(options.render.read_text())
    except (OSError, ValueError) as error:
        sys.exit(f"compare: {error}")
    if not options.render:
        kinds = contenders.ALL + ((contenders.before(options.before),) if options.before else ())
        results = measure(options.trials, options.rounds, kinds, tuple(options.causes))
        write(options.json, json.dumps(results) + "\n")
    write(options.svg, report.draw(results))
    print(report.markdown(results))
    return 1 if results["broken"] else 0


if __name__ == "__main__":
    sys.exit(main())

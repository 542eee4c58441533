"""Counts the updates that OpenBao loses behind round robin, and behind the redirector.

16 clients take turns to read a counter, add one, and write it back. Nothing delays the standbys.
The exit code is 1 if an update is lost through the redirector while the active node stays the same.
"""

import argparse
import concurrent.futures
import contextlib
import os
import pathlib
import subprocess
import sys
import tempfile
import threading

from harness import script
from harness.certs import Certificates
from harness.counter import CLIENTS, CheckAndSet, Counter, OwnIndex, SharedIndex, Tally
from harness.openbao import Cluster, binary
from harness.polling import wait_until
from harness.redirector import Redirector
from harness.roundrobin import RoundRobin

ROW = "{:<50}{:>11}{:>7}{:>13}{:>9}"
LISTENER = 'listener "tcp" {'

CLIENT_REMEDIES = {
    "check-and-set": CheckAndSet,
    "X-Vault-Index of the client's write": OwnIndex,
    "X-Vault-Index of anybody's write": SharedIndex,
}
# What replaces LISTENER in each node's configuration.
SERVER_REMEDIES = {
    "disable_standby_reads": f"disable_standby_reads = true\n{LISTENER}",
    "consistency_missing_header_forward": f"{LISTENER}\nconsistency_missing_header_forward = true",
}


def show(title: str, tally: Tally):
    print(ROW.format(title, tally.acknowledged, tally.lost, tally.stale, tally.refused), flush=True)


@contextlib.contextmanager
def balanced(scratch: pathlib.Path, certificates: Certificates, listener: str = LISTENER):
    """A new cluster, and the port of a round-robin balancer in front of it."""
    with Cluster(scratch, certificates) as cluster:
        for node in cluster.nodes:
            node.configure(LISTENER, listener)
        cluster.serve()
        cluster.mount_kv()
        with RoundRobin(scratch, [node.port for node in cluster.nodes]) as balancer:
            yield cluster, balancer.port


@contextlib.contextmanager
def redirecting(scratch: pathlib.Path, cluster: Cluster):
    """The port of a redirector with the default settings."""
    certificates = cluster.certificates
    run = Redirector(
        "--bind", "127.0.0.1", "-c", certificates.chain, "-k", certificates.key,
        "--vault-cacert", certificates.ca, *(f"--vault-addr={node.api}" for node in cluster.nodes),
        binary=os.environ["REDIRECTOR_BINARY"], log=scratch / "redirector.log", holds=True)
    try:
        yield run.port
    finally:
        run.kill()


def fail_over(cluster: Cluster):
    """Asks the active node to step down, and seals it for a moment if it stays."""
    old = cluster.step_down()
    try:
        cluster.wait_for_active(other_than=old, seconds=8)
    except TimeoutError:
        cluster.seal(old)
        cluster.wait_for_active(other_than=old)
        cluster.unseal(old)


def count_through_failovers(cluster: Cluster, port: int, failovers: int) -> Tally:
    """Counts without a pause, while one node after the other becomes active."""
    counter, ended = Counter(cluster), threading.Event()

    def let_all_count():
        goal = counter.acknowledged + CLIENTS
        wait_until("a turn of each client", lambda: counter.acknowledged >= goal or ended.is_set())

    def operate():
        for _ in range(failovers):
            let_all_count()
            if not ended.is_set():
                fail_over(cluster)
        let_all_count()

    with concurrent.futures.ThreadPoolExecutor() as pool:
        operator = pool.submit(operate)
        try:
            tally = counter.count(port, sys.maxsize, until=operator.done)
        finally:
            ended.set()
        operator.result()
    return tally


def measure(scratch: pathlib.Path, options: argparse.Namespace) -> Tally:
    """Prints the rows, and returns the redirector's."""
    certificates = Certificates.make(scratch / "certs")
    fewer = max(options.increments // 10, CLIENTS)
    with balanced(scratch, certificates) as (cluster, port), redirecting(scratch, cluster) as ours:
        show("round robin", Counter(cluster).count(port, fewer))
        redirected = Counter(cluster).count(ours, options.increments)
        show("redirector", redirected)
        for name, kind in CLIENT_REMEDIES.items() if options.remedies else ():
            show(f"round robin, {name}", kind(cluster).count(port, fewer))
        if options.failovers:
            tally = count_through_failovers(cluster, ours, options.failovers)
            show(f"redirector, failovers: {options.failovers}", tally)
    for name, listener in SERVER_REMEDIES.items() if options.remedies else ():
        with balanced(scratch / name, certificates, listener) as (cluster, port):
            show(f"round robin, {name}", Counter(cluster).count(port, fewer))
    return redirected


def main() -> int:
    parser = argparse.ArgumentParser(prog="scripts/consistency", description=__doc__)
    parser.add_argument(
        "--increments", type=int, default=20_000, metavar="N",
        help="through the redirector; round robin gets a tenth (default: %(default)s)")
    parser.add_argument("--remedies", action="store_true", help="also try those of OpenBao")
    parser.add_argument(
        "--failovers", type=int, default=0, metavar="N",
        help="also count through the redirector while the active node changes so often")
    options = parser.parse_args()
    script.prepare()
    version = subprocess.check_output([binary(), "version"], text=True).partition(" (")[0]
    print(f"{version}, three nodes; {CLIENTS} clients take turns on one counter\n")
    print(ROW.format("through", "increments", "lost", "stale reads", "refused"), flush=True)
    with tempfile.TemporaryDirectory() as scratch:
        return 1 if measure(pathlib.Path(scratch), options).lost else 0


if __name__ == "__main__":
    sys.exit(main())

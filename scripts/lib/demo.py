"""Runs the demo and prints each step. scripts/demo builds and installs what it needs."""

import concurrent.futures
import http.client
import json
import os
import pathlib
import shlex
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable

from harness import script
from harness.certs import REPOSITORY, Certificates
from harness.counter import CLIENTS, Client, Counter
from harness.http import Connection
from harness.openbao import Cluster, Node, binary as bao_binary
from harness.polling import wait_until
from harness.redirector import Redirector
from harness.roundrobin import RoundRobin

SECRET = "/v1/secret/data/demo"
INCREMENTS = 100
WRITES_PER_SECOND = 20


def say(text: str = ""):
    print(text, flush=True)


def shorten(line: str) -> str:
    """Shortens a JSON answer of Vault's to its `data`. Other lines stay as they are."""
    fields = json.loads(line) if line.startswith("{") else {}
    if "data" not in fields:
        return line
    return f'{{… "data": {json.dumps(fields["data"])} …}}'


class Demo:
    def __init__(self, scratch: pathlib.Path):
        self.scratch = scratch
        self.certificates = Certificates(REPOSITORY / "certs")
        self.cluster = Cluster(scratch, self.certificates)
        self.redirector: Redirector | None = None

    @property
    def address(self) -> str:
        return f"https://127.0.0.1:{self.redirector.port}"

    def tell(self):
        self.start_cluster()
        self.start_redirector()
        self.write_and_read("before")
        self.count_lost_updates()
        self.stop_the_active_node()
        self.kill_the_active_node()
        self.write_and_read("after")

    def start_cluster(self):
        say(f"\n1. A cluster: three OpenBao nodes, raft storage, TLS, in {self.scratch}")
        active = self.cluster.serve()
        self.cluster.mount_kv()
        for node in self.cluster.nodes:
            say(f"   {node.name}  {node.api}  {'active' if node is active else 'standby'}")
        say("   Raft is tuned to keep the demo brief (performance_multiplier = 1). With its")
        say("   default timing, an election after a crash takes about 7 to 21 s.")

    def start_redirector(self):
        say("\n2. The redirector, over TLS, with each node's address and an admin port")
        addresses = [word for node in self.cluster.nodes for word in ("--vault-addr", node.api)]
        self.redirector = Redirector(
            "--bind", "127.0.0.1", "--admin", "127.0.0.1:0",
            "--cert-path", self.certificates.chain, "--key-path", self.certificates.key,
            *addresses, "--vault-cacert", self.certificates.ca,
            binary=os.environ["REDIRECTOR_BINARY"], log=self.scratch / "redirector.log",
            holds=True, listeners=2,
        )
        say(f"   $ {self.redirector.command_line()}")
        wait_until("the redirector to find the active node", lambda: self.location() is not None)
        self.run("curl", "-sSi", "--cacert", self.certificates.ca, self.address + SECRET)

    def write_and_read(self, when: str):
        step = {"before": 3, "after": 7}[when]
        say(f"\n{step}. A secret, written and read through the redirect: curl -L, then the bao CLI")
        curl = (
            "curl", "-sSfL", "--cacert", self.certificates.ca, "-H", "X-Vault-Token: $BAO_TOKEN")
        url = self.address + SECRET
        if when == "after":
            self.run(*curl, url, expect='"colour":"before"')
        self.run(*curl, "-d", f'{{"data":{{"colour":"{when}"}}}}', url, expect='"version":')
        self.run(*curl, url, expect=f'"colour":"{when}"')
        self.run("bao", "kv", "put", "-mount=secret", f"demo-{when}", f"taste={when}")
        read = ("bao", "kv", "get", "-mount=secret", "-field=taste", f"demo-{when}")
        self.run(*read, expect=when)

    def count_lost_updates(self):
        say(f"\n4. A counter: {CLIENTS} clients take turns to read it, add one, and write it back")
        with RoundRobin(self.scratch, [node.port for node in self.cluster.nodes]) as balancer:
            lost = self.count("round robin (HAProxy)", balancer.port)
        if self.count("the redirector", self.redirector.port):
            raise RuntimeError("updates were lost through the redirector")
        if lost:
            say("   Standbys answer reads themselves, also before they have the last write.")
            say("   OpenBao's disable_standby_reads prevents that, too.")
        else:
            say("   The standbys kept up this time. scripts/consistency counts for longer.")

    def count(self, way: str, port: int) -> int:
        """Increments a new counter through this port, and returns how many updates were lost."""
        lost = Counter(self.cluster).count(port, INCREMENTS).lost
        say(f"   through {way + ':':<23}{INCREMENTS} writes succeed, "
            f"the counter is {INCREMENTS - lost}: {lost} lost")
        return lost

    def stop_the_active_node(self) -> None:
        say(f"\n5. A planned stop: {WRITES_PER_SECOND} new clients a second write once each, "
            "and never retry")
        say("   On a server, a drop-in for Vault's unit sends the pause at every stop or restart:")
        say("   see docs/operations.md#stop-restart-or-upgrade-vault.")
        self.fail_over(
            self.pause_and_stop, "A write that outlasts the second before the stop can fail.")

    def kill_the_active_node(self) -> None:
        say("\n6. A crash, under the same load")
        self.fail_over(
            self.kill, "A write redirected before a probe notices the crash cannot be held.")

    def pause_and_stop(self, node: Node) -> None:
        url = f"http://127.0.0.1:{self.redirector.admin_port}/pause"
        self.run("curl", "-sSf", "-X", "POST", url)
        say(f"   $ sleep 1; kill -INT {node.process.pid}   # {node.name}, the active node")
        time.sleep(1)
        node.process.send_signal(signal.SIGINT)

    def kill(self, node: Node) -> None:
        say(f"   $ kill -9 {node.process.pid}   # {node.name}, the active node")
        self.cluster.kill(node)

    def fail_over(self, stop: Callable[[Node], None], failure_note: str) -> None:
        """Calls `stop` on the active node under load, reports the writes, and restarts the node."""
        self.cluster.wait_until_whole()
        old = self.cluster.wait_for_active()
        writes = []
        # A thread for each waiting client, so that a held write does not delay the next one.
        with concurrent.futures.ThreadPoolExecutor(100 * WRITES_PER_SECOND) as pool:

            def write_for_a_second():
                for _ in range(WRITES_PER_SECOND):
                    writes.append(pool.submit(self.write_once, len(writes)))
                    time.sleep(1 / WRITES_PER_SECOND)

            def elect() -> None:
                stop(old)
                stopped = time.monotonic()
                new = self.cluster.wait_for_active(other_than=old)
                say(f"   {new.name} is active {time.monotonic() - stopped:.1f} s later")

            write_for_a_second()
            election = pool.submit(elect)
            while not election.done():
                write_for_a_second()
            election.result()
            write_for_a_second()
        results = [write.result() for write in writes]
        failures = [failure for failure, _ in results if failure]
        say(f"   {len(results)} writes, {len(failures)} failed; "
            f"the slowest waited {max(seconds for _, seconds in results):.1f} s")
        if failures:
            say(f"   They got: {', '.join(sorted(set(failures)))}.")
            say(f"   {failure_note}")
        wait_until(f"{old.name} to exit", lambda: old.process.poll() is not None, 60)
        self.cluster.restart(old)
        say(f"   {old.name} is restarted and unsealed, a standby now")

    def write_once(self, number: int) -> tuple[str | None, float]:
        """Writes as a new client. Returns the failure, if any, and the duration in seconds."""
        began = time.monotonic()
        try:
            with Client(self.cluster, self.redirector.port) as client:
                status = client.call("PUT", f"secret/data/load-{number}", {"data": {}}).status
            failure = None if status == 200 else f"status {status}"
        except (OSError, http.client.HTTPException) as error:
            failure = type(error).__name__
        return failure, time.monotonic() - began

    def location(self) -> str | None:
        """The node that the redirector sends clients to now; None if it answers 503."""
        context = self.certificates.client_context()
        with Connection(self.redirector.port, tls=context) as connection:
            response = connection.request("GET", SECRET)
        if response.status == 503:
            return None
        if response.status != 307:
            raise RuntimeError(f"expected 307 or 503, got {response}")
        return response["Location"].removesuffix(SECRET)

    def run(self, *command: object, expect: str = ""):
        """Prints a command, runs it and prints its output, which must contain `expect`."""
        words = [str(word) for word in command]
        shown = shlex.join(words).replace(
            "'X-Vault-Token: $BAO_TOKEN'", '"X-Vault-Token: $BAO_TOKEN"')
        say(f"   $ {shown.replace(f'{REPOSITORY}/', '')}")
        words = [word.replace("$BAO_TOKEN", self.cluster.root_token) for word in words]
        if words[0] == "bao":
            words[0] = bao_binary()
        done = subprocess.run(
            words, env={**os.environ, **self.environment()}, stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=60)
        for line in done.stdout.strip().splitlines():
            say(f"     {shorten(line)}")
        if done.returncode or expect not in done.stdout:
            raise RuntimeError(f"{words[0]} exited {done.returncode}, or did not say {expect!r}")

    def environment(self) -> dict[str, str]:
        """The variables with which the bao CLI uses the redirector."""
        return {
            "BAO_ADDR": self.address,
            "BAO_CACERT": str(self.certificates.ca),
            "BAO_TOKEN": self.cluster.root_token,
        }

    def leave_running(self):
        processes = [self.redirector.pid, *(node.process.pid for node in self.cluster.nodes)]
        say("\nIt goes on running. To use it:")
        for name, value in self.environment().items():
            say(f"   export {name}={value}")
        say(f"   {bao_binary()} kv get -mount=secret demo-after")
        say("   curl -L --cacert $BAO_CACERT -H \"X-Vault-Token: $BAO_TOKEN\" "
            f"{self.address}{SECRET}")
        say(f"   tail -f {self.redirector.log}")
        say("To stop it:")
        say(f"   kill {' '.join(map(str, processes))}; sleep 2; rm -rf {self.scratch}")

    def clean_up(self):
        if self.redirector:
            self.redirector.kill()
        self.cluster.stop()
        shutil.rmtree(self.scratch)


def main() -> int:
    keep = "--keep" in sys.argv[1:]
    script.prepare()
    demo = Demo(pathlib.Path(tempfile.mkdtemp(prefix="vault-redirector-demo.")))
    told = False
    try:
        demo.tell()
        told = True
        if not keep:
            code = demo.redirector.stop()
            say(f"\n8. The redirector is stopped with SIGTERM: it exits {code}; "
                "everything is cleaned up")
            return code
        demo.leave_running()
        return 0
    except (RuntimeError, TimeoutError, AssertionError, OSError) as error:
        say(f"\nThe demo failed: {error}")
        return 1
    finally:
        if not (told and keep):
            demo.clean_up()


if __name__ == "__main__":
    sys.exit(main())

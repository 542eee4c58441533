"""Step-downs of a real Vault, and the writes that a Go client loses. `-rP` shows the figures."""

import contextlib
import os
import signal
import subprocess
import time

import pytest

from harness import handbook, real
from harness.consul import entry
from harness.http import Connection
from harness.openbao import Cluster
from harness.polling import wait_until
from harness.ports import Port
from harness.roundrobin import RoundRobin
from harness.status import status
from harness.writes import Writer

pytestmark = [pytest.mark.slow, pytest.mark.alone]

STEP_DOWNS = 8
WRITES_PER_SECOND = 25
# Requests wait in a node that steps down. The more there are, the later the last of them gets its
# response, and the likelier the node knows its successor by then.
OTHER_WRITES_PER_SECOND = 125
[STEP_DOWN] = handbook.blocks("operations", "Step down the active node")
# The value must be absolute, with a space in its host: a relative one might make another client
# write to the wrong path (untested). With this block, curl's snapshot and sys/metrics also fail at
# a Vault standby's own address. A second 307 can also come from another redirector.
[INVALID_LOCATION] = handbook.blocks("clients", "Make a second redirect fail", language="hcl")
HEALTH_CHECK = """\
  option httpchk GET /v1/sys/health
  http-check expect status 200
  default-server check check-ssl verify none inter 1s rise 1 fall 1
"""


@pytest.fixture
def agent(tmp_path):
    with real.ConsulAgent(tmp_path / "consul") as agent:
        yield agent


@pytest.fixture
def serve(tmp_path, certificates, agent):
    """Starts three nodes with default timing, which register in Consul."""
    [example] = handbook.blocks("prepare", "Add a registration block", language="hcl")
    example = example.replace("127.0.0.1:8500", agent.address).replace("TOKEN", agent.master)
    consul_storage, registration = example.split("\n\n")
    with Cluster(
        tmp_path, certificates, program=real.program("vault"), tuned=False,
        settings=f"disable_mlock = true\n{registration}"
    ) as cluster:

        def serve(storage, cluster_port=None):
            if storage == "Raft":
                cluster.serve()
                return cluster
            for node in cluster.nodes:
                node.use_storage(consul_storage)
                if cluster_port:
                    node.configure(f"https://127.0.0.1:{node.cluster_port}",
                                   f"https://127.0.0.1:{cluster_port}")
            cluster.start()
            cluster.initialize()
            for node in cluster.nodes:
                cluster.unseal(node, statuses=(200, 474) if cluster_port else (200, 429))
                cluster.wait_for_active()
            return cluster

        yield serve


@pytest.fixture
def start(redirector, certificates, agent):
    """Starts a redirector with the default hold."""

    def start(*arguments, consul=agent.address):
        if "--verify-target" in arguments:
            arguments += ("--vault-cacert", certificates.ca)
        if "--passthrough-listen" in arguments:
            arguments += ("--passthrough-proxy-protocol", "off")
        return redirector(
            consul, "-S", "--target", "service", "--bind", "127.0.0.1", "--admin", "127.0.0.1:0",
            "-c", certificates.chain, "-k", certificates.key, *arguments, holds=True,
            listeners=3 if "--passthrough-listen" in arguments else 2,
            environment={"CONSUL_HTTP_TOKEN": agent.master})

    return start


def wait_for_target(node, *runs):
    wait_until(f"all redirectors to follow {node.name}", lambda: all(
        status(run)["active_address"] == f"127.0.0.1:{node.port}" for run in runs), 120, 0.1)


def shell(cluster, command, port=8200):
    path = [handbook.REPOSITORY / "scripts/deploy/systemd", os.path.dirname(real.program("vault"))]
    return subprocess.run(
        ["bash", "-c", command], capture_output=True, text=True, env=os.environ | {
            "PATH": ":".join(map(str, [*path, os.environ["PATH"]])),
            "VAULT_ADDR": f"https://localhost:{port}", "VAULT_TOKEN": cluster.root_token,
            "VAULT_CACERT": str(cluster.certificates.ca)})


def pause_and_step_down(cluster, admin_ports):
    names = " ".join(f"127.0.0.1:{port}" for port in admin_ports)
    command = STEP_DOWN.replace("vault-nodes.example.com", names)
    return shell(cluster, command.replace(
        "https://vault-a.example.com:8200", cluster.wait_for_active().api))


def make_redirects_fail(cluster, standby):
    """Adds the manual's block to every node's listener, and waits until this standby uses it."""

    def location():
        with Connection(standby.port, tls=cluster.certificates.client_context()) as connection:
            return connection.request("GET", "/v1/cubbyhole/x")["Location"]

    for node in cluster.nodes:
        node.configure('listener "tcp" {\n', f'listener "tcp" {{\n{INVALID_LOCATION}')
        node.process.send_signal(signal.SIGHUP)
    wait_until("the new Location", lambda: f'"{location()}"' in INVALID_LOCATION)


def measure(cluster, runs, ports, step_down, is_busy):
    """Writes through all ports during the same step-downs. The sleeps only shape the load."""
    writers = {name: Writer(cluster, port, WRITES_PER_SECOND) for name, port in ports.items()}
    others = [Writer(cluster, runs[0].port, OTHER_WRITES_PER_SECOND)] if is_busy else []
    for _ in range(STEP_DOWNS):
        leader = cluster.wait_for_active()
        wait_for_target(leader, *runs)
        time.sleep(5)  # A node stays out of elections for 10 s after its step-down.
        with contextlib.ExitStack() as stack:
            for writer in [*others, *writers.values()]:
                stack.enter_context(writer.writing())
            time.sleep(2)
            step_down()
            cluster.wait_for_active(other_than=leader)
            time.sleep(3)
    counts = {name: writer.count() for name, writer in writers.items()}
    for name, count in counts.items():
        print(f"| {name} | {count.writes} | {count.lost} | {count.failed} |")
        assert count.failed < count.writes / 2, "too few writes have succeeded to tell"
    return counts


@pytest.mark.parametrize(
    ("storage", "load"), [("Consul", "quiet"), ("Consul", "busy"), ("Raft", "busy")])
def test_the_passthrough_port_loses_no_write(serve, start, tmp_path, storage, load):
    cluster = serve(storage)
    plain = start()
    probing = start("--verify-target", "--passthrough-listen", "127.0.0.1:0")
    with RoundRobin(
        tmp_path, [node.port for node in cluster.nodes], settings=HEALTH_CHECK
    ) as haproxy:
        counts = measure(cluster, [plain, probing], {
            "Redirect, without probes": plain.port, "Redirect, with probes": probing.port,
            "Passthrough": probing.passthrough_port, "HAProxy in TCP mode": haproxy.port,
        }, cluster.step_down, is_busy=load == "busy")
    assert counts["Passthrough"].lost == 0


def test_no_write_is_lost_after_a_pause(serve, start):
    cluster = serve("Consul")
    plain = start()
    probing = start("--verify-target")

    def step_down():
        done = pause_and_step_down(cluster, [plain.admin_port, probing.admin_port])
        assert done.returncode == 0, done
        assert done.stdout.count(": paused\n") == 2

    counts = measure(cluster, [plain, probing], {
        "Redirect after a pause, without probes": plain.port,
        "Redirect after a pause, with probes": probing.port,
    }, step_down, is_busy=True)
    assert [count.lost for count in counts.values()] == [0, 0]


def test_the_command_does_not_step_down_after_a_failed_pause(serve, start):
    cluster = serve("Consul")
    leader = cluster.wait_for_active()
    run = start("--verify-target")
    wait_for_target(leader, run)
    with contextlib.closing(Port()) as closed:
        done = pause_and_step_down(cluster, [run.admin_port, closed.number])
    assert done.returncode == 1
    assert f"{run.admin_port}: paused" in done.stdout and f"{closed.number}: failed" in done.stdout
    assert "Stepped down" not in done.stdout
    assert cluster.active() is leader


def test_without_probes_and_forwarding_a_stale_target_loses_every_write(serve, start, consul):
    with contextlib.closing(Port()) as closed:
        cluster = serve("Consul", cluster_port=closed.number)
        leader, standby, _ = cluster.nodes
        wait_until("the standby to report 474", lambda: cluster.health(standby) == 474)
        consul.set([
            entry("a", port=leader.port, tags=("standby",)), entry("b", port=standby.port)])
        plain = start(
            "--target", "ip", "--passthrough-listen", "127.0.0.1:0", consul=consul.address)
        probing = start("--target", "ip", "--verify-target", consul=consul.address)
        wait_for_target(standby, plain)
        wait_for_target(leader, probing)
        wait_until("the standby's state", lambda: "standby-without-active" in [
            node["state"] for node in status(probing)["nodes"]])

        def vault(words, port):
            done = shell(cluster, f"vault {words}", port)
            return done.returncode, (done.stdout + done.stderr).split()[0]

        def stored():
            return cluster.call(leader, "GET", "cubbyhole/x").body.get("data")

        assert vault("write cubbyhole/x a=kept", probing.port) == (0, "Success!")
        assert vault("write cubbyhole/x a=lost", plain.port) == (0, "Success!")
        assert vault("delete cubbyhole/x", plain.port) == (0, "Success!")
        assert vault(f"token revoke {cluster.root_token}", plain.port) == (0, "Success!")
        assert "No value found" in shell(cluster, "vault read cubbyhole/x", plain.port).stderr
        assert stored() == {"a": "kept"}
        assert vault("write cubbyhole/x a=relayed", plain.passthrough_port) == (0, "Success!")
        assert stored() == {"a": "relayed"}

        make_redirects_fail(cluster, standby)
        for words, port in [
            ("write cubbyhole/x a=lost", plain.port), ("delete cubbyhole/x", plain.port),
            (f"token revoke {cluster.root_token}", plain.port), ("read cubbyhole/x", plain.port),
            ("write cubbyhole/x a=lost", plain.passthrough_port),
        ]:
            done = shell(cluster, f"vault {words}", port)
            assert done.returncode == 2 and "this node is not active" in done.stderr, done
        assert stored() == {"a": "relayed"}
        assert vault("write cubbyhole/x a=probed", probing.port) == (0, "Success!")
        assert stored() == {"a": "probed"}

        # With Consul storage, such a standby can still take over.
        cluster.step_down()
        cluster.wait_for_active(other_than=leader)

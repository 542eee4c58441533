"""The job in scripts/deploy/nomad on a real Nomad, run with the commands of docs/fleet.md.

Three replicas stand behind HAProxy, before a real cluster. Neither HAProxy nor the clients retry.
"""

import contextlib
import csv
import functools
import http.client
import pathlib
import shutil
import ssl
import subprocess
import tempfile
import threading

import pytest

from harness import handbook
from harness.background import repeating
from harness.certs import REPOSITORY, Certificates
from harness.http import Connection, ProtocolError
from harness.network import private_network
from harness.nomad import Nomad
from harness.openbao import Cluster
from harness.polling import wait_until

HOSTS = {"host1": "192.0.2.1", "host2": "192.0.2.2", "host3": "192.0.2.3"}
JOB = "scripts/deploy/nomad/vault-redirector.nomad.hcl"
PATH = "/v1/sys/health"

# Like an ELB, it knows only the hosts and learns of a drain from its health checks.
BALANCER = """\
global
  nbthread 1
  maxconn 200

defaults
  timeout connect 60s
  timeout client 350s
  timeout server 350s
  timeout check 10s

listen stats
  mode http
  bind 127.0.0.1:8404
  stats uri /stats

listen vault
  mode tcp
  bind 127.0.0.1:443
  balance roundrobin
  retries 0
  option httpchk GET /vault-redirector-health
  http-check expect status 200
  default-server check port 8081 inter 500ms fall 2 rise 2
""" + "".join(f"  server {name} {address}:8080\n" for name, address in HOSTS.items())

pytestmark = pytest.mark.slow


def healthy_targets() -> set[str]:
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", 8404, 60)) as connection:
        connection.request("GET", "/stats;csv")
        table = connection.getresponse().read().decode()
    return {row["svname"] for row in csv.DictReader(table.splitlines())
            if row["status"] == "UP" and row["check_status"].endswith("L7OK")}


def wait_for_all_targets():
    wait_until("three healthy targets", lambda: healthy_targets() == set(HOSTS), 120, 0.2)


def replicas(nomad: Nomad) -> dict[str, dict]:
    """The running allocations, by host."""
    return {each["NodeName"]: each for each in nomad.get("job/vault-redirector/allocations")
            if each["ClientStatus"] == "running"}


def restarts(nomad: Nomad, host: str) -> int:
    """Of the host's replica; -1 while that does not run."""
    task = replicas(nomad).get(host, {}).get("TaskStates", {}).get("redirector", {})
    return task["Restarts"] if task.get("State") == "running" else -1


def location(host: str, certificates: Certificates) -> str | None:
    """Where the host's replica redirects to; None if it does not."""
    with contextlib.suppress(OSError), Connection(
        8080, HOSTS[host], tls=certificates.client_context()
    ) as connection:
        response = connection.request("GET", PATH)
        return response["Location"] if response.status == 307 else None
    return None


def leaf(certificates: Certificates) -> bytes:
    first, end, _ = certificates.chain.read_text().partition(ssl.PEM_FOOTER)
    return ssl.PEM_cert_to_DER_cert(first + end)


class BalancerClients:
    """Clients of the balancer: half keep their connections alive, half connect for each request."""

    def __init__(self, certificates: Certificates, cluster: Cluster):
        self.locations: list[str] = []
        self.leaves: list[bytes] = []
        self.failures: list[str] = []
        self._context = certificates.client_context()
        self._valid = {node.api + PATH for node in cluster.nodes}
        self._stop = threading.Event()

    @contextlib.contextmanager
    def running(self):
        visits = [functools.partial(self._visit, keep_alive) for keep_alive in (True, False) * 2]
        with repeating(*visits, pause=0.02):
            try:
                self.wait_for_more()
                yield self
                self.wait_for_more()
            finally:
                self._stop.set()

    def wait_for_more(self):
        enough = len(self.locations) + 100
        wait_until("100 more redirects", lambda: len(self.locations) >= enough)

    def _visit(self, keep_alive: bool):
        try:
            with Connection(443, tls=self._context) as connection:
                self.leaves.append(connection.socket.getpeercert(binary_form=True))
                while self._request(connection) and keep_alive and not self._stop.wait(0.02):
                    pass
        except (OSError, ProtocolError) as error:
            self.failures.append(repr(error))

    def _request(self, connection: Connection) -> bool:
        """Returns whether the connection stays open."""
        response = connection.request("GET", PATH)
        if response.status == 307 and response["Location"] in self._valid:
            self.locations.append(response["Location"])
        else:
            self.failures.append(repr(response))
        return not ("Connection" in response and response["Connection"] == "close")


@pytest.fixture(scope="module")
def network():
    with private_network(**{name: [f"{address}/32"] for name, address in HOSTS.items()}):
        yield


@pytest.fixture(scope="module")
def cluster(network, tmp_path_factory, certificates):
    with Cluster(tmp_path_factory.mktemp("openbao"), certificates) as cluster:
        cluster.serve()
        yield cluster


@pytest.fixture(scope="module")
def scratch(binary, certificates):
    """The operator's directory. Unlike pytest's own, the job's user can enter it."""
    with tempfile.TemporaryDirectory() as name:
        directory = pathlib.Path(name)
        directory.chmod(0o755)
        (directory / "scripts").symlink_to(REPOSITORY / "scripts")
        for file in (certificates.ca, certificates.chain, certificates.key):
            shutil.copy(file, directory)
        (directory / "bin").mkdir()
        (directory / "bin/vault-redirector").symlink_to(binary)
        for version in ("old", "new"):
            shutil.copyfile(binary, directory / version).chmod(0o755)
        yield directory


@pytest.fixture(scope="module")
def nomad(cluster, scratch):
    """A Nomad that runs the job, whose replicas are all in service at the balancer."""
    (settings,) = handbook.blocks("fleet", "Nomad", "hcl")
    grant_access, run_job = handbook.blocks("fleet", "Nomad")
    standby = next(node for node in cluster.nodes if node is not cluster.active())
    (scratch / "haproxy.cfg").write_text(BALANCER)
    with contextlib.ExitStack() as stack:
        balancer = subprocess.Popen(["haproxy", "-db", "-f", scratch / "haproxy.cfg"])
        stack.callback(stack.enter_context(balancer).kill)
        nomad = stack.enter_context(Nomad(scratch, list(HOSTS), settings))
        for host in HOSTS:
            nomad.shell(grant_access.replace("DATA_DIR", f"{host}/data"))
        # The delays are shorter than the defaults, as this balancer is faster than an NLB.
        nomad.environment |= {
            "NOMAD_VAR_vault_seed": standby.api, "NOMAD_VAR_binary": str(scratch / "old"),
            "NOMAD_VAR_drain_delay": "5", "NOMAD_VAR_min_healthy_time": "2s"}
        with pytest.raises(subprocess.CalledProcessError):
            nomad.shell(run_job)
        assert nomad.get("jobs") == [], "the job ran without a cluster_id"
        health = cluster.call(cluster.wait_for_active(), "GET", "sys/health")
        nomad.environment["NOMAD_VAR_cluster_id"] = health.body["cluster_id"]
        nomad.shell(f"nomad job run {JOB}")
        wait_for_all_targets()
        yield nomad


@pytest.fixture
def load(nomad, cluster, certificates):
    wait_for_all_targets()
    return BalancerClients(certificates, cluster)


@contextlib.contextmanager
def every_replica_is_replaced(nomad: Nomad):
    before = {each["ID"] for each in replicas(nomad).values()}
    yield
    wait_for_all_targets()
    after = replicas(nomad)
    assert set(after) == set(HOSTS)
    assert not before & {each["ID"] for each in after.values()}
    for allocation in before:
        events = nomad.get(f"allocation/{allocation}")["TaskStates"]["redirector"]["Events"]
        last = [event for event in events if event["Type"] == "Terminated"][-1]
        assert (last["ExitCode"], last["Signal"]) == (0, 0), last["DisplayMessage"]


def test_replicas_are_registered_and_pass_their_checks(nomad):
    for service, port in (("vault-redirector", 8080), ("vault-redirector-metrics", 9090)):
        found = {(each["Address"], each["Port"]) for each in nomad.get(f"service/{service}")}
        assert found == {(address, port) for address in HOSTS.values()}
    for replica in replicas(nomad).values():
        checks = nomad.get(f"client/allocation/{replica['ID']}/checks").values()
        assert {(check["Check"], check["Status"]) for check in checks} == {
            ("ready", "success"), ("live", "success")}


def test_other_users_cannot_reach_a_tasks_secrets(nomad, scratch):
    secrets = scratch / f"host2/data/alloc/{replicas(nomad)['host2']['ID']}/redirector/secrets"

    def reaches(user):
        return subprocess.run(
            ["test", "-d", secrets], user=user, group=user, extra_groups=[], check=False
        ).returncode == 0

    assert reaches(65534) and not reaches(4242)


def test_a_replica_restarts_after_an_upgrade_of_nomad(nomad, cluster, certificates):
    # HashiCorp's package gives the directory to its user and group, nomad.
    nomad.shell("chown 4243:4243 host3/data")
    before = restarts(nomad, "host3")
    nomad.shell(f"nomad alloc restart {replicas(nomad)['host3']['ID']}")
    wait_until("a new process", lambda: restarts(nomad, "host3") > before, 120, 0.2)
    redirect = wait_until("its first redirect", lambda: location("host3", certificates))
    assert redirect == cluster.wait_for_active().api + PATH


def rotation(live: int, number: int) -> str:
    (block,) = handbook.blocks("fleet", "Rotate the certificate")
    return block.replace("live=1 next=2", f"live={live} next={number}")


def assert_refused(nomad: Nomad, block: str):
    def state():
        return nomad.get("var/nomad/jobs/vault-redirector"), nomad.get("job/vault-redirector")

    before = state()
    with pytest.raises(subprocess.CalledProcessError):
        nomad.shell(block)
    assert state() == before


@pytest.mark.parametrize("fault", ["a lone leaf", "a wrong key"])
def test_rotation_refuses_a_bad_pair(nomad, scratch, certificates, tmp_path, fault):
    shutil.copy(certificates.chain, scratch)
    shutil.copy(certificates.key, scratch)
    if fault == "a lone leaf":
        (scratch / "chain.pem").write_text(ssl.DER_cert_to_PEM_cert(leaf(certificates)))
    else:
        shutil.copy(Certificates.make(tmp_path).key, scratch)
    assert_refused(nomad, rotation(1, 9))


def test_rolling_update_fails_no_request(nomad, load, scratch):
    nomad.environment["NOMAD_VAR_binary"] = str(scratch / "new")
    with load.running(), every_replica_is_replaced(nomad):
        nomad.shell(f"nomad job run {JOB}")
    assert load.failures == []


def test_certificate_rotation_fails_no_request(nomad, load, scratch, certificates, tmp_path):
    shutil.copytree(certificates.directory, tmp_path, dirs_exist_ok=True)
    (tmp_path / "chain.pem").unlink()
    renewed = Certificates.make(tmp_path)
    assert leaf(renewed) != leaf(certificates)
    for file in (renewed.chain, renewed.key):
        shutil.copy(file, scratch)

    with load.running(), every_replica_is_replaced(nomad):
        nomad.shell(rotation(1, 2))
    assert load.failures == []
    assert load.leaves[0] == leaf(certificates)
    for address in HOSTS.values():
        with Connection(8080, address, tls=certificates.client_context()) as connection:
            assert connection.socket.getpeercert(binary_form=True) == leaf(renewed)

    # Typed again with another good pair, the block would replace the live pair without a rollout.
    for file in (certificates.chain, certificates.key):
        shutil.copy(file, scratch)
    assert_refused(nomad, rotation(1, 2))


def test_step_down_fails_no_request(load, cluster):
    first = cluster.wait_for_active()
    with load.running():
        expected = {cluster.replace_active().api + PATH}
        wait_until("every replica to follow", lambda: set(load.locations[-100:]) == expected)
    assert load.failures == []
    assert load.locations[0] == first.api + PATH


def test_killed_replica_is_replaced(nomad, load, cluster, certificates):
    before = restarts(nomad, "host2")
    with load.running():
        nomad.shell(f"nomad alloc signal -s SIGKILL {replicas(nomad)['host2']['ID']}")
        wait_until("a new process", lambda: restarts(nomad, "host2") > before, 120, 0.2)
        redirect = wait_until("its first redirect", lambda: location("host2", certificates))
        assert redirect == cluster.wait_for_active().api + PATH
        wait_for_all_targets()
        # Connections to the killed process fail until the balancer notices. No later one may.
        load.wait_for_more()
        load.failures.clear()
    assert load.failures == []

"""The manual's commands save and restore a snapshot, and never keep a broken one."""

import stat
import subprocess

import pytest

from harness import handbook, openbao, real
from harness.examples import Examples
from harness.polling import wait_until

pytestmark = pytest.mark.vault

SEAL = """
seal "transit" {{
  address         = "{address}"
  token           = "{token}"
  tls_ca_cert     = "{ca}"
  mount_path      = "transit"
  key_name        = "unseal"
  disable_renewal = "true"
}}
"""


class Site:
    """A cluster with one secret, and the manual's blocks."""

    def __init__(self, cli, cluster, directory):
        self._cli, self._cluster = cli, cluster
        self._examples = Examples(cluster, directory)
        self._directory = directory
        self._active = cluster.wait_for_active()
        self.ports = {"the active node": self._active.port}
        self.snapshot = directory / "raft.snap"
        wait_until("the mount", lambda: self._call("POST", "sys/mounts/kv", {"type": "kv"}) == {})
        self.write("saved")

    def _call(self, method, path, body=None):
        """The response's body; None after a failure."""
        answer = self._cluster.call(self._active, method, path, body)
        return answer.body if answer and answer.status in (200, 204) else None

    def write(self, value):
        assert self._call("POST", "kv/secret", {"value": value}) == {}

    def read(self):
        body = self._call("GET", "kv/secret")
        return body and body["data"]["value"]

    def run(self, step, at="the client port", suffix=""):
        """The exit code of the block `save` or `restore`, with `suffix` after VAULT_ADDR."""
        save, restore = handbook.blocks("clients", "Snapshots")
        block = {"save": save, "restore": restore}[step]
        block = block.replace("vault operator", f"{self._cli} operator")
        code, output = self._examples.shell(
            f"VAULT_ADDR=$VAULT_ADDR{suffix}\n{block}", self.ports[at], self._directory)
        print(output)
        return code

    def assert_restores(self, **address):
        self.write("later")
        assert self.run("restore", **address) == 0
        wait_until("the saved value", lambda: self.read() == "saved")


@pytest.fixture(params=["vault", "bao"])
def cli(request):
    return request.param


def cluster_of(cli, directory, certificates, size, settings=""):
    program = None
    if cli == "vault":
        program = real.program("vault")
        settings += "disable_mlock = true\n"
    return openbao.Cluster(directory, certificates, size, program, settings)


@pytest.fixture
def keys(certificates, tmp_path):
    """The cluster that has the key of the transit seal."""
    with openbao.Cluster(tmp_path / "keys", certificates, size=1) as keys:
        node = keys.serve()
        keys.call(node, "POST", "sys/mounts/transit", {"type": "transit"})
        keys.call(node, "POST", "transit/keys/unseal", {})
        yield keys


def move_transit(keys, source, destination):
    (node,) = keys.nodes
    keys.call(node, "POST", "sys/remount", {"from": source, "to": destination})
    wait_until("the key to move", lambda: keys.call(
        node, "GET", f"{destination}/keys/unseal").status == 200)


@pytest.fixture
def site(cli, keys, redirector, certificates, tmp_path):
    """One node with a transit seal, behind a redirector."""
    seal = SEAL.format(address=keys.nodes[0].api, token=keys.root_token, ca=certificates.ca)
    with cluster_of(cli, tmp_path / "nodes", certificates, size=1, settings=seal) as cluster:
        cluster.start()
        shares = {"recovery_shares": 1, "recovery_threshold": 1}
        cluster.root_token = cluster.call(
            cluster.nodes[0], "PUT", "sys/init", shares).body["root_token"]
        site = Site(cli, cluster, tmp_path)
        run = redirector(
            "--bind", "127.0.0.1", "-c", certificates.chain, "-k", certificates.key,
            "--vault-addr", cluster.nodes[0].api, "--vault-cacert", certificates.ca,
            "--passthrough-listen", "127.0.0.1:0", "--passthrough-proxy-protocol", "off",
            holds=True, listeners=2)
        site.ports["the client port"] = run.port
        site.ports["the passthrough port"] = run.passthrough_port
        yield site


def is_whole(snapshot):
    """By the changelog's check."""
    words = ["tar", "-tzf", snapshot, "SHA256SUMS.sealed"]
    return subprocess.run(words, capture_output=True, check=False).returncode == 0


def test_a_failing_seal_fails_the_save_and_spares_the_previous_snapshot(site, keys):
    assert site.run("save") == 0
    previous = site.snapshot.read_bytes()

    move_transit(keys, "transit", "elsewhere")
    assert site.run("save") != 0
    assert site.snapshot.read_bytes() == previous
    assert is_whole(site.snapshot) and not is_whole(site.snapshot.with_suffix(".snap.new"))

    move_transit(keys, "elsewhere", "transit")
    site.assert_restores()


def test_an_address_may_end_in_a_slash_and_the_snapshot_is_private(site):
    assert site.run("save", suffix="/") == 0
    assert stat.S_IMODE(site.snapshot.stat().st_mode) == 0o600
    site.assert_restores(suffix="/")

    site.snapshot.write_text("no snapshot")
    assert site.run("restore", suffix="/") != 0


@pytest.mark.parametrize("address", ["the passthrough port", "the active node"])
def test_the_commands_work_without_a_redirect(site, address):
    """There the node itself responds, and redirects `/` to its UI."""
    assert site.run("save", at=address) == 0
    assert is_whole(site.snapshot)
    site.assert_restores(at=address)


def test_a_restore_at_a_standby_fails_and_changes_nothing(cli, certificates, tmp_path):
    with cluster_of(cli, tmp_path / "nodes", certificates, size=2) as cluster:
        active = cluster.serve()
        (standby,) = [node for node in cluster.nodes if node is not active]
        site = Site(cli, cluster, tmp_path)
        site.ports["a standby"] = standby.port
        assert site.run("save", at="the active node") == 0
        site.write("later")

        assert site.run("restore", at="a standby") != 0
        assert site.read() == "later"
        assert cluster.health(standby) == 429


def test_bao_addr_does_not_divert_a_restore_to_a_standby(certificates, tmp_path):
    with cluster_of("bao", tmp_path / "nodes", certificates, size=2) as cluster:
        active = cluster.serve()
        (standby,) = [node for node in cluster.nodes if node is not active]
        site = Site("bao", cluster, tmp_path)
        address = {"at": "the active node", "suffix": f"; export BAO_ADDR={standby.api}"}
        assert site.run("save", **address) == 0
        site.assert_restores(**address)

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
    """One node with a transit seal, behind a redirector."""

    def __init__(self, cli, cluster, keys, port, directory):
        self._cli, self._cluster, self._keys, self._port = cli, cluster, keys, port
        self._examples = Examples(cluster, directory)
        self._directory = directory
        self.snapshot = directory / "raft.snap"

    def run(self, step, suffix=""):
        """The exit code of the block `save` or `restore`, with `suffix` after VAULT_ADDR."""
        save, restore = handbook.blocks("clients", "Snapshots")
        block = {"save": save, "restore": restore}[step]
        block = block.replace("vault operator", f"{self._cli} operator")
        code, output = self._examples.shell(
            f"VAULT_ADDR=$VAULT_ADDR{suffix}\n{block}", self._port, self._directory)
        print(output)
        return code

    def move_transit(self, source, destination):
        node = self._keys.nodes[0]
        self._keys.call(node, "POST", "sys/remount", {"from": source, "to": destination})
        wait_until("the key to move", lambda: self._keys.call(
            node, "GET", f"{destination}/keys/unseal").status == 200)

    def assert_restores(self, suffix=""):
        def is_restored():
            mounts = self._cluster.call(self._cluster.nodes[0], "GET", "sys/mounts")
            return mounts and mounts.status == 200 and "later/" not in mounts.body["data"]

        self._cluster.mount_kv("later")
        assert self.run("restore", suffix) == 0
        wait_until("the later mount to be gone", is_restored)


@pytest.fixture(params=["vault", "bao"])
def site(request, redirector, certificates, tmp_path):
    with openbao.Cluster(tmp_path / "keys", certificates, size=1) as keys:
        node = keys.serve()
        keys.call(node, "POST", "sys/mounts/transit", {"type": "transit"})
        keys.call(node, "POST", "transit/keys/unseal", {})
        settings = SEAL.format(address=node.api, token=keys.root_token, ca=certificates.ca)
        program = None
        if request.param == "vault":
            program = real.program("vault")
            settings += "disable_mlock = true\n"
        with openbao.Cluster(
            tmp_path / "nodes", certificates, size=1, program=program, settings=settings
        ) as cluster:
            cluster.start()
            shares = {"recovery_shares": 1, "recovery_threshold": 1}
            cluster.root_token = cluster.call(
                cluster.nodes[0], "PUT", "sys/init", shares).body["root_token"]
            run = redirector(
                "--bind", "127.0.0.1", "-c", certificates.chain, "-k", certificates.key,
                "--vault-addr", cluster.wait_for_active().api, "--vault-cacert", certificates.ca,
                holds=True)
            yield Site(request.param, cluster, keys, run.port, tmp_path)


def is_whole(snapshot):
    """By the changelog's check."""
    words = ["tar", "-tzf", snapshot, "SHA256SUMS.sealed"]
    return subprocess.run(words, capture_output=True, check=False).returncode == 0


def test_a_failing_seal_fails_the_save_and_spares_the_previous_snapshot(site):
    assert site.run("save") == 0
    previous = site.snapshot.read_bytes()

    site.move_transit("transit", "elsewhere")
    assert site.run("save") != 0
    assert site.snapshot.read_bytes() == previous
    assert is_whole(site.snapshot) and not is_whole(site.snapshot.with_suffix(".snap.new"))

    site.move_transit("elsewhere", "transit")
    site.assert_restores()


def test_an_address_may_end_in_a_slash_and_the_snapshot_is_private(site):
    assert site.run("save", "/") == 0
    assert stat.S_IMODE(site.snapshot.stat().st_mode) == 0o600
    site.assert_restores("/")

    site.snapshot.write_text("no snapshot")
    assert site.run("restore", "/") != 0

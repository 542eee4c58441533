"""`operator seal` through the passthrough port seals one node of a real cluster.

OpenBao reports itself sealed before it responds. If the relay cuts that response, the CLI retries,
and seals the successor too, which costs three nodes their quorum. Vault's health check blocks
during a seal, so its window is much shorter.
"""

import os
import subprocess

import pytest

from harness import openbao, real

SEALED = 503


@pytest.mark.vault
@pytest.mark.parametrize("name", ["vault", "bao"])
def test_a_seal_with_two_retries_seals_one_node(
    passthrough, stack, certificates, tmp_path, name
):
    program = real.program("vault") if name == "vault" else openbao.binary()
    settings = "disable_mlock = true" if name == "vault" else ""
    cluster = stack.enter_context(
        openbao.Cluster(tmp_path, certificates, program=program, settings=settings))
    active = cluster.serve()
    run = passthrough(
        "--vault-addr", ",".join(node.api for node in cluster.nodes),
        "--vault-cacert", certificates.ca, holds=True)
    run.wait_for_event("active_node_changed")
    environment = os.environ | {
        "VAULT_ADDR": f"https://127.0.0.1:{run.passthrough_port}",
        "VAULT_TOKEN": cluster.root_token, "VAULT_CACERT": str(certificates.ca),
        "VAULT_MAX_RETRIES": "2", "HOME": str(tmp_path)}

    seal = subprocess.run(
        [program, "operator", "seal"], env=environment, capture_output=True, text=True, timeout=120)

    sealed = [node.name for node in cluster.nodes if cluster.health(node) == SEALED]
    assert sealed == [active.name]
    assert seal.returncode == 0, seal.stderr
    cluster.wait_for_active(other_than=active)

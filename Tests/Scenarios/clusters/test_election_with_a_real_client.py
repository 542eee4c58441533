"""On each port, a write of the `bao` CLI waits out a real election, and needs no retry."""

import os
import subprocess

import pytest

from harness import openbao
from harness.log import event
from harness.polling import wait_until

pytestmark = [pytest.mark.slow, pytest.mark.ci]


@pytest.mark.parametrize("port", ["redirect", "passthrough"])
def test_a_write_succeeds_after_the_active_node_is_killed(
    redirector, cluster, certificates, tmp_path, port
):
    cluster.wait_until_whole()
    cluster.mount_kv(port)
    old = cluster.wait_for_active()
    run = redirector(
        "--bind", "127.0.0.1", "--passthrough-listen", "127.0.0.1:0", "--hold", "120",
        "--passthrough-proxy-protocol", "off",
        "-c", certificates.chain, "-k", certificates.key, "--vault-cacert", certificates.ca,
        *(f"--vault-addr={node.api}" for node in cluster.nodes), listeners=2)
    number = run.port if port == "redirect" else run.passthrough_port

    def write(value: str):
        done = subprocess.run(
            [openbao.binary(), "kv", "put", f"{port}/key", f"value={value}"],
            stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=180,
            env=os.environ | {
                "VAULT_ADDR": f"https://127.0.0.1:{number}", "VAULT_TOKEN": cluster.root_token,
                "VAULT_CACERT": str(certificates.ca), "VAULT_MAX_RETRIES": "0",
                "VAULT_CLIENT_TIMEOUT": "150", "HOME": str(tmp_path)})
        assert done.returncode == 0, done.stderr

    write("before")
    seen = len(run.lines)
    cluster.kill(old)
    run.wait_for_line(event("active_node_changed", "to=none"), after=seen)
    write("during")

    new = cluster.wait_for_active(other_than=old)
    read = wait_until("a response", lambda: cluster.call(new, "GET", f"{port}/data/key"))
    assert read.body["data"]["data"] == {"value": "during"}
    cluster.restart(old)

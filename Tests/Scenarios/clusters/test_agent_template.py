"""The packaged agent template writes a whole chain under a PKI of three tiers."""

import grp
import os
import pwd
import subprocess

import pytest

from harness import openbao, real
from harness.certs import REPOSITORY
from harness.polling import wait_until

pytestmark = pytest.mark.vault

TEMPLATE = REPOSITORY / "scripts/packaging/debian/agent-template.hcl"
AGENT = """
vault {{
  address = "{address}"
  ca_cert = "{ca}"
}}
auto_auth {{
  method "token_file" {{
    config = {{ token_file_path = "{token}" }}
  }}
}}
"""


def make_three_tiers(cluster, node):
    """Returns the root's certificate. The engine `pki` has the third tier."""
    def post(path, **body):
        response = cluster.call(node, "POST", path, body)
        assert response.status in (200, 204), (path, response)
        return response.body.get("data")

    for mount, hours in (("root", 9000), ("policy", 8000), ("pki", 7000)):
        post(f"sys/mounts/{mount}", type="pki", config={"max_lease_ttl": f"{hours}h"})
    root = post("root/root/generate/internal", common_name="Root", key_type="ec", ttl="9000h")
    for issuer, mount, hours in (("root", "policy", 8000), ("policy", "pki", 7000)):
        request = post(f"{mount}/intermediate/generate/internal", common_name=mount, key_type="ec")
        signed = post(f"{issuer}/root/sign-intermediate", csr=request["csr"], ttl=f"{hours}h")
        chain = "\n".join([signed["certificate"], *signed["ca_chain"]])
        post(f"{mount}/intermediate/set-signed", certificate=chain)
    post("pki/roles/vault-redirector", allow_any_name=True, key_type="ec")
    return root["certificate"]


@pytest.mark.parametrize("server", ["vault", "openbao"])
def test_a_client_that_trusts_only_the_root_connects(
    server, binary, serving, certificates, tmp_path
):
    program = real.program("vault") if server == "vault" else openbao.binary()
    settings = "disable_mlock = true" if server == "vault" else ""
    chain, key, root = (tmp_path / f"{name}.pem" for name in ("chain", "key", "root"))
    with openbao.Cluster(tmp_path, certificates, 1, program, settings) as cluster:
        node = cluster.serve()
        root.write_text(make_three_tiers(cluster, node))
        (tmp_path / "token").write_text(cluster.root_token)
        template = TEMPLATE.read_text().replace("/etc/vault-redirector", str(tmp_path))
        template = template.replace('"ssl-cert"', f'"{grp.getgrgid(os.getgid()).gr_name}"')
        template = template.replace('"root"', f'"{pwd.getpwuid(os.getuid()).pw_name}"')
        (tmp_path / "agent.hcl").write_text(
            AGENT.format(address=node.api, ca=certificates.ca, token=tmp_path / "token") + template)
        with subprocess.Popen(
                [program, "agent", "-config", tmp_path / "agent.hcl"],
                env={**os.environ, "HOME": str(tmp_path)}) as agent:
            try:
                wait_until("the files", lambda: key.exists() and chain.exists())
            finally:
                agent.kill()

    report = subprocess.check_output(
        [binary, "--check-config", "-S", "127.0.0.1:8500", "-c", chain, "-k", key], text=True)
    assert "warning" not in report
    run = serving("-c", chain, "-k", key, tls=False)
    subprocess.run(
        ["curl", "-sS", "--cacert", root, "--connect-to", f"::127.0.0.1:{run.port}",
         "https://vault.example.com/"], check=True)

"""Terraform's Vault provider logs in, and then gets a second redirect for a resource."""

import contextlib
import json

import pytest

from harness.consul import entry
from harness.examples import Examples
from harness.openbao import Cluster
from harness.ports import Port
from harness.roundrobin import RoundRobin

pytestmark = pytest.mark.clients

PROVIDER = """
terraform {
  required_providers {
    vault = { source = "registry.terraform.io/hashicorp/vault" }
  }
}
variable "value" {}
"""
# By type: its arguments, and its path in Vault.
RESOURCES = {
    "vault_kv_secret_v2": (
        'mount = "secret"\nname = "x"\ndata_json = jsonencode({ a = var.value })', "secret/data/x"),
    "vault_generic_secret": (
        'path = "plain/x"\ndata_json = jsonencode({ a = var.value })', "plain/x"),
    "vault_policy": (
        'name = "x"\npolicy = "path \\"${var.value}\\" { capabilities = [\\"read\\"] }"',
        "sys/policies/acl/x"),
}


@pytest.fixture
def plain_port():
    with contextlib.closing(Port()) as port:
        yield port.number


@pytest.fixture
def cluster(tmp_path, certificates, plain_port):
    """One node. It also listens without TLS, so that a proxy can redirect single requests."""
    listener = f"""
listener "tcp" {{
  address         = "127.0.0.1:{plain_port}"
  cluster_address = "127.0.0.1:0"
  tls_disable     = true
}}"""
    with Cluster(tmp_path, certificates, size=1, settings=listener) as cluster:
        node = cluster.serve()
        cluster.mount_kv()
        assert cluster.call(node, "POST", "sys/mounts/plain", {"type": "kv"}).status == 204
        yield cluster


@pytest.mark.parametrize("kind", RESOURCES)
def test_a_second_redirect_can_be_silent(tmp_path, cluster, plain_port, consul, redirector, kind):
    arguments, path = RESOURCES[kind]
    (tmp_path / "main.tf").write_text(f'{PROVIDER}resource "{kind}" "x" {{\n{arguments}\n}}\n')
    examples = Examples(cluster, tmp_path)
    run = redirector("--bind", "127.0.0.1", "--ip", consul.address)
    consul.wait_until_heard()
    reads, writes = "METH_GET", "!METH_GET"

    def tofu(words, value, redirected_twice=None):
        rule = "allow"
        if redirected_twice:
            rule = (f"redirect prefix http://127.0.0.1:{plain_port} code 307 "
                    f"if {{ path /v1/{path} }} {redirected_twice}")
        with RoundRobin(tmp_path, [plain_port], rule) as target:
            consul.set([entry("a", port=target.port)])
            consul.wait_until_heard()
            variables = f"VAULT_ADDR=http://localhost:{run.port} TF_VAR_value={value}"
            return examples.shell(f"{variables} tofu {words} -no-color", run.port, tmp_path)

    def apply(value, redirected_twice=None, option=""):
        code, output = tofu(f"apply -auto-approve {option}", value, redirected_twice)
        assert code == 0, output
        return output

    def stored():
        return str(cluster.call(cluster.nodes[0], "GET", path).body.get("data"))

    def is_in_state():
        return bool(json.loads((tmp_path / "terraform.tfstate").read_text())["resources"])

    assert tofu("init", "first")[0] == 0
    code, output = tofu("apply -auto-approve", "first", writes)
    if kind == "vault_policy":
        assert code == 0 and "1 added" in output
    else:
        assert code == 1 and "inconsistent result after apply" in output
    assert "first" not in stored()
    apply("first")

    assert "1 changed" in apply("second", writes)
    assert "first" in stored()
    assert ("No changes" in apply("second")) == (kind == "vault_kv_secret_v2")
    assert ("first" in stored()) == (kind == "vault_kv_secret_v2")

    assert is_in_state()
    code, output = tofu("apply -auto-approve -refresh-only", "second", reads)
    if kind == "vault_policy":
        assert code == 1 and "response is empty" in output and is_in_state()
    else:
        assert code == 0 and not is_in_state()
    apply("third")

    assert "1 destroyed" in apply("third", writes, "-destroy")
    assert "third" in stored() and not is_in_state()

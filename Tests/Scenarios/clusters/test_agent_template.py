"""The packaged agent templates write a whole chain, and renew it in time."""

import contextlib
import functools
import grp
import os
import pwd
import subprocess

import pytest

from harness import handbook, libraries, openbao, real
from harness.certs import REPOSITORY
from harness.polling import wait_until

TEMPLATES = REPOSITORY / "scripts/packaging/debian"
NAME = "vault.example.com"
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


def post(cluster, node, path, **body):
    response = cluster.call(node, "POST", path, body)
    assert response.status in (200, 204), (path, response)
    return response.body.get("data")


def mount_pki(call, mount, hours):
    call(f"sys/mounts/{mount}", type="pki", config={"max_lease_ttl": f"{hours}h"})


def add_intermediates(call, name):
    """A new middle CA, and a new issuing CA below it. Each becomes its engine's default."""
    for issuer, mount, hours in (("root", "policy", 8000), ("policy", "pki", 7000)):
        request = call(
            f"{mount}/intermediate/generate/internal", common_name=f"{name} {mount}", key_type="ec")
        signed = call(f"{issuer}/root/sign-intermediate", csr=request["csr"], ttl=f"{hours}h")
        chain = "\n".join([signed["certificate"], *signed["ca_chain"]])
        keys = call(f"{mount}/intermediate/set-signed", certificate=chain)["mapping"]
        (new,) = [issuer for issuer, key in keys.items() if key == request["key_id"]]
        call(f"{mount}/config/issuers", default=new)


def make_three_tiers(call):
    """Returns the root's certificate. The engine `pki` has the third tier."""
    for mount, hours in (("root", 9000), ("policy", 8000), ("pki", 7000)):
        mount_pki(call, mount, hours)
    root = call("root/root/generate/internal", common_name="Root", key_type="ec", ttl="9000h")
    add_intermediates(call, "first")
    call("pki/roles/vault-redirector", allow_any_name=True, key_type="ec")
    return root["certificate"]


@contextlib.contextmanager
def running_agent(program, cluster, node, certificates, directory):
    """With the template, which writes to `directory`."""
    policy = 'path "pki/issue/vault-redirector" { capabilities = ["update"] }'
    post(cluster, node, "sys/policies/acl/agent", policy=policy)
    created = cluster.call(node, "POST", "auth/token/create", {"policies": ["agent"]})
    (directory / "token").write_text(created.body["auth"]["client_token"])
    name = "agent-template-openbao.hcl" if program == openbao.binary() else "agent-template.hcl"
    template = (TEMPLATES / name).read_text().replace("/etc/vault-redirector", str(directory))
    template = template.replace('"ssl-cert"', f'"{grp.getgrgid(os.getgid()).gr_name}"')
    template = template.replace('"root"', f'"{pwd.getpwuid(os.getuid()).pw_name}"')
    (directory / "agent.hcl").write_text(
        AGENT.format(address=node.api, ca=certificates.ca, token=directory / "token") + template)
    with subprocess.Popen(
            [program, "agent", "-config", directory / "agent.hcl"],
            env={**os.environ, "HOME": str(directory)}) as agent:
        try:
            yield
        finally:
            agent.kill()


def assert_no_warning(binary, chain, key):
    report = subprocess.check_output(
        [binary, "--check-config", "-S", "127.0.0.1:8500", "-c", chain, "-k", key], text=True)
    assert "warning" not in report


@pytest.mark.vault
@pytest.mark.parametrize("server", ["vault", "openbao"])
def test_a_client_that_trusts_only_the_root_connects(
    server, binary, serving, certificates, tmp_path
):
    program = real.program("vault") if server == "vault" else openbao.binary()
    settings = "disable_mlock = true" if server == "vault" else ""
    chain, key, root = (tmp_path / f"{name}.pem" for name in ("chain", "key", "root"))
    with openbao.Cluster(tmp_path, certificates, 1, program, settings) as cluster:
        node = cluster.serve()
        call = functools.partial(post, cluster, node)
        root.write_text(make_three_tiers(call))

        def render():
            chain.unlink(missing_ok=True)
            with running_agent(program, cluster, node, certificates, tmp_path):
                wait_until(
                    "the files", lambda: key.exists() and chain.exists() and chain.read_text())
            return chain.read_text()

        first = render()
        add_intermediates(call, "second")
        assert render() == first, "a restarted agent keeps its leaf, and that leaf's chain"

    assert_no_warning(binary, chain, key)
    libraries.connect_with_curl(serving("-c", chain, "-k", key, tls=False).port, root, NAME)


@pytest.mark.vault
@pytest.mark.parametrize("server", ["vault", "openbao"])
def test_the_agent_issues_once_the_ec_parameters_are_removed(server, certificates, tmp_path):
    _, command = handbook.commands("certificates", "Renew automatically")
    assert all(command in each.read_text() for each in TEMPLATES.glob("agent-template*.hcl"))
    chain, key = tmp_path / "chain.pem", tmp_path / "key.pem"
    subprocess.run(["openssl", "ecparam", "-genkey", "-name", "P-256", "-out", key], check=True)
    key.chmod(0o640)
    assert "EC PARAMETERS" in key.read_text()

    subprocess.run(command.replace("/etc/vault-redirector", str(tmp_path)), shell=True, check=True)
    assert key.read_text().startswith("-----BEGIN EC PRIVATE KEY-----")
    assert key.stat().st_mode & 0o777 == 0o640

    program = real.program("vault") if server == "vault" else openbao.binary()
    settings = "disable_mlock = true" if server == "vault" else ""
    with openbao.Cluster(tmp_path, certificates, 1, program, settings) as cluster:
        node = cluster.serve()
        make_three_tiers(functools.partial(post, cluster, node))
        with running_agent(program, cluster, node, certificates, tmp_path):
            wait_until("a certificate", lambda: chain.exists() and "CERTIFICATE" in key.read_text())


@pytest.fixture
def real_vault(certificates, tmp_path):
    """Yields a function that posts to a Vault with the engine `pki`, and one that runs an agent."""
    program = real.program("vault")
    with openbao.Cluster(tmp_path, certificates, 1, program, "disable_mlock = true") as cluster:
        node = cluster.serve()
        call = functools.partial(post, cluster, node)
        mount_pki(call, "pki", 9000)
        call("pki/roles/vault-redirector", allow_any_name=True, key_type="ec")
        yield call, lambda: running_agent(program, cluster, node, certificates, tmp_path)


@pytest.mark.vault
def test_vault_s_agent_renews_before_the_first_expiry_warning(real_vault, tmp_path):
    call, agent = real_vault
    call("pki/root/generate/internal", common_name="Root", key_type="ec", ttl="9000h",
         not_before_duration="1000h")
    # 65 % of its lifetime has passed, and the first warning is at 67 %.
    call("pki/roles/aged", allow_any_name=True, key_type="ec", not_before_duration="650h")
    aged = call("pki/issue/aged", common_name="vault.example.com", ttl="350h")
    key = tmp_path / "key.pem"
    key.write_text(f"{aged['certificate']}\n{aged['issuing_ca']}\n{aged['private_key']}\n")
    with agent():
        wait_until("a new key", lambda: aged["private_key"] not in key.read_text())


@pytest.fixture(params=["Root", "New root"])
def rotated(request, real_vault, binary, serving, tmp_path):
    """The port that serves the agent's chain after a root rotation, and both roots' files."""
    new_name = request.param
    call, agent = real_vault
    root = {"key_type": "ec", "ttl": "9000h"}
    old = call("pki/root/generate/internal", common_name="Root", **root)
    new = call("pki/root/rotate/internal", common_name=new_name, **root)
    request = call("pki/intermediate/cross-sign", common_name=new_name, key_ref=new["key_id"])
    cross = call(f"pki/issuer/{old['issuer_id']}/sign-intermediate", csr=request["csr"],
                 common_name=new_name, ttl="8000h")
    call("pki/intermediate/set-signed", certificate=cross["certificate"])
    call("pki/root/replace", default=new["issuer_id"])
    chain, key = tmp_path / "chain.pem", tmp_path / "key.pem"
    with agent():
        wait_until("the files", lambda: key.exists() and chain.exists())
    assert chain.read_text().count("BEGIN CERTIFICATE") == 4

    assert_no_warning(binary, chain, key)
    roots = tmp_path / "old-root.pem", tmp_path / "new-root.pem"
    for file, issued in zip(roots, (old, new), strict=True):
        file.write_text(issued["certificate"])
    return serving("-c", chain, "-k", key, tls=False).port, roots


@pytest.mark.vault
def test_clients_with_either_root_connect_after_a_root_rotation(rotated):
    port, roots = rotated
    for root in roots:
        libraries.connect_with_curl(port, root, NAME)
        libraries.connect_with_gnutls(port, root, NAME)


@pytest.mark.clients
def test_java_with_either_root_connects_after_a_root_rotation(rotated, tmp_path):
    port, roots = rotated
    connect_with_java = libraries.compile_java(tmp_path)
    for root in roots:
        connect_with_java(port, root)

"""The usual mistakes of a first setup are reported with their cause and remedy."""

import http.server
import os
import pathlib
import shutil
import subprocess
import tempfile
import threading

import pytest

from harness import rights



def output(binary, *words, env=None, **options) -> str:
    return subprocess.run(
        [binary, "--bind", "127.0.0.1", *words], env=env or {}, stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT, text=True, timeout=60, check=False, **options).stdout


@rights.SWITCH_USER.mark
@rights.CHOWN.mark
def test_an_unreadable_key_names_the_command_that_fixes_it(binary, certificates):
    with tempfile.TemporaryDirectory(dir="/tmp") as name:
        os.chmod(name, 0o755)
        program = shutil.copy(binary, name)
        os.chmod(program, 0o755)
        chain = shutil.copy(certificates.chain, name)
        os.chmod(chain, 0o644)
        key = pathlib.Path(name, "private/Vault's key.pem")
        key.parent.mkdir(0o700)
        shutil.copy(certificates.key, key)
        key.chmod(0o600)

        def check() -> str:
            return output(
                program, "--check-config", "-S", "-c", chain, "-k", key, "127.0.0.1:1",
                user=rights.NOBODY, group=rights.NOBODY, extra_groups=[])

        text = check()
        assert "mode 700" in text and "`install -g" in text, text
        key.parent.chmod(0o755)
        text = check()
        assert "owner root" in text and "mode 600" in text, text
        subprocess.run(["sh", "-c", text.split("`")[1]], check=True)
        assert "configuration is valid" in check()


@pytest.mark.parametrize(("body", "is_vault"), [
    (b'{"errors":["permission denied"]}', True), (b"Permission denied", False)])
def test_vault_in_consuls_place(binary, body, is_vault):
    class Denying(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            self.send_response(403)
            self.send_header("Cache-Control", "no-store")
            self.end_headers()
            self.wfile.write(body)

    with http.server.HTTPServer(("127.0.0.1", 0), Denying) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        text = output(binary, "--diagnose", f"127.0.0.1:{server.server_port}")
        server.shutdown()
    assert ("--vault-seed" in text) == is_vault, text
    assert ("CONSUL_HTTP_TOKEN" in text) != is_vault, text


@pytest.mark.parametrize("command", ["--diagnose", "--print-target"])
def test_a_balancer_as_api_addr_names_the_issuer_once(binary, fake_node, command):
    nodes = [fake_node(status, tls=False, cluster_id="ours") for status in (429, 429)]
    balancer = fake_node(tls=False, pool=[fake_node(tls=False, cluster_id="ours"), *nodes])
    for node in balancer.pool:
        node.leader = balancer.origin
    text = output(binary, command, "--vault-seed", nodes[0].origin)
    assert text.count("OIDC issuer") == 1, text


def test_a_plain_seed_behind_tls_names_the_flags(binary, certificates, fake_node):
    node = fake_node(tls=False)
    node.leader = node.origin
    text = output(
        binary, "--diagnose", "-c", certificates.chain, "-k", certificates.key,
        "--vault-seed", node.origin)
    assert "--allow-downgrade" in text and "api_addr" not in text, text


@pytest.mark.parametrize("is_seed", [True, False])
def test_a_leader_outside_allow_target(binary, fake_node, is_seed):
    seed = fake_node(tls=False)
    seed.leader = (seed if is_seed else fake_node(tls=False)).origin
    text = output(binary, "--diagnose", "--vault-seed", seed.origin, "--allow-target", "other")
    assert "to --allow-target" in text and "Vault runs" not in text, text


@pytest.mark.parametrize("unit", [{}, {"INVOCATION_ID": "1"}])
def test_a_seed_beside_the_units_consul_address(binary, unit):
    variables = {"VAULT_REDIRECTOR_VAULT_SEED": "https://127.0.0.1:1", **unit}
    text = output(binary, "--check-config", "127.0.0.1:1", env=variables)
    assert "CONSUL_HOST_PORT" in text and ("OPTIONS=" in text) == bool(unit), text


@pytest.mark.parametrize(("address", "expected"), [
    ("unix:/absent", "unix:///"), ("unix:absent", "unix:///"), ("unix:8500", "is valid")])
def test_a_unix_socket_without_its_slashes(binary, address, expected):
    assert expected in output(binary, "--check-config", address)

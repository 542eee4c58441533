"""The passthrough port's usage errors and warnings, --check-config and --diagnose."""

import json
import subprocess

import pytest

from harness.authority import Authority
from harness.http import Connection

LISTEN = ("--passthrough-listen", "127.0.0.1:0")


@pytest.fixture
def command(binary):
    def start(*words):
        return subprocess.run(
            [binary, "--bind", "127.0.0.1", *map(str, words)], stdin=subprocess.DEVNULL,
            capture_output=True, text=True, timeout=60)

    return start


@pytest.fixture
def diagnose(command):
    """The exit code and the `passthrough` checks."""

    def start(*words):
        done = command("--diagnose", "--json", *words)
        checks = json.loads(done.stdout)["checks"]
        return done.returncode, [check for check in checks if check["check"] == "passthrough"]

    return start


def warnings(run):
    return [line for line in run.lines if "level=warning" in line and "passthrough" in line]


@pytest.mark.parametrize("version, count", [("off", 1), ("v2", 0)])
def test_it_warns_if_vault_sees_our_address(relaying, node, version, count):
    run = relaying(node, "--passthrough-proxy-protocol", version)
    assert ["--passthrough-proxy-protocol" in line for line in warnings(run)] == count * [True]


def test_client_ca_does_not_apply(relaying, node, connect, certificates, tmp_path):
    run = relaying(
        node, "-S", "-c", certificates.chain, "-k", certificates.key, "--client-ca",
        Authority(tmp_path / "clients").certificate, "--passthrough-proxy-protocol", "off")
    assert any("--client-ca" in line for line in warnings(run))
    node.serve(connect(run))


def test_options_come_from_variables(redirector, vault, certificates):
    run = redirector(
        "--bind", "127.0.0.1", "--vault-addr", vault.origin, "--vault-cacert", certificates.ca,
        holds=True, listeners=2, environment={
            "VAULT_REDIRECTOR_PASSTHROUGH_LISTEN": "127.0.0.1:0",
            "VAULT_REDIRECTOR_PASSTHROUGH_PROXY_PROTOCOL": "off"})
    with Connection(run.passthrough_port, tls=certificates.client_context()) as client:
        assert client.request("GET", "/v1/sys/health").status == 200


def test_a_port_in_use_fails_the_start(command, consul, node):
    done = command("-P", 0, "--passthrough-listen", node.address, consul.address)
    assert done.returncode == 71 and "--passthrough-listen" in done.stderr


def test_diagnose_dials_the_node(diagnose, vault, certificates):
    words = ("--vault-addr", vault.origin, "--vault-cacert", certificates.ca)
    assert diagnose(*words) == (0, [])
    code, [check] = diagnose(*LISTEN, "--passthrough-proxy-protocol", "off", *words)
    assert (code, check["status"]) == (0, "ok") and f"127.0.0.1:{vault.port}" in check["message"]


def test_diagnose_finds_a_node_that_refuses_connections(diagnose, consul, tcp_node):
    node = tcp_node(listens=False)
    consul.set([node.entry()])
    code, [check] = diagnose(*LISTEN, "-I", consul.address)
    assert (code, check["status"]) == (69, "fail") and node.address in check["message"]


def test_diagnose_finds_a_node_that_rejects_the_header(diagnose, vault, certificates):
    code, [check] = diagnose(
        *LISTEN, "--vault-addr", vault.origin, "--vault-cacert", certificates.ca)
    assert (code, check["status"]) == (69, "fail") and "proxy_protocol_behavior" in check["remedy"]
    assert "--passthrough-proxy-protocol off" in check["remedy"]

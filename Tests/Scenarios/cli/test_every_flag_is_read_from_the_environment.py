"""The process reads `VAULT_REDIRECTOR_<FLAG>`. Tests/ConfigurationTests covers every flag."""

import subprocess

import pytest

from harness import rights

CONSUL = "127.0.0.1:1"


def variables(**values):
    return {f"VAULT_REDIRECTOR_{name}": str(value) for name, value in values.items()}


def test_a_server_starts_from_variables_alone(redirector, certificates):
    second = rights.second_loopback()
    environment = variables(
        PORT="0\r", BIND=f"localhost, {second},", HTTPS="ON", CERT_PATH=f"{certificates.chain}\n",
        KEY_PATH=certificates.key, HEALTH_LISTEN=":0", TLS_MIN="tls13")
    run = redirector(
        environment={**environment, "CONSUL_HTTP_ADDR": CONSUL}, port_from_environment=True,
        listeners=3)
    assert [(one.address, one.transport) for one in run.listeners] == [
        ("127.0.0.1", "tls"), (second, "tls"), (rights.wildcard(), "plain")]


def test_the_command_line_wins(redirector):
    run = redirector(CONSUL, "--bind", "127.0.0.1", environment=variables(PORT="x", BIND="::1"))
    assert [one.address for one in run.listeners] == ["127.0.0.1"]


@pytest.mark.parametrize(("name", "value", "code"), [
    ("BIND", "192.0.2.1", 71)])
def test_an_error_at_any_stage_names_its_variable(binary, certificates, name, value, code):
    done = subprocess.run(
        [binary, "-SP0", "-c", certificates.chain, "-k", certificates.key, CONSUL],
        env=variables(**{name: value}), capture_output=True, text=True, timeout=60, check=False)
    assert done.returncode == code
    assert done.stderr.startswith(f"vault-redirector: VAULT_REDIRECTOR_{name}: --")

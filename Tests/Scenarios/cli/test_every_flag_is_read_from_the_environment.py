"""Every flag in --help can be set by `VAULT_REDIRECTOR_<FLAG>`; the command line wins."""

import base64
import os
import re
import subprocess

import pytest

CONSUL = "127.0.0.1:8500"

# A right and a wrong value. None: there is no such value, or no server runs with it.
VALUES = {
    "verbose": ("2", "often"), "log-disable": ("true", "maybe"), "https": ("1", "maybe"),
    "ip": ("yes", "2"), "poll-interval": ("0.5", "soon"), "port": ("0", "http"),
    "cert-path": ("{chain}", "/missing"), "key-path": ("{key}", "/missing"),
    "checkid": ("serfHealth", None), "bind": ("127.0.0.1, ::1", "localhost"),
    "workers": ("1", "0"), "allow-downgrade": ("on", "maybe"),
    "allow-unsafe-redirects": ("on", "maybe"),
    "proxy-protocol": ("v2", "v3"), "proxy-protocol-from": ("127.0.0.0/8,::1", "ten"),
    "admin": ("127.0.0.1:0", "9090"), "admin-allow-remote": ("1", "maybe"),
    "health-listen": ("0.0.0.0:0", "9090"),
    "access-log": ("on", "loud"), "log-path": ("off", "query"), "log-format": ("json", "xml"),
    "service": ("openbao", 254 * "x"), "active-tag": ("leader", None),
    "require-tag": ("primary,eu", None), "target": ("service", "name"),
    "vault-addr": ("https://127.0.0.1:1,https://127.0.0.1:2", "ftp://127.0.0.1"),
    "vault-cacert": ("{ca}", "/missing"),
    "select": ("tag", "name"), "target-template": ("https://{{node}}.example.com:8200", "node"),
    "allow-target": ("*.example.com,10.0.0.0/8", "10.0.0.0/99"), "datacenter": ("dc1", None),
    "namespace": ("team", None), "partition": ("default", None), "print-target": (None, "maybe"),
    "json": (None, "maybe"), "verify-target": ("1", "maybe"), "stale-limit": ("0", "-1"),
    "probe-interval": ("1", "0"), "probe-timeout": ("1", "0"), "hold": ("1", "-1"),
    "hold-max": ("10", "-1"), "health-grace": ("1", "-1"), "health-stale": ("1", "-1"),
    "vanish-grace": ("1", "-1"),
    "tls-policy": ("modern", "old"), "tls-min": ("1.3", "1.1"),
    "tls-ciphers": ("ECDHE-ECDSA-AES128-GCM-SHA256", "NONE-SUCH"),
    "tls-ciphersuites": ("TLS_AES_128_GCM_SHA256", "NONE-SUCH"),
    "tls-groups": ("X25519", "NONE-SUCH"), "cert-watch": ("off", "maybe"),
    "ticket-key-file": ("{tickets}", "/missing"), "ticket-key-state": ("{state}", None),
    "client-ca": ("{ca}", "/missing"),
    "client-verify": ("optional", "maybe"), "client-depth": ("2", "-1"),
    "client-crl": (None, "/missing"), "check-config": (None, "maybe"),
    "handshake-delay-target": ("0.01", "0"), "max-handshakes-per-ip": ("5", "-1"),
    "close-spread": ("0", "-1"), "drain-delay": ("0", "-1"),
    "max-connections": ("10", "0"), "backlog": ("5", "0"), "max-connections-per-ip": ("5", "-1"),
    "max-requests-per-connection": ("7", "-1"), "max-request-line": ("4096", "1"),
    "max-head": ("8192", "1"), "max-fields": ("50", "0"), "max-body": ("0", "-1"),
    "body-timeout": ("1", "0"), "head-timeout": ("1.5", "0"), "handshake-timeout": ("1", "0"),
    "proxy-header-timeout": ("1", "0"), "keep-alive-timeout": ("1", "0"),
    "write-timeout": ("1", "0"), "linger-timeout": ("1", "0"), "shutdown-timeout": ("1", "0"),
}

# The other flags that some flags need.
TLS = {"cert-path": "{chain}", "key-path": "{key}", "https": "1"}
COMPANY = {
    **{flag: TLS for flag in (
        "cert-path", "key-path", "tls-policy", "tls-min", "tls-ciphers", "tls-ciphersuites",
        "tls-groups", "cert-watch", "ticket-key-file", "ticket-key-state", "client-ca")},
    **{flag: {**TLS, "client-ca": "{ca}"} for flag in (
        "client-verify", "client-depth", "client-crl")},
    "proxy-protocol": {"proxy-protocol-from": "127.0.0.1"},
    "proxy-protocol-from": {"proxy-protocol": "v1"},
    "proxy-header-timeout": {"proxy-protocol": "v1", "proxy-protocol-from": "127.0.0.1"},
    "log-path": {"access-log": "on"},
    "json": {"print-target": "1"},
    "verify-target": {"https": "1"},
    **{flag: {"vault-addr": "https://127.0.0.1:1"} for flag in (
        "vault-cacert", "probe-interval", "probe-timeout")},
}

# The flags for Consul, which is not asked with --vault-addr.
CONSULS = {
    "ip", "poll-interval", "checkid", "service", "active-tag", "require-tag", "select", "target",
    "verify-target", "datacenter", "namespace", "partition", "vanish-grace"}


def variable(flag: str) -> str:
    return "VAULT_REDIRECTOR_" + flag.upper().replace("-", "_")


@pytest.fixture
def environment(certificates, tmp_path):
    """Makes the environment variables for some flags."""
    tickets = tmp_path / "tickets"
    tickets.write_bytes(b"".join(base64.b64encode(os.urandom(80)) + b"\n" for _ in range(3)))
    tickets.chmod(0o600)
    files = {
        "chain": certificates.chain, "key": certificates.key, "ca": certificates.ca,
        "tickets": tickets, "state": tmp_path / "state"}
    return lambda flags: {variable(key): value.format(**files) for key, value in flags.items()}


def run(binary, environment, *arguments):
    return subprocess.run(
        [binary, *arguments], env=environment, stdin=subprocess.DEVNULL, capture_output=True,
        text=True, timeout=60)


def test_the_tables_here_have_every_flag_of_the_help(binary):
    shown = re.findall(r"^  (?:-\w, )?--([a-z-]+)", run(binary, {}, "--help").stdout, re.MULTILINE)
    assert set(VALUES) == set(shown) - {"help", "version"}


@pytest.mark.parametrize("flag", [flag for flag in VALUES if VALUES[flag][0] is not None])
def test_a_right_value_is_taken(redirector, environment, flag):
    company = COMPANY.get(flag, {})
    variables = {"bind": "127.0.0.1", "port": "0", **company, flag: VALUES[flag][0]}
    arguments = [] if "vault-addr" in variables else [CONSUL]
    run = redirector(
        *arguments, environment=environment(variables), port_from_environment=True, holds=True,
        listeners=2 if flag in ("bind", "admin", "health-listen") else 1)
    expected = "tls" if "cert-path" in variables else "plain"
    assert run.listeners[0].transport == expected


@pytest.mark.parametrize("flag", [flag for flag in VALUES if VALUES[flag][1] is not None])
def test_a_wrong_value_is_refused_by_name(binary, environment, flag):
    company = COMPANY.get(flag, {})
    variables = environment({"port": "0", **company, flag: VALUES[flag][1]})
    done = run(binary, variables, *([] if "vault-addr" in {flag, *company} else [CONSUL]))
    assert done.returncode in (64, 66, 78)
    [line] = done.stderr.splitlines()
    assert f"--{flag}" in line or variable(flag) in line


def refuses(done, flag, others):
    """Whether --check-config has refused the flag. It must name the flag and one of the others."""
    if done.returncode == 0:
        return False
    assert (done.returncode, done.stderr) == (78, "")
    assert f"--{flag}" in done.stdout
    assert any(f"--{other}" in done.stdout for other in set(others) - {flag}), done.stdout
    return True


@pytest.mark.parametrize("flag", [flag for flag in VALUES if flag != "vault-addr"])
def test_a_flag_that_needs_others_is_refused_alone(binary, environment, flag):
    variables = environment({flag: VALUES[flag][0] or "1"})
    done = run(binary, variables, "--check-config", CONSUL)
    assert refuses(done, flag, COMPANY.get(flag, ())) == (flag in COMPANY)


@pytest.mark.parametrize("flag", [flag for flag in VALUES if VALUES[flag][0] is not None])
def test_a_flag_for_consul_is_refused_beside_vault_addr(binary, environment, flag):
    variables = {
        "vault-addr": "https://127.0.0.1:1", **COMPANY.get(flag, {}), flag: VALUES[flag][0]}
    done = run(binary, environment(variables), "--check-config")
    assert refuses(done, flag, ["vault-addr"]) == (flag in CONSULS)


@pytest.mark.parametrize(("flag", "value"), [
    ("--port", "0"), ("-P", "0"), ("-P0", None), ("--port=0", None)])
def test_the_command_line_wins(redirector, flag, value):
    words = [flag] if value is None else [flag, value]
    run = redirector(
        CONSUL, "--bind", "127.0.0.1", *words, port_from_environment=True,
        environment={variable("port"): "1", variable("bind"): "::1"})
    assert run.listeners[0].address == "127.0.0.1"


def test_each_letter_of_the_help_stands_for_its_flag(binary):
    letters = re.findall(
        r"^  -(\w), --([a-z-]+)( <)?", run(binary, {}, "--help").stdout, re.MULTILINE)
    for letter, flag, value in letters:
        if flag not in VALUES:
            continue
        word = f"-v{letter}" + (VALUES[flag][0] if value else "")
        alone, beside = (
            run(binary, {variable(flag): ""}, "--check-config", *words, CONSUL).stderr
            for words in ([], [word]))
        assert variable(flag) in alone and variable(flag) not in beside


@pytest.mark.parametrize(("name", "value", "flags"), [
    ("port", "http", ["-P0"]), ("workers", "0", ["--workers", "1"]), ("hold", "", ["--hold=1"]),
    ("https", "maybe", ["-SI"]), ("verbose", "often", ["-lv"]),
    ("require-tag", ",", ["--require-tag=a"])])
def test_a_wrong_value_beside_its_flag_does_no_harm(binary, name, value, flags):
    done = run(binary, {variable(name): value}, "--check-config", *flags, CONSUL)
    assert (done.returncode, done.stderr) == (0, ""), done.stdout


def test_a_check_that_the_environment_asks_for_reports_what_is_wrong(binary):
    done = run(binary, {variable("check-config"): "true", variable("workers"): "0"}, CONSUL)
    assert (done.returncode, done.stderr) == (78, "")
    assert done.stdout.startswith("error: ")


@pytest.mark.parametrize("words", [
    [CONSUL, "http://user:secret@b:8500"], ["--allow-target", "https://user:secret@b", CONSUL],
    ["--workers", "user:a secret@b", CONSUL]])
def test_an_error_shows_no_password(binary, words):
    done = run(binary, {}, *words)
    assert done.returncode == 64 and len(done.stderr.splitlines()) == 1
    assert "secret" not in done.stderr and "@b" in done.stderr


def test_an_unknown_flag_is_shown_without_its_value(binary):
    done = run(binary, {}, "--vault-token=c2VjcmV0==", CONSUL)
    assert done.returncode == 64 and "--vault-token" in done.stderr
    assert "c2VjcmV0" not in done.stderr


def test_a_check_reports_an_empty_value(binary):
    done = run(binary, {}, "--check-config", "--port=", CONSUL)
    assert (done.returncode, done.stderr) == (78, "") and done.stdout.startswith("error: --port: ")


def test_a_value_may_end_in_an_equals_sign(binary):
    assert run(binary, {}, "--check-config", "--require-tag=dc=", CONSUL).returncode == 0


def test_an_empty_value_does_not_take_the_next_word(binary):
    done = run(binary, {"CONSUL_HTTP_ADDR": CONSUL}, "--checkid=", "127.0.0.2:2")
    assert done.returncode == 64 and done.stderr.startswith("vault-redirector: --checkid: ")


def test_version_is_no_setting(binary):
    done = run(binary, {"VAULT_REDIRECTOR_VERSION": "1"}, "--check-config", CONSUL)
    assert done.returncode == 64 and "VAULT_REDIRECTOR_VERSION" in done.stderr


@pytest.mark.parametrize("flag", ["--help", "-h", "--version", "-V", "-SV"])
def test_help_and_version_win(binary, flag):
    words = [] if flag == "-SV" else ["--workers", "0"]
    done = run(binary, {} if flag == "-SV" else {variable("port"): "http"}, *words, flag)
    assert (done.returncode, done.stderr) == (0, "")


def test_what_kubernetes_says_of_a_service_is_no_port(binary):
    done = run(binary, {variable("port"): "tcp://10.0.0.1:8080"}, "--check-config", CONSUL)
    assert (done.returncode, done.stderr) == (0, "")


def test_an_error_shows_no_value_of_a_misplaced_variable(binary):
    done = subprocess.run(
        [binary, "CONSUL_HTTP_TOKEN=secret"], capture_output=True, text=True, timeout=60)
    assert done.returncode == 64 and '"CONSUL_HTTP_TOKEN=..."' in done.stderr

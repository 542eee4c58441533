"""If a protection cannot take effect as the operator meant it, the program does not start."""

import base64
import os
import signal
import subprocess

import pytest

from harness import rights
from harness.polling import wait_until
from harness.preload import preload

CONSUL = "127.0.0.1:8500"
PREFIX = "VAULT_REDIRECTOR_"


def start(binary, *arguments, **environment):
    return subprocess.run(
        [binary, "--check-config", *map(str, arguments), CONSUL], stdin=subprocess.DEVNULL,
        capture_output=True, text=True, timeout=60,
        env={PREFIX + "PORT": "0", **{name: str(value) for name, value in environment.items()}})


@pytest.mark.parametrize("word", ["--check-config", "--version", "--help"])
def test_a_report_that_nobody_gets_is_an_error(binary, word):
    with open("/dev/full", "w") as full:
        done = subprocess.run(
            [binary, word, CONSUL], stdout=full, stderr=subprocess.PIPE, text=True, timeout=60)
    assert done.returncode == 71
    assert done.stderr == "vault-redirector: standard output: write: No space left on device\n"


def test_a_stricter_level_of_the_system_stays(binary, certificates, tmp_path):
    """At level 3 a key of RSA-2048 is too weak, wherever the level was set."""
    settings = tmp_path / "openssl.cnf"
    settings.write_text(
        "openssl_conf = a\n[a]\nssl_conf = b\n[b]\nsystem_default = c\n[c]\n"
        "CipherString = DEFAULT:@SECLEVEL=3\n")
    key, chain = tmp_path / "rsa.key", tmp_path / "rsa.pem"
    subprocess.run(
        ["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=a", "-days", "9",
         "-keyout", key, "-out", chain], check=True, capture_output=True)
    words = ("-S", "-c", chain, "-k", key)
    assert start(binary, *words).returncode == 0
    done = start(binary, *words, OPENSSL_CONF=settings)
    assert done.returncode == 78
    assert "is too weak" in done.stdout and "openssl.cnf" in done.stdout


def test_a_missing_provider_points_to_the_configuration_of_openssl(binary, certificates, tmp_path):
    settings = tmp_path / "openssl.cnf"
    settings.write_text("openssl_conf = a\n[a]\nrandom = b\n[b]\nproperties = fips=yes\n")
    words = ("-S", "-c", certificates.chain, "-k", certificates.key)
    done = start(binary, *words, OPENSSL_CONF=settings)
    assert done.returncode == 78
    assert "no random bytes" in done.stdout and "openssl.cnf" in done.stdout


RAISE = r"""
#define _GNU_SOURCE
#include <dlfcn.h>
#include <signal.h>
#include <stdint.h>
/* The program's first call of OpenSSL is made as early as anything it does. */
int OPENSSL_init_crypto(uint64_t options, const void *settings) {
  static int once;
  if (!once++) { SIGNALS }
  int (*next)(uint64_t, const void *) = dlsym(RTLD_NEXT, "OPENSSL_init_crypto");
  return next(options, settings);
}
"""


def test_a_reload_asked_for_during_the_start_ends_nobody(redirector, tmp_path):
    signals = "raise(SIGHUP); raise(SIGUSR1); raise(SIGUSR2);"
    run = redirector(CONSUL, environment=preload(tmp_path, RAISE.replace("SIGNALS", signals)))
    # The run reads the signals of its start once it serves: they turn the log off and on, or on and
    # off.
    wait_until("the signals to be read", lambda: not pending(run.pid), seconds=60)
    run.signal(signal.SIGTERM)
    assert run.wait() == 0


# The signal may interrupt malloc, so its handler must not call that.
NO_MALLOC = """
static volatile int is_forbidden;
void *__libc_malloc(unsigned long size);
void *malloc(unsigned long size) {
    if (is_forbidden) __builtin_trap();
    return __libc_malloc(size);
}
"""


@pytest.mark.no_sanitizer("replaces a function that the sanitizer intercepts")
@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGINT])
@pytest.mark.parametrize(
    "is_first", [False, pytest.param(True, marks=rights.PID_NAMESPACE.mark)], ids=["", "first"])
def test_a_stop_during_the_start_ends_it(binary, tmp_path, number, is_first):
    """Also as the first process of a container, for which the kernel has no default actions."""
    prefix = (*rights.own_mounts(), "--pid", "--fork") if is_first else ()
    raises = RAISE.replace("SIGNALS", f"is_forbidden = 1; raise({number:d});")
    environment = preload(tmp_path, NO_MALLOC + raises)
    done = subprocess.run(
        [*prefix, binary, "--check-config", CONSUL], env={**os.environ, **environment},
        capture_output=True, text=True, timeout=60)
    assert (done.returncode, done.stdout, done.stderr) == (128 + number, "", "")


FORMS = {
    "escaped": lambda key: key.replace("\n", "\\n"),
    "spaces": lambda key: " ".join(key.split("\n")),
    "body": lambda key: "".join(key.splitlines()[1:-1]),
    # One key in sixty has neither sign, and could pass for a host.
    "letters": lambda key: FORMS["body"](key).replace("+", "a").replace("/", "b"),
    "base64": lambda key: base64.b64encode(key.encode()).decode()}


# KeyRedactionTests and RedactedPathTests have every form. Here, each place gets one of them.
@pytest.mark.parametrize(("form", "name", "words"), [
    ("body", "--key-path", ["-c", "{chain}", "--key-path", "{key}"]),
    ("base64", "--ticket-key-file",
     ["-c", "{chain}", "-k", "{file}", "--ticket-key-file", "{key}"]),
    ("spaces", "--port", ["-P", "{key}"]), ("letters", "{key}", ["{key}"]),
    ("escaped", "VAULT_CACERT", ["--verify-target"]), ("base64", "CONSUL_CLIENT_KEY", []),
    ("spaces", "CONSUL_CACERT", []), ("letters", "CONSUL_CAPATH", []),
    ("body", "CONSUL_HTTP_TOKEN_FILE", [])])
def test_a_key_on_one_line_in_place_of_its_file_is_not_printed(
    binary, certificates, form, name, words
):
    """As environment files, JSON and Kubernetes have them."""
    secret = FORMS[form](certificates.key.read_text())
    words = [
        word.format(key=secret, chain=certificates.chain, file=certificates.key) for word in words]
    environment = (
        {} if "-" in name else {name: secret, "CONSUL_CLIENT_CERT": str(certificates.chain)})
    if name != "CONSUL_CLIENT_KEY":
        environment.pop("CONSUL_CLIENT_CERT", None)
    for check in (["--check-config"], []):
        done = subprocess.run(
            [binary, "-S", *check, *words, CONSUL], text=True,
            env={PREFIX + "PORT": "0", **environment}, capture_output=True, timeout=60)
        assert done.returncode in (64, 66, 78)
        [line] = done.stdout.splitlines()[:-1] + done.stderr.splitlines()
        assert secret[40:60] not in line
        assert name in line or name in ("--port", "{key}")


def pending(pid):
    """Whether signals are pending that the process reads."""
    status = open(f"/proc/{pid}/status").read()
    masks = [
        int(line.split()[1], 16) for line in status.splitlines()
        if line.startswith(("SigPnd", "ShdPnd"))]
    wanted = sum(1 << (number - 1) for number in (signal.SIGHUP, signal.SIGUSR1, signal.SIGUSR2))
    return any(mask & wanted for mask in masks)


@pytest.mark.parametrize(("words", "name"), [
    (["-k", "{key}"], "-k"), (["-S", "-k{key}"], "-k"), (["--key-path={key}"], "--key-path"),
    (["-k", "{line}"], "-k"), (["-k", "{key}", ""], "-k"),
    ([], "VAULT_REDIRECTOR_KEY_PATH"), ([], "CONSUL_CLIENT_KEY"),
    ([], "CONSUL_HTTP_TOKEN_FILE")])
def test_a_secret_in_place_of_its_file_is_not_printed(binary, certificates, words, name):
    secret = certificates.key.read_text()
    if name == "CONSUL_HTTP_TOKEN_FILE":
        secret = "8b2c1f0e-5c8f-4d1b-9a52-0123456789ab"
    environment = {} if words else {name: secret}
    if name == "CONSUL_CLIENT_KEY":
        environment["CONSUL_CLIENT_CERT"] = certificates.chain
    for check in (["--check-config"], []):
        done = subprocess.run(
            [binary, *check,
             *(word.format(key=secret, line=" ".join(secret.split())) for word in words), CONSUL],
            text=True, env={PREFIX + "PORT": "0", **environment}, capture_output=True, timeout=60)
        assert done.returncode in (64, 66, 78)
        output = done.stdout + done.stderr
        assert name in output.splitlines()[0]
        assert not any(part in output for part in secret.split())

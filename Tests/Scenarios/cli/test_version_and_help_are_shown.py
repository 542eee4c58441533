"""--version and --help print to standard output and exit with 0, whatever else is given."""

import os
import re
import subprocess

import pytest


def show(binary, *arguments, **environment):
    done = subprocess.run(
        [binary, *arguments], capture_output=True, text=True, timeout=60, env=environment)
    assert done.returncode == 0, done.stderr
    assert done.stderr == ""
    return done.stdout


@pytest.mark.parametrize("arguments", [("-V",), ("--version",), ("-S", "--version", "127.0.0.1:1")])
def test_version(binary, arguments):
    first, source, built = show(binary, *arguments).splitlines()
    assert re.fullmatch(r"vault-redirector \d+\.\d+\.\d+", first)
    default = "https://unpublished.invalid/vault-redirector"
    assert source == f"source: {os.environ.get('REDIRECTOR_SOURCE_URL') or default}"
    assert re.fullmatch(r"built with Swift \d+\.\d+\S*, running with OpenSSL 3\.\d+\.\d+ .*", built)


@pytest.mark.parametrize("arguments", [("--help",), ("-vv", "--help")])
def test_help(binary, arguments):
    text = show(binary, *arguments)
    for flag in ("-P, --port <number>", "-S, --https", "--vault-addr <url>", "<CONSUL_HOST_PORT>"):
        assert flag in text
    assert all(len(line) <= 80 for line in text.splitlines())


@pytest.mark.parametrize("argument", ["--help", "--version"])
def test_a_wrong_variable_keeps_nobody_from_them(binary, argument):
    assert show(binary, argument, VAULT_REDIRECTOR_PORTS="1") == show(binary, argument)

"""Clients with either root accept the chain of a root rotation, in every order of its file."""

import itertools
import subprocess

import pytest

from harness import real
from harness.authority import AUTHORITY, Authority, join
from harness.tls import client_context, fetch

ORDERS = ["-".join(order) for order in itertools.permutations(["new", "cross", "old"])]


@pytest.fixture(scope="module")
def rotation(tmp_path_factory):
    """The new root's leaf, and the three certificates above it."""
    directory = tmp_path_factory.mktemp("rotation")
    old, new = Authority(directory / "old", "Old root"), Authority(directory / "new", "New root")
    cross = old.issue("New root", extensions=AUTHORITY, key=new.pair.key)
    return new.issue(), {"old": old.certificate, "new": new.certificate, "cross": cross.certificate}


@pytest.fixture(params=ORDERS)
def server(request, serving, rotation, tmp_path):
    leaf, above = rotation
    files = [above[name] for name in request.param.split("-")]
    return serving(
        "-c", join(tmp_path / "chain.pem", leaf.certificate, *files), "-k", leaf.key, tls=False)


def test_curl_and_python_accept_it_without_a_warning(binary, server, rotation, tmp_path):
    leaf, above = rotation
    for root in (above["old"], above["new"]):
        subprocess.run(
            ["curl", "-sS", "--cacert", root, f"https://localhost:{server.port}/"], check=True)
        response, _, _ = fetch(server, client_context(root))
        assert response.status == 307
    report = subprocess.check_output(
        [binary, "--check-config", "-S", "127.0.0.1:8500", "-c", tmp_path / "chain.pem",
         "-k", leaf.key], text=True)
    assert "warning" not in report


@pytest.mark.vault
def test_the_vault_command_accepts_it(server, rotation):
    _, above = rotation
    for root in (above["old"], above["new"]):
        done = subprocess.run(
            ["env", "VAULT_MAX_RETRIES=0", real.program("vault"), "read", "-format=raw",
             f"-ca-cert={root}", f"-address=https://localhost:{server.port}", "-disable-redirects",
             "../vault-redirector-health"], capture_output=True, text=True, timeout=60)
        assert done.returncode == 0, done

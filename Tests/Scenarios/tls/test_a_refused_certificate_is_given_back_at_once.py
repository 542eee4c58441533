"""A refused or needless client certificate leaves the memory at once, not with its connection."""

import contextlib
import socket
import ssl
import subprocess

import pytest

from harness.authority import CLIENT, Authority, join
from harness.metrics import wait_for_count
from harness.tls import client_context, versioned

CLIENTS = 120
# Subject and issuer have this many units of 12 bytes each. That is 14 of the 16 KiB that the server
# accepts, and 0.2 MiB once they are parsed.
UNITS = 600
# The growth is twice this if each client costs the memory of its certificate, and a tenth of this
# if none does.
GROWTH = 13 << 20


@pytest.fixture(scope="module")
def stranger(tmp_path_factory):
    """A certificate with a long name, not signed by a known CA, and its key."""
    directory = tmp_path_factory.mktemp("stranger")
    certificate, key = directory / "certificate.pem", directory / "key.pem"
    subprocess.run(
        ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256",
         "-nodes", "-config", "/dev/null", "-subj", "/CN=mallory" + UNITS * "/OU=x", "-days", "9",
         "-keyout", key, "-out", certificate], check=True, capture_output=True)
    return certificate, key


@pytest.mark.parametrize("version", ["1.2", "1.3"])
def test_memory(serving, certificates, stranger, tmp_path, memory_growth, version):
    known = Authority(tmp_path / "known", "Known")
    run = serving("--client-ca", known.certificate, "--workers", "1")
    context = versioned(client_context(certificates.ca, *stranger), version)
    with contextlib.ExitStack() as clients:
        for count in range(1, CLIENTS + 1):
            client = socket.create_connection(("127.0.0.1", run.port), timeout=60)
            client = clients.enter_context(context.wrap_socket(
                client, server_hostname="localhost", do_handshake_on_connect=False))
            # The client stays connected after the alert, and the server waits for the client's end.
            with pytest.raises(ssl.SSLError):
                client.do_handshake()
                client.recv(1)
            wait_for_count(
                run, "tls_handshake_failures_total", count, reason="client_certificate_untrusted")
            if count == 1:
                # What only the first client costs does not count.
                growth = memory_growth(run)
        growth.assert_below_or_skip(GROWTH)


@pytest.mark.parametrize("version", ["1.2", "1.3"])
def test_one_that_the_chain_does_not_need(
    serving, certificates, stranger, tmp_path, memory_growth, version
):
    known = Authority(tmp_path / "known", "Known")
    pair = known.issue("alice", extensions=CLIENT)
    chain = join(tmp_path / "chain.pem", pair.certificate, stranger[0])
    run = serving("--client-ca", known.certificate, "--workers", "1")
    context = versioned(client_context(certificates.ca, chain, pair.key), version)
    growth = memory_growth(run)
    with contextlib.ExitStack() as clients:
        for _ in range(CLIENTS):
            client = socket.create_connection(("127.0.0.1", run.port), timeout=60)
            client = clients.enter_context(context.wrap_socket(client, server_hostname="localhost"))
            client.sendall(b"GET /v1/x HTTP/1.1\r\nHost: x\r\n\r\n")
            assert client.recv(12) == b"HTTP/1.1 307"
        growth.assert_below_or_skip(GROWTH)

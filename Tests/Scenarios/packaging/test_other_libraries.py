"""The program with conda-forge's glibc, libcurl and OpenSSL in place of Debian's."""

import datetime
import shutil
import socket
import ssl
import subprocess

import pytest

from harness.authority import CLIENT, Authority
from harness.consul import entry
from harness.handbook import REPOSITORY
from harness.http import Connection
from harness.loader import prefix_with, tool
from harness.log import event
from harness.polling import wait_until

pytestmark = pytest.mark.packaging

TLS_PACKAGE = """// swift-tools-version: 6.3
import PackageDescription

let safety: [SwiftSetting] = [
  .strictMemorySafety(), .treatAllWarnings(as: .error),
  .enableUpcomingFeature("InternalImportsByDefault"),
]
let package = Package(
  name: "tls",
  targets: [
    .systemLibrary(name: "COpenSSL"),
    .target(name: "CLinux"),
    .target(name: "Sys", dependencies: ["CLinux"], swiftSettings: safety),
    .target(name: "TLS", dependencies: ["Sys", "COpenSSL"], swiftSettings: safety),
    .target(
      name: "TestSupport", dependencies: ["Sys"], path: "Tests/TestSupport",
      exclude: ["LogCapture.swift"], swiftSettings: safety),
    .testTarget(
      name: "TLSTests", dependencies: ["TLS", "Sys", "TestSupport"], swiftSettings: safety),
  ])
"""


# 7.79 is the oldest build on OpenSSL 3. Like RHEL 9's 7.76, it lacks options that our headers have.
@pytest.fixture(params=["libcurl-7", "libcurl-8"])
def loader(request, binary):
    return prefix_with(request.param, binary)


def test_redirect_and_passthrough_follow_a_failover(
    loader, redirector, fake_node, certificates, dial
):
    nodes = [fake_node(429, headers={"X-Node": name}) for name in "ab"]
    run = redirector(
        "--bind", "127.0.0.1", "-c", certificates.chain, "-k", certificates.key,
        "--passthrough-listen", "127.0.0.1:0", "--vault-cacert", certificates.ca,
        "--passthrough-proxy-protocol", "off",
        "--vault-addr", ",".join(node.origin for node in nodes),
        "--probe-timeout", 60, "--probe-interval", 0.1, "--hold", 60, prefix=loader, listeners=2)
    for active, standby in (nodes, nodes[::-1]):
        standby.status, active.status = 429, 200
        run.wait_for_line(event("active_node_changed", f"to={active.origin}"))
        with dial(run) as client:
            response = client.request("GET", "/v1/secret/a")
        assert (response.status, response["Location"]) == (307, f"{active.origin}/v1/secret/a")
        with Connection(run.passthrough_port, tls=certificates.client_context()) as client:
            assert client.request("GET", "/v1/sys/health")["X-Node"] == active.headers["X-Node"]
    assert run.stop() == 0


def test_probes_share_a_connection(loader, redirector, fake_node, certificates):
    node = fake_node()
    run = redirector(
        "--bind", "127.0.0.1", "--vault-addr", node.origin, "--vault-cacert", certificates.ca,
        "--probe-timeout", 60, prefix=loader)
    run.wait_for_event("active_node_changed")
    wait_until("twenty probes", lambda: node.requests >= 20)
    assert node.connections <= 3


def test_consul_is_watched(loader, redirector, consul, dial):
    run = redirector("--bind", "127.0.0.1", "-IS", consul.address, prefix=loader)
    for port in (8201, 8202):
        consul.set([entry("vault-a", "127.0.0.1", port)])
        run.wait_for_line(event("active_node_changed", f"to=https://127.0.0.1:{port}"))
        with dial(run) as client:
            assert client.request("GET", "/v1/a")["Location"] == f"https://127.0.0.1:{port}/v1/a"


def test_a_node_with_an_unknown_ca_is_rejected(loader, redirector, fake_node, tmp_path):
    node, other = fake_node(), Authority(tmp_path / "other")
    run = redirector(
        "--bind", "127.0.0.1", "--vault-addr", node.origin, "--vault-cacert", other.certificate,
        "--probe-timeout", 60, prefix=loader)
    assert "certificate" in run.wait_for_event("discovery_failed")
    assert node.requests == 0


def test_the_newer_libcurl_is_one_that_verifies_after_the_handshake():
    """With an older one, the next two tests could not fail."""
    [record] = tool("libcurl-8").glob("conda-meta/libcurl-8.*.json")
    assert int(record.name.split(".")[1]) >= 17


@pytest.fixture
def client_certificate(tmp_path):
    """The variables that give the redirector a certificate for the nodes."""
    pair = Authority(tmp_path / "clients").issue("redirector", extensions=CLIENT)
    return {"VAULT_CLIENT_CERT": str(pair.certificate), "VAULT_CLIENT_KEY": str(pair.key)}


def foreign_server(directory, version, client_ca):
    """The context of a server with a foreign CA, which requires a client certificate."""
    pair = Authority(directory / "foreign").issue()
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(pair.certificate, pair.key)
    context.load_verify_locations(client_ca)
    context.maximum_version, context.verify_mode = version, ssl.CERT_REQUIRED
    return context


@pytest.mark.parametrize(
    "version", [ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3], ids=lambda each: each.name)
def test_a_node_with_a_foreign_ca_gets_no_client_certificate(
    loader, redirector, certificates, client_certificate, tmp_path, version
):
    context = foreign_server(tmp_path, version, client_ca=tmp_path / "clients/ca.pem")
    with socket.create_server(("127.0.0.1", 0)) as listener:
        listener.settimeout(60)
        redirector(
            "--bind", "127.0.0.1", "--vault-addr", f"https://127.0.0.1:{listener.getsockname()[1]}",
            "--vault-cacert", certificates.ca, "--probe-timeout", 60, prefix=loader,
            environment=client_certificate)
        connection, _ = listener.accept()
        # This alert comes in place of the certificate, which the server would have accepted.
        with connection, pytest.raises(ssl.SSLError, match="ALERT_UNKNOWN_CA"):
            context.wrap_socket(connection, server_side=True).close()


def test_a_leader_with_a_foreign_ca_loses_its_clients_even_if_it_rejects_our_certificate(
    loader, redirector, fake_node, certificates, client_certificate, dial, tmp_path
):
    # A leader counts as down only while another node responds.
    node, standby = fake_node(keeps_alive=False), fake_node(429)
    run = redirector(
        "--bind", "127.0.0.1", "--vault-addr", f"{node.origin},{standby.origin}",
        "--vault-cacert", certificates.ca, "--probe-timeout", 60, "--hold", 0, prefix=loader,
        environment=client_certificate)
    run.wait_for_line(event("active_node_changed", f"to={node.origin}"))
    node.use_tls(foreign_server(tmp_path, ssl.TLSVersion.TLSv1_2, client_ca=certificates.ca))
    line = run.wait_for_line(lambda line: "untrusted: " in line or "VAULT_CLIENT_CERT" in line)
    assert "issuer" in line and "VAULT_CLIENT_CERT" not in line
    run.wait_for_line(event("active_node_changed", "to=none"))
    with dial(run) as client:
        assert client.request("GET", "/v1/a").status == 503


def test_expiry_is_the_reason_when_an_old_connection_is_replaced(
    loader, redirector, fake_node, certificates, clock
):
    run = redirector(
        "--bind", "127.0.0.1", "--vault-addr", fake_node().origin, "--probe-timeout", 120,
        "--vault-cacert", certificates.ca, prefix=loader, environment=clock.environment)
    run.wait_for_event("active_node_changed")
    clock.move(datetime.timedelta(days=10_000), passed=datetime.timedelta(seconds=61))
    assert "certificate has expired" in run.wait_for_line(lambda line: "untrusted: " in line)


def test_the_tls_module_passes_its_unit_tests_with_openssl_4(tmp_path):
    """Only that module sees OpenSSL. The whole program would need a libcurl built on OpenSSL 4."""
    openssl = tool("openssl-4")
    for directory in (
        "Sources/COpenSSL", "Sources/CLinux", "Sources/Sys", "Sources/TLS", "Tests/TLSTests",
        "Tests/TestSupport", "scripts",
    ):
        shutil.copytree(REPOSITORY / directory, tmp_path / directory)
    (tmp_path / "Package.swift").write_text(TLS_PACKAGE)
    subprocess.run(
        [REPOSITORY / "scripts/lib/swift", "test", "--package-path", tmp_path, "--disable-xctest",
         "-debug-info-format", "none", "-Xcc", f"-I{openssl}/include",
         "-Xswiftc", f"-L{openssl}/lib", "-Xlinker", f"-rpath={openssl}/lib"],
        check=True)
    [tests] = tmp_path.glob(".build/debug/*.xctest")
    assert "[libssl.so.4]" in subprocess.check_output(["readelf", "--dynamic", tests], text=True)

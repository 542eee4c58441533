"""Clients that cannot follow a redirect work before a real Vault, which sees their addresses.

The redirector dials from 127.0.0.1. Clients that cannot bind an address connect from ::1.
"""

import base64
import contextlib
import hashlib
import http.server
import json
import os
import queue
import signal
import socket
import ssl
import subprocess
import sys
import threading
import time
import uuid

import pytest

from harness import agent, openbao, proxy, real, rights
from harness.authority import CLIENT, Authority
from harness.handing import Handed, listening
from harness.polling import wait_until

PROXY_PROTOCOL = """listener "tcp" {
  proxy_protocol_behavior         = "allow_authorized"
  proxy_protocol_authorized_addrs = "127.0.0.1"
"""
each_cli = pytest.mark.parametrize("name", ["vault", "bao"])


def program(name):
    return openbao.binary() if name == "bao" else real.program("vault")


def single_node(scratch, certificates):
    return openbao.Cluster(
        scratch, certificates, size=1, program=program("vault"), settings="disable_mlock = true")


def output(*words, **options) -> str:
    done = subprocess.run(
        list(map(str, words)), stdin=subprocess.DEVNULL, capture_output=True, text=True,
        timeout=120, **options)
    assert done.returncode == 0, done.stderr
    return done.stdout


@contextlib.contextmanager
def audited_node(scratch, certificates):
    """A serving node that accepts the PROXY protocol, with an audit log and the tests' mounts."""
    with single_node(scratch, certificates) as cluster:
        cluster.nodes[0].configure('listener "tcp" {\n', PROXY_PROTOCOL)
        node = cluster.serve()
        audit = {"file_path": str(node.directory / "audit.log")}
        for path, body in {
            "sys/audit/file": {"type": "file", "options": audit},
            "sys/auth/approle": {"type": "approle"},
            "sys/auth/cert": {"type": "cert"},
            "sys/mounts/kv": {"type": "kv"},
            "sys/policies/acl/app": {"policy": 'path "kv/*" { capabilities = ["create"] }'},
            "auth/approle/role/app": {"token_policies": "app", "token_ttl": "1h"},
        }.items():
            assert cluster.call(node, "POST", path, body).status in (200, 204)
        yield cluster


@pytest.fixture(scope="module")
def cluster(tmp_path_factory, certificates):
    with audited_node(tmp_path_factory.mktemp("vault"), certificates) as cluster:
        yield cluster


@pytest.fixture
def api(cluster):
    """Calls the node itself, as root."""
    return lambda *arguments: cluster.call(cluster.nodes[0], *arguments)


@pytest.fixture
def audited(cluster):
    """The addresses that the audit log has for an operation on a path, since the test began."""
    log = cluster.nodes[0].directory / "audit.log"
    start = log.stat().st_size

    def addresses(operation, path):
        lines = log.read_bytes()[start:].split(b"\n")[:-1]
        requests = [json.loads(line)["request"] for line in lines]
        return {
            request["remote_address"] for request in requests
            if (request.get("operation"), request.get("path")) == (operation, path)}

    return addresses


@pytest.fixture
def secret():
    return f"kv/{uuid.uuid4()}"


@pytest.fixture
def assert_written(api, audited, secret):
    def check(address):
        assert api("GET", secret).body["data"] == {"value": "whole"}
        assert audited("create", secret) == {address}

    return check


@pytest.fixture
def discovery(cluster, certificates):
    return "--vault-addr", cluster.nodes[0].api, "--vault-cacert", certificates.ca


@pytest.fixture
def address(passthrough, discovery):
    """The URL of a passthrough port."""
    rights.IPV6.require()
    run = passthrough(
        *discovery, "--passthrough-proxy-protocol", "v2", listen="[::1]:0", holds=True)
    return f"https://[::1]:{run.passthrough_port}"


@pytest.fixture
def cli(cluster, certificates, tmp_path):
    def call(name, address, words, token=cluster.root_token):
        return output(program(name), *words.split(), cwd=tmp_path, env=os.environ | {
            "VAULT_ADDR": address, "VAULT_TOKEN": token, "VAULT_CACERT": str(certificates.ca),
            "HOME": str(tmp_path)})

    return call


@pytest.fixture
def curl(cluster, certificates, secret):
    """The command that writes the secret, without -L."""
    return lambda port, source: [
        "curl", "-sS", "--fail", "--cacert", certificates.ca, "--interface", source,
        "-H", f"X-Vault-Token: {cluster.root_token}", "-d", '{"value": "whole"}',
        f"https://127.0.0.1:{port}/v1/{secret}"]


@pytest.mark.vault
@pytest.mark.parametrize("mode", ["agent", "proxy"])
def test_a_write_through_vault_agent_or_proxy(
    address, api, cli, audited, secret, assert_written, certificates, tmp_path, mode
):
    role = "auth/approle/role/app"
    (tmp_path / "role-id").write_text(api("GET", f"{role}/role-id").body["data"]["role_id"])
    secret_id = api("POST", f"{role}/secret-id").body["data"]["secret_id"]
    (tmp_path / "secret-id").write_text(secret_id)
    with agent.running(program("vault"), mode, tmp_path, address, certificates.ca) as local:
        cli("vault", local, f"write {secret} value=whole", token="")
    assert_written("::1")
    assert audited("update", "auth/approle/login") == {"::1"}


def wait_for_restore(node):
    """Vault responds to a restore first, and then applies the snapshot in the background."""

    def has_ended():
        _, _, since = node.log.read_text().partition("applying snapshot")
        return "post-unseal setup complete" in since

    wait_until("the restore to end", has_ended)


class TestSnapshots:
    @pytest.fixture
    def cluster(self, tmp_path, certificates):
        """A node for each test, because a restore that fails leaves it unusable."""
        with audited_node(tmp_path, certificates) as cluster:
            yield cluster

    @pytest.mark.vault
    @each_cli
    def test_a_snapshot_is_saved_and_restored(
        self, cluster, address, api, cli, audited, secret, name
    ):
        assert api("POST", secret, {"value": "saved"}).status == 204
        cli(name, address, "operator raft snapshot save snapshot")
        assert api("POST", secret, {"value": "later"}).status == 204
        cli(name, address, "operator raft snapshot restore snapshot")
        wait_for_restore(cluster.nodes[0])
        assert api("GET", secret).body["data"] == {"value": "saved"}
        for operation in ("read", "update"):
            assert audited(operation, "sys/storage/raft/snapshot") == {"::1"}


@pytest.mark.vault
@pytest.mark.parametrize("version, seen", [
    ("v1", "127.0.0.7"), ("v2", "127.0.0.7"), ("off", "127.0.0.1")])
def test_curl_without_following_redirects(
    passthrough, discovery, curl, assert_written, version, seen
):
    run = passthrough(*discovery, "--passthrough-proxy-protocol", version, holds=True)
    output(*curl(run.passthrough_port, "127.0.0.7"))
    assert_written(seen)


@pytest.fixture
def look_up(api, certificates):
    """The status for a token that is bound to `cidr`, after `parts`; None if the port closes."""

    def bound_to(cidr):
        role = f"bound-{uuid.uuid4()}"
        api("POST", f"auth/token/roles/{role}", {
            "token_bound_cidrs": cidr, "allowed_policies": "app"})
        token = api("POST", f"auth/token/create/{role}").body["auth"]["client_token"]

        def call(port, *parts, source="127.0.0.1"):
            with socket.create_connection(("127.0.0.1", port), 30, (source, 0)) as raw:
                raw.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                try:
                    for part in parts:
                        raw.sendall(part)
                        time.sleep(0.01)  # Only makes it likely that the parts arrive apart.
                    context = certificates.client_context()
                    with context.wrap_socket(raw, server_hostname="localhost") as client:
                        client.sendall(
                            "GET /v1/auth/token/lookup-self HTTP/1.0\r\n"
                            f"X-Vault-Token: {token}\r\n\r\n".encode())
                        return int(client.recv(100).split()[1])
                except (ConnectionError, ssl.SSLError):
                    return None

        return call

    return bound_to


@pytest.mark.vault
@pytest.mark.parametrize("header", [proxy.v1(), proxy.v2()], ids=["v1", "v2"])
@pytest.mark.parametrize("balancer", [b"", proxy.v2(source="198.51.100.7")], ids=["direct", "lb"])
def test_a_client_cannot_choose_its_address(
    passthrough, discovery, cluster, look_up, header, balancer
):
    inbound = ("--proxy-protocol", "v2", "--proxy-protocol-from", "127.0.0.1") if balancer else ()
    port = passthrough(*discovery, *inbound, holds=True).passthrough_port
    call = look_up("192.0.2.0/24")
    assert call(cluster.nodes[0].port, header) == 200  # The node trusts this host's header.
    assert call(port, balancer) == 403
    for split in range(len(header)):
        assert call(port, balancer + header[:split], header[split:]) is None, split


@pytest.mark.vault
def test_by_default_a_client_does_not_get_our_address(redirector, discovery, look_up):
    run = redirector(
        "--bind", "127.0.0.1", "--passthrough-listen", "127.0.0.1:0", *discovery, holds=True,
        listeners=2)
    call = look_up("127.0.0.1/32")
    assert call(run.passthrough_port) == 200
    assert call(run.passthrough_port, source="127.0.0.7") == 403


@pytest.mark.vault
def test_certificate_login(address, api, cli, audited, tmp_path):
    authority = Authority(tmp_path / "clients")
    pair = authority.issue("web", extensions=CLIENT)
    role = {
        "certificate": authority.certificate.read_text(), "token_policies": "app",
        "token_bound_cidrs": "::1/128"}
    assert api("POST", "auth/cert/certs/web", role).status in (200, 204)
    token = cli(
        "vault", address,
        f"login -method=cert -token-only -client-cert={pair.certificate} -client-key={pair.key}",
        token="")
    found = api("POST", "auth/token/lookup", {"token": token.strip()}).body["data"]
    assert (found["meta"]["common_name"], found["policies"]) == ("web", ["app", "default"])
    assert audited("update", "auth/cert/login") == {"::1"}


# Sends a listening socket of its network namespace through standard input, and then waits.
NAMESPACE = """
import socket, subprocess
subprocess.run("ip link set lo up && ip address add 192.0.2.7 dev lo", shell=True, check=True)
channel, listener = socket.socket(fileno=0), socket.create_server(("127.0.0.1", 0))
socket.send_fds(channel, [b"."], [listener.fileno()])
channel.recv(1)
"""


@pytest.fixture
def namespace(stack):
    """A network namespace without routes: the prefix of a command in it, and a listener in it."""
    rights.NETWORK_NAMESPACE.require()
    ours, theirs = socket.socketpair()
    with theirs:
        holder = stack.enter_context(
            subprocess.Popen(["unshare", "--net", sys.executable, "-c", NAMESPACE], stdin=theirs))
    _, [descriptor], _, _ = socket.recv_fds(stack.enter_context(ours), 1, 1)
    return ("nsenter", "--target", str(holder.pid), "--net"), socket.socket(fileno=descriptor)


@pytest.mark.vault
def test_a_client_without_a_route_to_the_nodes(
    redirector, discovery, cluster, curl, namespace, assert_written
):
    inside, listener = namespace
    direct = subprocess.run(
        [*inside, *curl(cluster.nodes[0].port, "192.0.2.7")], capture_output=True)
    assert direct.returncode == 7  # CURLE_COULDNT_CONNECT
    with Handed(("http", listening()), ("passthrough", listener)) as handed:
        run = redirector(
            *discovery, "--passthrough-proxy-protocol", "v2", listeners=2, holds=True,
            **handed.options)
        output(*inside, *curl(run.passthrough_port, "192.0.2.7"))
    assert_written("192.0.2.7")


PAGE = """<!doctype html><script>
fetch(%s, {method: "POST", headers: {"X-Vault-Token": %s}, body: '{"value": "whole"}'})
  .then(response => response.status, String)
  .then(result => fetch("/", {method: "POST", body: result}))
</script>"""


class PageHandler(http.server.BaseHTTPRequestHandler):
    """Serves the server's `page`, and puts what that posts into its `results`."""

    def do_GET(self):
        self.send_response(200)
        self.send_header("Content-Type", "text/html")
        self.end_headers()
        self.wfile.write(self.server.page.encode())

    def do_POST(self):
        self.server.results.put(self.rfile.read(int(self.headers["Content-Length"])).decode())
        self.send_response(204)
        self.end_headers()


def public_key_pin(certificates) -> str:
    key = subprocess.check_output(
        ["openssl", "pkey", "-in", certificates.key, "-pubout", "-outform", "DER"])
    return base64.b64encode(hashlib.sha256(key).digest()).decode()


@pytest.mark.clients
def test_a_cross_origin_fetch_in_chromium(
    address, api, cluster, certificates, secret, assert_written, stack, tmp_path
):
    site = stack.enter_context(http.server.ThreadingHTTPServer(("127.0.0.1", 0), PageHandler))
    site.page = PAGE % (json.dumps(f"{address}/v1/{secret}"), json.dumps(cluster.root_token))
    site.results = queue.Queue()
    threading.Thread(target=site.serve_forever, daemon=True).start()
    stack.callback(site.shutdown)
    origin = f"http://127.0.0.1:{site.server_port}"
    assert api("POST", "sys/config/cors", {"allowed_origins": origin}).status in (200, 204)
    browser = stack.enter_context(subprocess.Popen(
        ["chromium", "--headless", "--no-sandbox", "--disable-gpu", "--no-proxy-server",
         "--disable-background-networking", "--remote-debugging-port=0",
         "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1, EXCLUDE ::1",
         f"--ignore-certificate-errors-spki-list={public_key_pin(certificates)}",
         f"--user-data-dir={tmp_path}/profile", origin],
        stdin=subprocess.DEVNULL, env=os.environ | {"HOME": str(tmp_path)}, start_new_session=True))
    stack.callback(os.killpg, browser.pid, signal.SIGKILL)
    assert site.results.get(timeout=120) == "204"
    assert_written("::1")


@pytest.fixture(scope="module")
def cluster_without_proxy_protocol(tmp_path_factory, certificates):
    with single_node(tmp_path_factory.mktemp("vault"), certificates) as cluster:
        cluster.serve()
        yield cluster


@pytest.mark.vault
@pytest.mark.parametrize("version", ["off", "v1", "v2"])
@pytest.mark.parametrize("which", ["cluster", "cluster_without_proxy_protocol"])
def test_diagnose_tries_the_header(request, binary, certificates, which, version):
    done = subprocess.run(
        [binary, "--diagnose", "--json", "--bind", "127.0.0.1", "--vault-cacert", certificates.ca,
         "--vault-addr", request.getfixturevalue(which).nodes[0].api,
         "--passthrough-listen", "127.0.0.1:0", "--passthrough-proxy-protocol", version],
        capture_output=True, timeout=60)
    [check] = [each for each in json.loads(done.stdout)["checks"] if each["check"] == "passthrough"]
    if which == "cluster" or version == "off":
        assert (done.returncode, check["status"]) == (0, "ok"), check
    else:
        assert (done.returncode, check["status"]) == (69, "fail"), check
        assert "proxy_protocol_behavior" in check["remedy"]

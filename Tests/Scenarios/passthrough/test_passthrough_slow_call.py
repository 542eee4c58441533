"""A relayed call gets its response although the active node of a real Vault stops or steps down.

Vault finishes its calls first, while its listener is closed or its health check blocks. If the
relay closed meanwhile, the backend would have created a credential that no client receives.
"""

import concurrent.futures
import http.server
import json
import signal
import threading
import time

import pytest

from harness import openbao, real
from harness.http import Connection

# Longer than both the probe timeout and the 5 s that a node with a successor gets.
CALL_SECONDS = 6
SECRET = "a-dynamic-credential"


class SlowConsul(http.server.ThreadingHTTPServer):
    """A fake backend for Vault's Consul secrets engine. It responds once `may_respond` is set."""

    def __init__(self):
        super().__init__(("127.0.0.1", 0), CreateToken)
        self.was_called = threading.Event()
        self.may_respond = threading.Event()


class CreateToken(http.server.BaseHTTPRequestHandler):
    def do_PUT(self):
        self.rfile.read(int(self.headers["Content-Length"]))
        self.server.was_called.set()
        self.server.may_respond.wait()
        body = json.dumps({"AccessorID": "accessor", "SecretID": SECRET}).encode()
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


@pytest.fixture
def backend():
    with SlowConsul() as backend:
        threading.Thread(target=backend.serve_forever).start()
        yield backend
        backend.may_respond.set()
        backend.shutdown()


@pytest.fixture
def cluster(backend, certificates, tmp_path):
    with openbao.Cluster(
        tmp_path, certificates, program=real.program("vault"), settings="disable_mlock = true"
    ) as cluster:
        active = cluster.serve()
        access = {"address": f"127.0.0.1:{backend.server_port}", "token": "management"}
        for path, body in [
            ("sys/mounts/consul", {"type": "consul"}), ("consul/config/access", access),
            ("consul/roles/slow", {"consul_policies": ["any"]}),
        ]:
            assert cluster.call(active, "POST", path, body).status == 204
        yield cluster


@pytest.mark.vault
@pytest.mark.parametrize("operation", ["stop", "step-down"])
def test_a_slow_call_is_delivered(passthrough, backend, cluster, certificates, operation):
    active = cluster.wait_for_active()
    run = passthrough(
        "--vault-addr", ",".join(node.api for node in cluster.nodes),
        "--vault-cacert", certificates.ca, holds=True)
    run.wait_for_event("active_node_changed")

    with (
        concurrent.futures.ThreadPoolExecutor(1) as pool,
        Connection(run.passthrough_port, tls=certificates.client_context()) as client,
    ):
        call = pool.submit(
            client.request, "GET", "/v1/consul/creds/slow", X_Vault_Token=cluster.root_token)
        assert backend.was_called.wait(60)
        if operation == "stop":
            active.process.send_signal(signal.SIGINT)
        else:
            cluster.step_down()
        time.sleep(CALL_SECONDS)
        run.wait_for_line(lambda line: "event=active_node_changed " in line and "node=none" in line)
        backend.may_respond.set()
        response = call.result()

    assert response.status == 200, response.body
    assert json.loads(response.body)["data"]["token"] == SECRET

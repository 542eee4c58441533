"""A real API server takes the commands of docs/fleet.md. It has no nodes, so no pod runs."""

import contextlib
import json
import os
import shutil
import subprocess

import pytest

from harness import handbook
from harness.polling import wait_until
from harness.ports import Port

PROGRAMS = handbook.REPOSITORY / ".tools/kubernetes/bin"
# What the Prometheus Operator would define. scripts/test-release checks against the real schema.
SERVICE_MONITOR = """
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: servicemonitors.monitoring.coreos.com}
spec:
  group: monitoring.coreos.com
  scope: Namespaced
  names: {kind: ServiceMonitor, plural: servicemonitors}
  versions:
    - name: v1
      served: true
      storage: true
      schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}
"""

pytestmark = pytest.mark.packaging


@pytest.fixture
def api_port(certificates, tmp_path):
    """Runs etcd and the API server, which knows the token `admin`."""
    shutil.copytree(certificates.directory, tmp_path, dirs_exist_ok=True)
    (tmp_path / "tokens").write_text("admin,admin,1,system:masters\n")
    with contextlib.ExitStack() as stack:
        api, etcd, peer = (stack.enter_context(contextlib.closing(Port())).number for _ in range(3))
        store = f"http://127.0.0.1:{etcd}"
        for command in (
            f"""etcd --listen-client-urls {store} --advertise-client-urls {store}
                --listen-peer-urls http://127.0.0.1:{peer}""",
            f"""kube-apiserver --etcd-servers {store} --bind-address 127.0.0.1 --secure-port {api}
                --advertise-address 192.0.2.1 --token-auth-file tokens
                --tls-cert-file chain.pem --tls-private-key-file key.pem
                --service-account-issuer test --service-account-key-file rsa-key.pem
                --service-account-signing-key-file rsa-key.pem""",
        ):
            program, *words = command.split()
            server = subprocess.Popen([PROGRAMS / program, *words], cwd=tmp_path)
            stack.callback(stack.enter_context(server).kill)
        yield api


@pytest.fixture
def shell(api_port, tmp_path):
    """Runs a script whose kubectl knows only this server, and returns its output."""

    def run(script, check=True):
        return subprocess.run(
            ["sh", "-ec", script], cwd=tmp_path, check=check, stdout=subprocess.PIPE, text=True,
            env={"PATH": f"{PROGRAMS}:{os.defpath}", "HOME": str(tmp_path)}).stdout

    run(f"""kubectl config set-cluster test --server https://127.0.0.1:{api_port}
            kubectl config set-cluster test --certificate-authority ca.pem
            kubectl config set-credentials admin --token admin
            kubectl config set-context test --cluster test --user admin
            kubectl config use-context test""")
    wait_until("the server", lambda: run("kubectl get --raw /readyz", False) == "ok", 240, 1)
    run(f"kubectl create namespace vault; echo '{SERVICE_MONITOR}' | kubectl apply -f -")
    wait_until("the new kind", lambda: "ServiceMonitor" in run("kubectl api-resources", False))
    return run


def test_the_secrets_have_what_the_pods_mount(shell, tmp_path):
    (tmp_path / "scripts").symlink_to(handbook.REPOSITORY / "scripts")
    shell("".join(handbook.blocks("fleet", "Kubernetes")))

    get = lambda what: json.loads(shell(f"kubectl -n vault get -o json {what}"))
    (volume,) = get("deployment/vault-redirector")["spec"]["template"]["spec"]["volumes"]
    for secret in (source["secret"] for source in volume["projected"]["sources"]):
        keys = {item["key"] for item in secret["items"]}
        assert keys == set(get(f"secret/{secret['name']}")["data"])
    assert get("servicemonitor/vault-redirector")
    ports = get("service/vault-redirector")["spec"]["ports"]
    assert {port["port"]: port["targetPort"] for port in ports} == {443: "https"}

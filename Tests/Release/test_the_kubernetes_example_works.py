"""The example fits the schemas, and the image does what its arguments and its probes expect."""

import contextlib
import json
import socket

import kubernetes_validate
import pytest
import yaml
from cloudcoil.models.prometheus_operator.v1 import ServiceMonitor

from harness import handbook
from harness.certs import REPOSITORY
from harness.http import Connection
from harness.network import private_network
from harness.polling import wait_until
from harness.vault import StandInVault
from support import NODES, SERVICE, Headless, encoded, said

EXAMPLE = REPOSITORY / "scripts/deploy/kubernetes"
OBJECTS = list(yaml.safe_load_all((EXAMPLE / "vault-redirector.yaml").read_text()))
MONITOR = yaml.safe_load((EXAMPLE / "service-monitor.yaml").read_text())
DEPLOYMENT, PUBLIC, METRICS, BUDGET = OBJECTS
POD = DEPLOYMENT["spec"]["template"]
(CONTAINER,) = POD["spec"]["containers"]
CLUSTER_ID = "blue"
FILLED_ARGS = [word + CLUSTER_ID if word == "--cluster-id=" else word for word in CONTAINER["args"]]
OPTIONS = dict(word.partition("=")[::2] for word in CONTAINER["args"])
PORTS = {port["name"]: port["containerPort"] for port in CONTAINER["ports"]}
HELM_VALUES = yaml.safe_load(*handbook.blocks("fleet", "Kubernetes", "yaml"))
PASSTHROUGH = yaml.safe_load(*handbook.blocks("fleet", "The CSI provider", "yaml"))
# The address family, its type of DNS record, and the pods' addresses: ours, then Vault's.
NETWORKS = {
    "ipv4": (socket.AF_INET, 1, ["192.0.2.30", "192.0.2.31", "192.0.2.32"]),
    "ipv6-only": (socket.AF_INET6, 28, ["2001:db8::30", "2001:db8::31", "2001:db8::32"])}


@pytest.mark.parametrize("version", ["1.27", "1.30"])
def test_the_schemas_accept_it(version):
    for each in OBJECTS:
        kubernetes_validate.validate(each, version, strict=True)
    with pytest.raises(kubernetes_validate.ValidationError):
        kubernetes_validate.validate({**BUDGET, "spec": {"maxAway": 1}}, version, strict=True)


def test_the_operator_knows_every_field_of_the_monitor():
    known = ServiceMonitor.model_validate(MONITOR).model_dump(by_alias=True, exclude_unset=True)
    assert known == MONITOR


def test_its_parts_fit_together(image):
    labels = POD["metadata"]["labels"]
    assert PUBLIC["spec"]["selector"] == METRICS["spec"]["selector"] == labels
    assert DEPLOYMENT["spec"]["selector"] == BUDGET["spec"]["selector"] == {"matchLabels": labels}
    assert MONITOR["spec"]["selector"] == {"matchLabels": METRICS["metadata"]["labels"]}
    stop = int(OPTIONS["--drain-delay"]) + int(OPTIONS["--shutdown-timeout"])
    assert stop < POD["spec"]["terminationGracePeriodSeconds"]
    resources = CONTAINER["resources"]
    assert resources["requests"]["memory"] == resources["limits"]["memory"] == "512Mi"
    mounted = {
        f"{CONTAINER['volumeMounts'][0]['mountPath']}/{item['path']}"
        for source in POD["spec"]["volumes"][0]["projected"]["sources"]
        for item in source["secret"]["items"]}
    assert mounted == {value for value in OPTIONS.values() if value.startswith("/")}
    tag = json.loads(said("skopeo", "inspect", image))["Labels"]["org.opencontainers.image.version"]
    assert CONTAINER["image"].endswith(f":{tag}")


def test_a_pod_does_not_start_without_a_cluster_id(container):
    run = container(*CONTAINER["args"], port_from_environment=True, holds=True, listeners=0)
    assert run.wait() == 64
    assert "--cluster-id: the value is empty" in run.log.read_text()


@pytest.fixture(params=NETWORKS)
def pods(request, certificates, monkeypatch):
    """Yields our pod's address, and Vault's pods by api_addr. Request it before `container`."""
    family, record, (own, *addresses) = NETWORKS[request.param]
    packed = [socket.inet_pton(family, address) for address in addresses]
    monkeypatch.setattr(Headless, "records", {
        (encoded(SERVICE), record): packed,
        **{(encoded(name), record): [one] for name, one in zip(NODES.values(), packed)}})
    monkeypatch.setattr("harness.vault._Server.address_family", family)
    api_addr = HELM_VALUES["server"]["ha"]["apiAddr"]
    with private_network(eth0=[own, *addresses]), contextlib.ExitStack() as stack:
        yield own, {
            api_addr.replace("$(VAULT_K8S_POD_NAME)", f"vault-{number}"):
                stack.enter_context(StandInVault(certificates, 429, host=address, port=8200))
            for number, address in enumerate(addresses)}


def test_a_pod_follows_a_failover_and_answers_its_probes(pods, container, certificates):
    address, vault = pods
    nodes = vault.values()
    for node in nodes:
        node.cluster_id = CLUSTER_ID
    run = container(
        *FILLED_ARGS, *PASSTHROUGH["args"], port_from_environment=True, holds=True,
        mode=POD["spec"]["volumes"][0]["projected"]["defaultMode"])
    for listener in ("health", "admin", "passthrough"):
        run.wait_for_line(f"listener={listener}")

    def get(port: str | int, path: str, **options):
        # The kubelet connects to the pod's address, which is not 127.0.0.1.
        with Connection(PORTS.get(port, port), address, **options) as connection:
            return connection.request("GET", path)

    def probe(name: str) -> int:
        return get(**CONTAINER[name]["httpGet"]).status

    with Connection(PORTS[CONTAINER["startupProbe"]["tcpSocket"]["port"]], address):
        pass
    redirect, passthrough = (
        port["targetPort"] for port in PUBLIC["spec"]["ports"] + PASSTHROUGH["ports"])
    for api_addr, active in vault.items():
        seen = len(run.lines)
        for node in nodes:
            node.status, node.leader = 200 if node is active else 429, api_addr
        run.wait_for_line(f"to={api_addr}", after=seen)
        response = get(redirect, "/v1/x", tls=certificates.client_context())
        assert response["Location"] == f"{api_addr}/v1/x"
        # Only the active node responds with 200.
        assert get(passthrough, "/v1/sys/health", tls=certificates.client_context()).status == 200
        assert (probe("readinessProbe"), probe("livenessProbe")) == (200, 200)

    (endpoint,) = MONITOR["spec"]["endpoints"]
    targets = {port["name"]: port["targetPort"] for port in METRICS["spec"]["ports"]}
    assert b"\nvault_redirector_" in get(targets[endpoint["port"]], endpoint["path"]).body

    for node in nodes:
        node.status = 503
    wait_until("a sealed Vault to make it unready", lambda: probe("readinessProbe") == 503, 120)
    assert probe("livenessProbe") == 200
    assert run.stop() == 0

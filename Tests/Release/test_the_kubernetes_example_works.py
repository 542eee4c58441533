"""The example fits the schemas, and the image does what its arguments and its probes expect."""

import json

import kubernetes_validate
import pytest
import yaml
from cloudcoil.models.prometheus_operator.v1 import ServiceMonitor

from harness.certs import REPOSITORY
from harness.http import Connection
from harness.polling import wait_until
from support import NODES, said

EXAMPLE = REPOSITORY / "scripts/deploy/kubernetes"
OBJECTS = list(yaml.safe_load_all((EXAMPLE / "vault-redirector.yaml").read_text()))
MONITOR = yaml.safe_load((EXAMPLE / "service-monitor.yaml").read_text())
DEPLOYMENT, PUBLIC, METRICS, BUDGET = OBJECTS
POD = DEPLOYMENT["spec"]["template"]
(CONTAINER,) = POD["spec"]["containers"]
OPTIONS = dict(word.partition("=")[::2] for word in CONTAINER["args"])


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
    mounted = {
        f"{CONTAINER['volumeMounts'][0]['mountPath']}/{item['path']}"
        for source in POD["spec"]["volumes"][0]["projected"]["sources"]
        for item in source["secret"]["items"]}
    assert mounted == {value for value in OPTIONS.values() if value.startswith("/")}
    tag = json.loads(said("skopeo", "inspect", image))["Labels"]["org.opencontainers.image.version"]
    assert CONTAINER["image"].endswith(f":{tag}")


def test_a_pod_follows_a_failover_and_answers_its_probes(container, nodes, certificates):
    # Only the ports differ from the example: the kernel chooses them.
    numbers = [OPTIONS[flag].split(":")[-1] for flag in ("--port", "--health-listen", "--admin")]
    words = " ".join(CONTAINER["args"])
    for number in numbers:
        words = words.replace(number, "0")
    run = container(
        *words.replace(":8200", f":{nodes[0].port}").split(), port_from_environment=True,
        holds=True, mode=POD["spec"]["volumes"][0]["projected"]["defaultMode"])
    run.wait_for_line("listener=health")
    run.wait_for_line("listener=admin")
    chosen = dict(zip(map(int, numbers), (run.port, run.health_port, run.admin_port)))
    ports = {port["name"]: chosen[port["containerPort"]] for port in CONTAINER["ports"]}

    def get(port: str, path: str, **options):
        # The kubelet connects to the pod's address, which is not 127.0.0.1.
        with Connection(ports[port], "127.0.1.30", **options) as connection:
            return connection.request("GET", path)

    def probe(name: str) -> int:
        return get(**CONTAINER[name]["httpGet"]).status

    with Connection(ports[CONTAINER["startupProbe"]["tcpSocket"]["port"]]):
        pass
    for active, name in zip(nodes, NODES.values()):
        seen = len(run.lines) if active is nodes[1] else 0
        for node in nodes:
            node.status = 200 if node is active else 429
        run.wait_for_line(f"to=https://{name}:", after=seen)
        port = PUBLIC["spec"]["ports"][0]["targetPort"]
        response = get(port, "/v1/x", tls=certificates.client_context())
        assert response["Location"] == f"https://{name}:{active.port}/v1/x"
        assert (probe("readinessProbe"), probe("livenessProbe")) == (200, 200)

    (endpoint,) = MONITOR["spec"]["endpoints"]
    targets = {port["name"]: port["targetPort"] for port in METRICS["spec"]["ports"]}
    assert b"\nvault_redirector_" in get(targets[endpoint["port"]], endpoint["path"]).body

    for node in nodes:
        node.status = 503
    wait_until("a sealed Vault to make it unready", lambda: probe("readinessProbe") == 503, 60)
    assert probe("livenessProbe") == 200
    assert run.stop() == 0

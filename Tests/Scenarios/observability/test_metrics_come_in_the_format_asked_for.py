"""/metrics in Prometheus' text format or in OpenMetrics 1.0, as the client's own parser reads
them."""

import contextlib

import pytest
from prometheus_client import parser as prometheus
from prometheus_client.openmetrics import parser as openmetrics

from harness.http import Connection
from harness.metrics import check_format, scrape


def get(run, accept: str):
    with Connection(run.admin_port) as connection:
        return connection.request("GET", "/metrics", Accept=accept)


@pytest.mark.parametrize("accept", ["application/openmetrics-text; version=1.0.0", "*/*"])
def test_metrics_come_as_the_client_asks(serving, dial, accept):
    run = serving()
    with dial(run) as client:
        client.request("GET", "/v1/x")
    response = get(run, accept)
    text = response.body.decode()
    if accept == "*/*":
        assert response["Content-Type"] == "text/plain; version=0.0.4"
        check_format(text)
        families = list(prometheus.text_string_to_metric_families(text))
    else:
        assert response["Content-Type"] == (
            "application/openmetrics-text; version=1.0.0; charset=utf-8")
        families = list(openmetrics.text_string_to_metric_families(text))
    found = {sample.name: sample.value for family in families for sample in family.samples}
    assert found["vault_redirector_tls_handshake_wait_seconds_count"] == 1
    assert found["process_resident_memory_bytes"] > 1 << 20


def test_the_process_is_measured(serving, dial):
    run = serving()
    before = scrape(run)
    with contextlib.ExitStack() as stack:
        for _ in range(20):
            stack.enter_context(dial(run)).request("GET", "/v1/x")
        after = scrape(run)
    # Connections to the node come and go.
    assert 15 <= after("process_open_fds") - before("process_open_fds") <= 25
    assert after("process_cpu_seconds_total") > before("process_cpu_seconds_total") > 0
    assert after("process_virtual_memory_bytes") > after("process_resident_memory_bytes") > 1 << 20
    assert after("process_max_fds") >= 1024
    assert after("process_start_time_seconds") == before("process_start_time_seconds") > 1e9

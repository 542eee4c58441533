"""A client whose hold has expired loses its connection, so that its retry can go elsewhere."""

import pytest

from harness.http import Connection
from harness.pooling import KeptConnection
from harness.roundrobin import RoundRobin
from harness.vault import StandInVault


@pytest.fixture
def without_target(redirector, certificates):
    with StandInVault(certificates, 429) as standby:
        yield lambda hold: redirector(
            "--bind", "127.0.0.1", "--vault-addr", standby.origin,
            "--vault-cacert", certificates.ca, "--hold", hold)


def test_pooled_client_leaves_a_redirector_that_has_no_target(without_target, serving, tmp_path):
    ports = [without_target("0.3").port, serving(tls=False).port]
    with (RoundRobin(tmp_path, ports) as balancer,
          KeptConnection(lambda: Connection(balancer.port)) as client):
        statuses = [client.request("POST", "/v1/a", b"{}").status for _ in range(4)]
    assert statuses == [503, 307, 307, 307]


def test_redirect_to_a_node_that_is_still_suspect_closes_too(serving, dial):
    run = serving("--hold", "0.3")
    with dial(run) as connection, Connection(run.admin_port) as admin:
        assert admin.request("POST", "/pause").status == 200
        response = connection.request("GET", "/v1/a")
        assert (response.status, response["Connection"]) == (307, "close")


@pytest.mark.parametrize(("hold", "path"), [("0", "/v1/a"), ("0.3", "/vault-redirector-health")])
def test_503_without_a_hold_keeps_its_connection(without_target, dial, hold, path):
    with dial(without_target(hold)) as connection:
        assert [connection.request("GET", path).status for _ in range(2)] == [503, 503]

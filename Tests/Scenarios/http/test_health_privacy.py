"""Anyone may read the health document, so only /status shows standbys and discovery errors."""

import json

from harness.consul import entry
from harness.http import Connection
from harness.polling import wait_until

KEYS_OF_0_2_0 = {
    "healthy", "application", "version", "source", "consul_host_port", "active_vault",
    "last_consul_poll"}
ERROR = "rpc error from consul-server-7"


def assert_health_is_private(run, *secrets: str):
    for port in (run.port, run.health_port, run.admin_port):
        with Connection(port) as connection:
            response = connection.request("GET", "/vault-redirector-health")
        text = response.body.decode()
        assert [secret for secret in secrets if secret in text] == []
        document = json.loads(text)
        assert document.keys() == KEYS_OF_0_2_0 | {"since", "discovery"}
        assert document["discovery"].keys() == {"source", "state", "age_seconds"}
        assert (response.status, document["active_vault"]) == (200, "127.0.1.1:8200")


def test_only_status_shows_standbys_and_the_last_error(watch, consul):
    standby = entry("vault-b", "127.0.1.2", tags=("standby",))
    consul.set([entry("vault-a", "127.0.1.1"), standby])
    watching = watch("-I", "--health-listen", "127.0.0.1:0", "--health-stale", "0", listeners=3)
    watching.follow("127.0.1.1")
    nodes = wait_until("the nodes", lambda: watching.status()["nodes"])
    assert [(node["name"], node["address"], node["state"]) for node in nodes] == [
        ("vault-a", "127.0.1.1:8200", "active"), ("vault-b", "127.0.1.2:8200", "standby")]
    assert_health_is_private(watching.run, "vault-b", "127.0.1.2", "standby")

    consul.status(500, ERROR)
    assert ERROR in wait_until("the error", lambda: watching.status()["discovery"]["last_error"])
    assert_health_is_private(watching.run, "vault-b", "127.0.1.2", "standby", ERROR)

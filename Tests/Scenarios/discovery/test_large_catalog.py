"""Every admin endpoint responds while Consul lists as many instances as the manual allows."""

import pytest

from harness.consul import entry
from harness.http import Connection
from harness.metrics import scrape
from harness.polling import wait_until


@pytest.mark.parametrize("domain", ["eu-central-1.compute.internal", ".".join(["x" * 58] * 4)],
                         ids=["EC2", "longest"])
def test_admin_endpoints_at_the_limit(watch, consul, certificates, domain):
    # The resolver is never asked: --allow-target excludes every name.
    consul.set([
        entry(f"ip-10-100-{number // 250}-{number % 250}.{domain}", port=10_000 + number,
              tags=("standby",))
        for number in range(1000)])
    run = watch("--verify-target", "--vault-cacert", certificates.ca,
                "--allow-target", "vault.example.com")
    wait_until("the list", lambda: run.status()["nodes"])
    assert scrape(run.run)("vault_nodes", state="standby") == 1000
    for path, status in {
            "/": 200, "/status": 200, "/livez": 200, "/readyz": 503,
            "/vault-redirector-health": 503}.items():
        with Connection(run.run.admin_port) as connection:
            assert connection.request("GET", path).status == status, path

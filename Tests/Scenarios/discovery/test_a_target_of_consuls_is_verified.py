"""--verify-target: Consul proposes nodes, and only one that says 200 over verified TLS is taken."""

import pytest

from harness.certs import Certificates
from harness.consul import entry
from harness.log import event
from harness.polling import wait_until
from harness.vault import StandInVault


@pytest.fixture
def a(certificates):
    with StandInVault(certificates) as vault:
        yield vault


@pytest.fixture
def verifying(watch, certificates):
    def start(*arguments):
        return watch(
            "-I", "--verify-target", "--vault-cacert", certificates.ca, "--probe-interval", "0.2",
            *arguments)

    return start


def at(vault: StandInVault, name: str, **options) -> dict:
    return entry(name, port=vault.port, **options)


def goes_to(watching, vault: StandInVault | None):
    origin = vault and vault.origin
    wait_until(f"the redirect to {origin}", lambda: watching.origin() == origin)


def test_only_one_that_says_it_is_active(verifying, consul, a):
    a.status = 429
    consul.set([at(a, "vault-a")])
    watching = verifying()
    wait_until("probes", lambda: a.requests >= 3)
    assert watching.origin() is None
    a.status = 200
    goes_to(watching, a)
    a.status = 503
    goes_to(watching, None)


def test_only_over_tls_that_is_verified(watch, consul, certificates, a, tmp_path):
    other = Certificates.make(tmp_path / "other")
    consul.set([at(a, "vault-a")])
    watching = watch("-v", "-I", "--verify-target", "--vault-cacert", other.ca)
    watching.run.wait_for_line(event("node_state_changed", "untrusted"))
    assert watching.origin() is None
    assert a.requests == 0

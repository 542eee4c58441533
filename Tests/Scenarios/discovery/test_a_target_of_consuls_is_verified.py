"""--verify-target: Consul proposes nodes, and only one that says 200 over verified TLS is taken."""

import pytest

from harness.certs import Certificates
from harness.consul import entry
from harness.log import event
from harness.polling import wait_until
from harness.vault import StandInVault

STANDBY = ("standby", "initialized")


@pytest.fixture
def a(certificates):
    with StandInVault(certificates) as vault:
        yield vault


@pytest.fixture
def b(certificates):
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


@pytest.mark.parametrize("newer", ["liar", "honest"])
def test_in_a_split_the_one_that_says_200(verifying, consul, a, b, newer):
    a.status = 429
    consul.set([
        at(a, "liar", modify_index=20 if newer == "liar" else 10),
        at(b, "honest", modify_index=20 if newer == "honest" else 10)])
    watching = verifying()
    goes_to(watching, b)
    watching.run.wait_for_event("multiple_active_nodes")
    assert watching.metrics()("active_candidates") == 1

    # The other way round; only the nodes' own answers change.
    b.status = 429
    a.status = 200
    goes_to(watching, a)


def test_a_new_one_is_adopted_when_it_is_ready(verifying, consul, a, b):
    b.status = 429
    consul.set([at(a, "vault-a"), at(b, "vault-b", tags=STANDBY)])
    watching = verifying()
    goes_to(watching, a)

    # Consul names the new node too early: the node's own answer decides.
    watching.hear(
        consul.set, [at(a, "vault-a", tags=STANDBY), at(b, "vault-b", modify_index=20)])
    seen = b.requests
    wait_until("probes", lambda: b.requests >= seen + 3)
    assert watching.origin() == a.origin
    a.status, b.status = 429, 200
    goes_to(watching, b)


def test_while_consul_is_silent_the_nodes_own_word_moves_us(verifying, consul, a, b):
    b.status = 429
    consul.set([at(a, "vault-a"), at(b, "vault-b", tags=STANDBY)])
    watching = verifying("--stale-limit", "8")
    goes_to(watching, a)
    consul.refuse()
    watching.run.wait_for_event("discovery_failed")
    a.status, b.status = 429, 200
    goes_to(watching, b)
    assert watching.health()[1]["discovery"]["state"] == "silent"

    # The nodes still answer, so the limit for stale data does not apply.
    wait_until("the limit to be over", lambda: watching.health()[1]["discovery"]["age_seconds"] > 8)
    assert watching.origin() == b.origin
    b.status = 503
    goes_to(watching, None)
    a.status = 200
    goes_to(watching, a)

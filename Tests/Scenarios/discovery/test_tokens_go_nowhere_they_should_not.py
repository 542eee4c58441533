"""What protects tokens: --allow-target, and no redirect to our own listeners or in a loop."""

import pytest

from harness.consul import entry
from harness.polling import wait_until


@pytest.mark.parametrize("patterns, good, evil", [
    (("vault-?",), "vault-a", "evil"),
    (("*.vault.example.com", "vault-a"), "x.vault.example.com", "vault.example.com"),
    (("VAULT-*",), "vault-a", "evil.vault-a"),
])
def test_only_allowed_names(watch, consul, patterns, good, evil):
    consul.set([entry(good)])
    watching = watch(*(word for pattern in patterns for word in ("--allow-target", pattern)))
    watching.follow(good)

    # No other node is active: the last good one stays. The refusal is logged once, and counted.
    for _ in range(3):
        watching.hear(consul.set, [entry(evil, modify_index=99)])
    assert watching.node() == good
    line = watching.run.wait_for_event("target_refused")
    assert f"{evil}:8200 is outside --allow-target" in line
    assert sum("event=target_refused" in line for line in watching.run.lines) == 1
    assert watching.metrics()("discovery_refused_targets_total") == 1

    # Another node is active: it is chosen, however old its registration is.
    consul.set([entry(evil, modify_index=99), entry("vault-b" if good == "vault-a" else good)])
    watching.follow("vault-b" if good == "vault-a" else good)


def test_only_allowed_addresses(watch, consul):
    consul.set([entry("vault-a", address="10.1.2.3")])
    watching = watch("-I", "--allow-target", "10.1.0.0/16", "--allow-target", "fd00::/8")
    watching.follow("10.1.2.3")
    watching.hear(consul.set, [entry("vault-b", address="10.2.0.1")])
    assert watching.node() == "10.1.2.3"
    consul.set([entry("vault-c", address="fd00::1")])
    wait_until("the IPv6 one", lambda: watching.origin() == "https://[fd00::1]:8200")


def test_nobody_when_the_first_is_refused(watch, consul):
    consul.set([entry("evil")])
    watching = watch("--allow-target", "vault-*")
    watching.run.wait_for_event("target_refused")
    assert watching.origin() is None
    assert watching.metrics()("active_node_known") == 0


@pytest.mark.parametrize("host", ["127.0.0.1", "127.0.0.2", "localhost", "::1"])
def test_never_our_own_listener(redirector, consul, dial, host):
    run = redirector("--admin", "127.0.0.1:0", "-S", "-I", consul.address, listeners=2)
    with dial(run) as connection:
        consul.set([entry("vault-a", address=host, port=run.port)])
        run.wait_for_event("target_refused")
        assert connection.request("GET", "/v1/x").status == 503
        consul.set([entry("vault-a", address=host, port=run.port % 65535 + 1)])
        wait_until(
            "another port to be fine", lambda: connection.request("GET", "/v1/x").status == 307)


@pytest.mark.parametrize("name", ["admin", "health"])
def test_never_a_listener_for_operators(watch, consul, name):
    watching = watch("-I", "--health-listen", "127.0.0.1:0", listeners=3)
    [port] = [listener.port for listener in watching.run.listeners if listener.name == name]
    consul.set([entry("vault-a", address="127.0.0.1", port=port)])
    watching.run.wait_for_event("target_refused")
    assert watching.origin() is None


def test_a_request_that_came_back_is_a_loop(watch, consul, dial):
    consul.set([entry("vault.example.com", port=443)])
    watching = watch()
    watching.follow("vault.example.com")
    with dial(watching.run) as connection:

        def status(host: str) -> int:
            connection.send(f"GET /v1/x HTTP/1.1\r\nHost: {host}\r\n\r\n".encode())
            return connection.response().status

        assert status("vault.example.com") == 508
        assert status("Vault.Example.com:443") == 508
        assert status("vault.example.com:8200") == 307
        assert status("other.example.com") == 307
    assert watching.run.stop() == 0  # The log is complete now.
    lines = [line for line in watching.run.lines if "level=error" in line or "loop" in line.lower()]
    assert len(lines) == 1, lines


def test_an_argument_that_takes_tls_from_consul_is_warned_of(redirector):
    variables = {"CONSUL_HTTP_ADDR": "https://127.0.0.1:2"}
    run = redirector("127.0.0.1:1", environment=variables)
    assert "is queried without TLS" in run.wait_for_event("config_warning")


def test_one_name_for_all_targets_is_warned_of(redirector):
    variables = {"VAULT_TLS_SERVER_NAME": "vault.example.com"}
    run = redirector("-S", "--verify-target", "127.0.0.1:1", environment=variables)
    assert "any host passes that relays the probe" in run.wait_for_event("config_warning")

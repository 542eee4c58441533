"""Requests that real clients send, and that a Vault standby redirects."""

import pytest

from harness.consul import entry
from harness.http import Connection

EVENTS = "/v1/sys/events/subscribe/kv?json=true"


@pytest.mark.parametrize("flags, scheme", [(["-S"], "wss"), ([], "ws")])
def test_a_websocket_handshake_gets_a_websocket_url(redirector, consul, flags, scheme):
    consul.set([entry("vault-a", port=8200)])
    run = redirector("--bind", "127.0.0.1", *flags, consul.address, holds=True)
    with Connection(run.port) as client:
        response = client.request("GET", EVENTS, Connection="Upgrade", Upgrade="WebSocket")
        assert response["Location"] == f"{scheme}://vault-a:8200{EVENTS}"
        response = client.request("GET", EVENTS, Connection="Upgrade", Upgrade="h2c")
        assert response["Location"].startswith("http")


@pytest.mark.parametrize("host", ["", " ", " fd00::1:8200", " [fe80::1%eth0]:8200", " :8200"])
def test_any_host_is_served_on_every_listener(serving, host):
    run = serving("--health-listen", "127.0.0.1:0", tls=False, listeners=3)
    requests = [(each.port, "/vault-redirector-health", 200) for each in run.listeners]
    requests.append((run.port, "/v1/x", 307))
    if not host.strip():
        requests.append((run.admin_port, "/metrics", 200))
    for port, path, status in requests:
        with Connection(port) as client:
            client.send(f"GET {path} HTTP/1.1\r\nHost:{host}\r\n\r\n".encode())
            assert client.response().status == status


@pytest.mark.parametrize("target, location", [
    ("/v1/secret/data/café".encode(), "/v1/secret/data/caf%C3%A9"),
    ("/v1/a%20b?q=€&r=%41".encode(), "/v1/a%20b?q=%E2%82%AC&r=%41"),
    (b"/" + 16_000 * b"\xff", "/" + 16_000 * "%FF"),
], ids=["path", "query", "longest"])
def test_non_ascii_bytes_are_percent_encoded(serving, dial, vault, transport, target, location):
    with dial(serving(tls=transport == "tls")) as client:
        client.send(b"GET " + target + b" HTTP/1.1\r\nHost: a\r\n\r\n")
        assert client.response()["Location"] == vault.origin + location


def test_spaces_and_control_bytes_are_refused(serving, dial):
    run = serving()
    for target in ("/é a", "/é\ta", "/é\x00", "/é\x7f"):
        with dial(run) as client:
            client.send(f"GET {target} HTTP/1.1\r\nHost: a\r\n\r\n".encode())
            assert client.response().status == 400

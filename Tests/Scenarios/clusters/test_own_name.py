"""A real Vault on a host whose name comes from nss-myhostname, with every local address.

The host has container bridges, which the resolver lists first, and their link-local addresses.
"""

import contextlib
import json
import subprocess

import pytest

from harness import real, rights
from harness.certs import REPOSITORY, Certificates
from harness.consul import StandInConsul, entry
from harness.http import Connection
from harness.network import private_network
from harness.polling import wait_until

pytestmark = pytest.mark.vault

NAME = "vault-a"
OWN, PEER, CLIENT = "192.0.2.1", "192.0.2.2", "127.0.0.7"
ORIGIN = f"https://{NAME}:8200"
# Nothing runs at PEER, which is on this host's link.
MODES = {
    "seed-by-address": ["--vault-seed", f"https://{OWN}:8200,https://{PEER}:8200"],
    "seed-by-name": ["--vault-seed", f"{ORIGIN},https://{PEER}:8200"],
    "addresses": ["--vault-addr", f"{ORIGIN},https://{PEER}:8200"],
    "consul": ["-S", "--verify-target", "127.0.0.1:8500"],
    "consul-without-probes": ["-S", "127.0.0.1:8500"]}


@pytest.fixture(scope="module")
def named(tmp_path_factory):
    return Certificates.make(tmp_path_factory.mktemp("named"), NAME, OWN)


@pytest.fixture(scope="module")
def own_name(tmp_path_factory):
    """The prefix for a command on that host."""
    rights.UTS_NAMESPACE.require()
    switch = tmp_path_factory.mktemp("nss") / "nsswitch.conf"
    switch.write_text("hosts: myhostname\n")
    script = f'hostname {NAME} && mount --bind "$0" /etc/nsswitch.conf && exec "$@"'
    return ("env", f"LD_LIBRARY_PATH={REPOSITORY}/.tools/myhostname",
            *rights.own_mounts(), "--uts", "sh", "-c", script, str(switch))


def call(named, method, path, body=None, port=8200, host=OWN, source=None, **fields):
    with Connection(port, host, named.client_context(), server_hostname=NAME,
                    source=source) as connection:
        return connection.request(
            method, f"/v1/{path}", json.dumps(body).encode() if body else b"", **fields)


@pytest.fixture(scope="module", params=[OWN, "0.0.0.0"], ids=["one-address", "all-addresses"])
def token(request, named, own_name, tmp_path_factory):
    """Starts the host and its Vault. The token is valid only from CLIENT."""
    directory = tmp_path_factory.mktemp("vault")
    (directory / "vault.json").write_text(json.dumps({
        "api_addr": ORIGIN, "cluster_addr": f"https://{OWN}:8201", "disable_mlock": True,
        "storage": {"inmem_ha": {}}, "ui": True,
        "listener": [{"tcp": {
            "address": f"{request.param}:8200", "tls_cert_file": str(named.chain),
            "tls_key_file": str(named.key), "proxy_protocol_behavior": "allow_authorized",
            "proxy_protocol_authorized_addrs": [OWN, PEER]}}]}))
    bridges = {f"docker{n}": [f"172.17.{n}.1/24", f"fe80::{n + 1}/64"] for n in range(32)}
    with contextlib.ExitStack() as stack:
        stack.enter_context(private_network(**bridges, lan=[f"{OWN}/24"]))
        listed = subprocess.check_output([*own_name, "getent", "ahosts", NAME], text=True)
        assert "fe80::" in listed and listed.index("172.17.0.1") < listed.index(OWN), listed
        server = subprocess.Popen(
            [real.program("vault"), "server", "-config", directory / "vault.json"],
            stdout=stack.enter_context((directory / "log").open("w")), stderr=subprocess.STDOUT)
        stack.callback(server.wait)
        stack.callback(server.kill)

        def health():
            with contextlib.suppress(OSError):
                return call(named, "GET", "sys/health").status

        wait_until("Vault's start", health)
        shares = {"secret_shares": 1, "secret_threshold": 1}
        keys = json.loads(call(named, "PUT", "sys/init", shares).body)
        call(named, "PUT", "sys/unseal", {"key": keys["keys"][0]})
        wait_until("an active node", lambda: health() == 200)
        root = {"X_Vault_Token": keys["root_token"]}
        call(named, "POST", "auth/token/roles/bound", {"token_bound_cidrs": [CLIENT]}, **root)
        created = call(named, "POST", "auth/token/create/bound", {"ttl": "1h"}, **root)

        consul = StandInConsul()
        consul.port = 8500
        stack.enter_context(consul)
        consul.set([entry(NAME, address=OWN), entry("vault-b", address=PEER, tags=("standby",))])
        yield json.loads(created.body)["auth"]["client_token"]


@pytest.mark.parametrize("mode", MODES)
def test_redirects_name_the_node_and_relays_keep_the_client(
    token, named, own_name, redirector, mode,
):
    run = redirector(
        "--bind", "127.0.0.1", "--passthrough-listen", "127.0.0.1:0", "--vault-cacert", named.ca,
        "--passthrough-proxy-protocol", "v2", "--hold", "10", *MODES[mode], listeners=2,
        prefix=own_name)
    run.wait_for_event("active_node_changed")
    with Connection(run.port) as client:
        assert client.request("GET", "/v1/a")["Location"] == f"{ORIGIN}/v1/a"

    def status_from(source):
        return call(named, "GET", "sys/key-status", port=run.passthrough_port, host="127.0.0.1",
                    source=source, X_Vault_Token=token).status

    assert (status_from(CLIENT), status_from("127.0.0.8")) == (200, 403)

"""Through the redirector, a client's command has its effect in Vault, or fails with our error."""

import asyncio
import contextlib
import io
import json
import os
import ssl
import subprocess
import types
import uuid

import hvac
import pytest

from harness import agent, openbao, real
from harness.http import Connection
from harness.log import event
from harness.metrics import scrape
from harness.polling import wait_until
from harness.ports import Port
from harness.status import Page, status

pytestmark = pytest.mark.vault

OURS = "vault-redirector refused this request"
CREATE = "/v1/auth/token/create"
SNAPSHOT = "/v1/sys/storage/raft/snapshot"
CLI = {"User_Agent": "Go-http-client/1.1", "X_Vault_Request": "true"}
RELAYS = [(name, mode) for name in ("vault", "bao") for mode in ("agent", "proxy")]


def program(name):
    return openbao.binary() if name == "bao" else real.program("vault")


@pytest.fixture(scope="module")
def cluster(tmp_path_factory, certificates):
    scratch = tmp_path_factory.mktemp("vault")
    with openbao.Cluster(
        scratch, certificates, size=1, program=program("vault"), settings="disable_mlock = true"
    ) as cluster:
        node = cluster.serve()
        for path, body in {
            "sys/auth/approle": {"type": "approle"},
            "sys/auth/userpass": {"type": "userpass"},
            "sys/mounts/kv": {"type": "kv", "options": {"leased_passthrough": "true"}},
            "sys/mounts/static": {"type": "kv"},
            "sys/policies/acl/app": {"policy": 'path "*" { capabilities = ["read"] }'},
            "auth/approle/role/app": {"token_policies": "app", "token_ttl": "1h"},
            "static/a": {"value": "seen"},
            "kv/leased": {"value": "seen", "ttl": "1h"},
        }.items():
            assert cluster.call(node, "POST", path, body).status in (200, 204)
        yield cluster


@pytest.fixture
def api(cluster):
    """Calls the node itself, as root."""
    return lambda *arguments: cluster.call(cluster.nodes[0], *arguments)


@pytest.fixture
def run(redirector, certificates, cluster):
    run = redirector(
        "--bind", "127.0.0.1", "--admin", "127.0.0.1:0", "-c", certificates.chain,
        "-k", certificates.key, "--vault-addr", cluster.nodes[0].api,
        "--vault-cacert", certificates.ca, listeners=2, holds=True)
    run.wait_for_event("active_node_changed")
    run.address = f"https://localhost:{run.port}"
    return run


@pytest.fixture
def cli(cluster, certificates, tmp_path):
    def call(name, address, words, token=cluster.root_token):
        environment = os.environ | {
            "VAULT_ADDR": address, "VAULT_TOKEN": token,
            "VAULT_CACERT": str(certificates.ca)}
        return subprocess.run(
            [program(name), *words.split()], env=environment, cwd=tmp_path, capture_output=True,
            text=True, timeout=120, check=False)

    return call


@pytest.fixture
def relay(run, api, certificates, tmp_path):
    def start(name, mode, settings=""):
        role = "auth/approle/role/app"
        (tmp_path / "role-id").write_text(api("GET", f"{role}/role-id").body["data"]["role_id"])
        secret = api("POST", f"{role}/secret-id").body["data"]["secret_id"]
        (tmp_path / "secret-id").write_text(secret)
        return agent.running(program(name), mode, tmp_path, run.address, certificates.ca, settings)

    return start


def refusals(run):
    return scrape(run).nonzero("unsafe_redirects_refused_total", "reason")


def post_without_user_agent(address, path, body, token):
    with Connection(int(address.rpartition(":")[2])) as client:
        return client.request("POST", path, json.dumps(body).encode(), X_Vault_Token=token)


@pytest.mark.parametrize("name, mode", RELAYS)
def test_a_relayed_write_is_refused(run, relay, cli, api, cluster, name, mode):
    def accessors():
        return set(api("LIST", "auth/token/accessors").body["data"]["keys"])

    api("POST", "auth/userpass/users/u", {"password": "old"})
    with relay(name, mode) as address:
        before = accessors()
        token = cli(name, address, "token create -policy=app -ttl=5m")
        nameless = post_without_user_agent(
            address, "/v1/auth/token/create", {"policies": ["app"], "ttl": "5m"},
            cluster.root_token)
        created = [
            api("POST", "auth/token/lookup-accessor", {"accessor": accessor}).body["data"]
            for accessor in accessors() - before]
        password = cli(name, address, "write auth/userpass/users/u password=new")

    tokens = [(each["policies"], each["creation_ttl"]) for each in created]
    logs_in = api("POST", "auth/userpass/login/u", {"password": "new"}).status == 200
    assert (tokens, logs_in) == ([], False)
    assert token.returncode and OURS in token.stderr and "passthrough port" in token.stderr
    assert password.returncode and OURS in password.stderr
    assert nameless.status == 421
    assert refusals(run) == {"agent_body": 3}


@pytest.mark.parametrize("name, mode", RELAYS)
def test_everything_else_works_through_a_relay(run, relay, cli, api, tmp_path, name, mode):
    template = f"""template {{
      contents    = "{{{{ with secret \\"static/a\\" }}}}{{{{ .Data.value }}}}{{{{ end }}}}"
      destination = "{tmp_path}/rendered"
    }}"""
    api("POST", "kv/doomed", {"a": "b"})
    with relay(name, mode, template if mode == "agent" else "") as address:
        # Without a token of its own, a caller gets the auto-auth token, and the cache its lease.
        with Connection(int(address.rpartition(":")[2])) as client:
            read = json.loads(client.request("GET", "/v1/kv/leased").body)
        assert read["data"]["value"] == "seen"
        lease = {"lease_id": read["lease_id"]}
        wait_until(
            "the cache to renew the lease",
            lambda: api("PUT", "sys/leases/lookup", lease).body["data"]["last_renewal"])

        written = cli(name, address, "write -f -field=secret_id auth/approle/role/app/secret-id")
        lookup = {"secret_id": written.stdout.strip()}
        assert api("POST", "auth/approle/role/app/secret-id/lookup", lookup).status == 200
        token = api("POST", "auth/token/create", {"policies": ["app"], "ttl": "1h"}).body["auth"]
        assert cli(name, address, "token renew", token["client_token"]).returncode == 0
        assert "last_renewal" in api("POST", "auth/token/lookup-accessor", token).body["data"]
        assert cli(name, address, "delete kv/doomed").returncode == 0
        assert api("GET", "kv/doomed").status == 404
        if mode == "agent":
            wait_until("the template", (tmp_path / "rendered").exists)
            assert (tmp_path / "rendered").read_text() == "seen"
    assert not refusals(run)


@pytest.mark.parametrize("name", ["vault", "bao"])
def test_cli_snapshots_are_refused(run, cli, api, cluster, tmp_path, name):
    assert cli(name, cluster.nodes[0].api, "operator raft snapshot save good").returncode == 0
    later = f"kv/{uuid.uuid4()}"
    api("POST", later, {"a": "b"})
    # The error must reach a client that is still sending.
    (tmp_path / "large").write_bytes(os.urandom(50 << 20))
    for words in ("save other", "restore good", "restore -force large"):
        done = cli(name, run.address, f"operator raft snapshot {words}")
        assert done.returncode and OURS in done.stderr, words
        assert "passthrough port" in done.stderr and "curl" not in done.stderr
    assert api("GET", later).status == 200
    assert refusals(run) == {"snapshot_save": 1, "snapshot_restore": 2}


def test_hvac_saves_and_restores_a_snapshot(run, api, cluster, certificates):
    client = hvac.Client(run.address, cluster.root_token, verify=str(certificates.ca))
    snapshot = client.sys.take_raft_snapshot().content
    api("POST", "kv/later", {"a": "b"})
    client.sys.restore_raft_snapshot(io.BytesIO(snapshot))
    wait_until("the later secret to be gone", lambda: api("GET", "kv/later").status == 404)


def post_with_hvac(address, token, ca, **options):
    try:
        return hvac.Client(address, token, verify=str(ca)).adapter.post(CREATE, **options)
    except hvac.exceptions.UnexpectedError as error:
        return {"errors": error.errors}


def post_with_aiohttp(address, token, ca, **options):
    import aiohttp  # The default scenarios collect this file without it.

    async def stream(parts):
        for part in parts:
            yield part

    async def post():
        tls = ssl.create_default_context(cafile=ca)
        async with aiohttp.ClientSession(headers={"X-Vault-Token": token}) as session:
            return await (await session.post(address + CREATE, ssl=tls, **options)).json()

    if isinstance(options.get("data"), types.GeneratorType):
        options["data"] = stream(options["data"])
    return asyncio.run(post())


@pytest.mark.clients
@pytest.mark.parametrize("post", [post_with_hvac, post_with_aiohttp])
def test_a_generator_is_refused_and_other_bodies_arrive(run, cluster, certificates, post):
    def create(**options):
        return post(run.address, cluster.root_token, certificates.ca, **options)

    parameters = {"policies": ["app"], "no_default_policy": True}
    body = json.dumps(parameters).encode()
    refused = create(data=(part for part in [body]))
    assert "auth" not in refused and OURS in refused["errors"][0]
    for options in ({"json": parameters}, {"data": body}):
        assert create(**options)["auth"]["policies"] == ["app"]
    assert refusals(run) == {"streamed_body": 1}


def test_a_refusal_is_not_held_and_is_reported(redirector):
    with contextlib.closing(Port()) as dead:
        run = redirector(
            "--bind", "127.0.0.1", "--admin", "127.0.0.1:0", "--hold", 3600,
            "--vault-addr", f"http://127.0.0.1:{dead.number}", listeners=2)
        with Connection(run.port, source="127.0.0.7") as client:
            for _ in range(3):
                response = client.request("GET", SNAPSHOT, **CLI)
                assert (response.status, response.reason) == (421, "Misdirected Request")
        line = run.wait_for_line(event("unsafe_redirect_refused", "reason=snapshot_save"))
        assert "level=warning" in line and "client=127.0.0.7:" in line
        assert status(run)["unsafe_redirects_refused"] == {
            "agent_body": 0, "snapshot_save": 3, "snapshot_restore": 0, "streamed_body": 0}
        assert "127.0.0.7:" in Page(run).text
        assert run.stop() == 0
    assert [each for each in run.lines if "reason=snapshot_save" in each] == [line]


def test_the_flag_turns_refusals_off(serving, dial):
    with dial(serving("--allow-unsafe-redirects")) as client:
        assert client.request("GET", SNAPSHOT, **CLI).status == 307

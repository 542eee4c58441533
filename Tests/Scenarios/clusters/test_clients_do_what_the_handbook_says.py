"""Real clients send the examples of docs/clients.md to a real OpenBao, and behave as it says.

These details of the clients are not on that page:

- The CLIs and Terraform's provider time out after 60 s, and hvac after 30 s. The provider tries
  three times.
- For 8 MB at 200 kB/s, hvac needs `--body-timeout 60 --linger-timeout 60`.
- Node.js 20.20 fails after a redirect with a `Buffer` as the body, as it does with a stream.
- `curl -T -` exits with 65 after a hold. Without `--fail`, `curl --retry` prints each 503's body.
- vault-ruby's `with_retries` repeats the whole call.
- Squid's default `SSL_ports` refuses port 8200 with 403.
- If a leader loses power and is elected again, hvac and Apache HttpClient fail one call each on
  their kept connections, even after a pause.
- At a standby's address, the snapshot commands fail with 429.
"""

import concurrent.futures
import contextlib
import time

import pytest

from harness.consul import StandInConsul, entry
from harness.examples import PROGRAMS, Examples, tier
from harness.metrics import scrape
from harness.openbao import Cluster
from harness.polling import wait_until
from harness.ports import Port

CLIENTS = list(PROGRAMS)
# Clients that are not listed follow the redirect. OpenTofu fails at its login: for a resource, see
# test_terraform_redirected_twice.py.
AT_A_SECOND_REDIRECT = {"bao": "reports success", "vault": "reports success", "OpenTofu": "fails"}
REFUSE_A_DOWNGRADE = {"bao", "vault", "Java", "OpenTofu"}
RETRIES = {
    "bao": {"bao": "VAULT_MAX_RETRIES=2 bao"}, "vault": {"vault": "VAULT_MAX_RETRIES=2 vault"},
    "curl": {"curl": "curl --fail --retry 2"}}
BEARER = {
    "curl": {"X-Vault-Token:": "Authorization: Bearer"},
    "Go": {'"X-Vault-Token",': '"Authorization", "Bearer " +'},
    "Node.js": {'"X-Vault-Token":': '"Authorization": "Bearer " +'},
    "Java": {'"X-Vault-Token",': '"Authorization", "Bearer " +'}}
# What the page warns of.
MISTAKES = {
    "curl": {" -L": ""},
    "Go": {"bytes.NewReader(body)": "struct{ *bytes.Reader }{bytes.NewReader(body)}"},
    "Node.js": {"body: fs.readFileSync": 'duplex: "half", body: fs.createReadStream'},
    "Java": {".followRedirects(HttpClient.Redirect.NORMAL)": ""}}


def each(clients):
    return pytest.mark.parametrize("client", [
        pytest.param(name, marks=getattr(pytest.mark, tier(name)))
        for name in clients])


@pytest.fixture(scope="module")
def plain_port():
    with contextlib.closing(Port()) as port:
        yield port.number


@pytest.fixture(scope="module")
def cluster(tmp_path_factory, certificates, plain_port):
    """One node, which also listens without TLS."""
    scratch = tmp_path_factory.mktemp("openbao")
    listener = f"""
listener "tcp" {{
  address         = "127.0.0.1:{plain_port}"
  cluster_address = "127.0.0.1:0"
  tls_disable     = true
}}"""
    with Cluster(scratch, certificates, size=1, settings=listener) as cluster:
        cluster.serve()
        yield cluster


@pytest.fixture
def examples(cluster, tmp_path):
    return Examples(cluster, tmp_path)


@pytest.fixture
def start(redirector, certificates, cluster):
    """Starts a redirector to this port, with a Consul of its own. With None, no node is active."""
    with contextlib.ExitStack() as stack:

        def start(*arguments, to=cluster.nodes[0].port, scheme="--https"):
            consul = stack.enter_context(StandInConsul())
            consul.set([entry("a", port=to)] if to else [])
            run = redirector(
                "--bind", "127.0.0.1", "--admin", "127.0.0.1:0", "--ip", scheme, *arguments,
                "-c", certificates.chain, "-k", certificates.key, consul.address, listeners=2)
            consul.wait_until_heard()
            run.consul = consul
            return run

        yield start


def answers(run, code: int) -> float:
    return scrape(run)("http_requests_total", code=str(code))


@each(CLIENTS)
@pytest.mark.parametrize("size", [100, 700_000, 8_000_000])
def test_token_and_body_arrive(examples, start, client, size):
    # On a busy machine, an upload may take longer than the deadlines allow by default.
    run = start("--body-timeout", 60, "--linger-timeout", 60)
    outcome = examples.run(client, run.port, size)
    assert outcome.has_arrived, outcome.output


@pytest.mark.clients
def test_a_hold_of_ten_seconds(examples, start, cluster):
    """All clients wait at the same time, each at a redirector of its own."""
    runs = {client: start("--hold", 120, to=None) for client in CLIENTS}

    def elect_late(run):
        wait_until("a request to wait", lambda: scrape(run)("http_requests_held"), 240, 0.25)
        time.sleep(10)
        run.consul.set([entry("a", port=cluster.nodes[0].port)])

    with concurrent.futures.ThreadPoolExecutor(2 * len(runs)) as pool:
        outcomes = pool.map(lambda client: examples.run(client, runs[client].port, 700_000), runs)
        list(pool.map(elect_late, runs.values()))
    for (client, run), outcome in zip(runs.items(), outcomes):
        assert outcome.has_arrived, (client, outcome)
        assert scrape(run)("http_requests_held_total") == 1, f"{client} has tried again"


@each(CLIENTS)
def test_tries_at_503(examples, start, client):
    run = start(to=None)
    assert not examples.run(client, run.port).has_arrived
    assert answers(run, 503) == (3 if client == "OpenTofu" else 1)


@each(RETRIES)
def test_more_tries_on_request(examples, start, client):
    run = start(to=None)
    examples.run(client, run.port, edits=RETRIES[client])
    assert answers(run, 503) == 3


@each(CLIENTS)
def test_a_second_redirect(examples, start, client):
    second = start()
    outcome = examples.run(client, start(to=second.port).port)
    assert answers(second, 307)
    said = AT_A_SECOND_REDIRECT.get(client, "follows")
    assert (outcome.has_arrived, outcome.code != 0) == (said == "follows", said == "fails"), outcome


@each(CLIENTS)
def test_from_https_to_http(examples, start, plain_port, client):
    run = start(to=plain_port, scheme="--allow-downgrade")
    outcome = examples.run(client, run.port)
    assert answers(run, 307)
    assert outcome.has_arrived == (client not in REFUSE_A_DOWNGRADE), outcome.output


@each(BEARER)
def test_a_bearer_token(examples, start, cluster, client):
    assert examples.run(client, cluster.nodes[0].port, edits=BEARER[client]).has_arrived
    outcome = examples.run(client, start().port, edits=BEARER[client])
    assert outcome.has_arrived == (client == "Java"), outcome.output


@each(MISTAKES)
def test_a_mistake_shows_only_behind_a_redirector(examples, start, cluster, client):
    assert examples.run(client, cluster.nodes[0].port, edits=MISTAKES[client]).has_arrived
    outcome = examples.run(client, start().port, edits=MISTAKES[client])
    assert not outcome.has_arrived
    assert client != "curl" or (outcome.code, outcome.output) == (0, "")


@each(["bao", "vault"])
def test_snapshots_need_the_node_itself(examples, start, cluster, tmp_path, client):
    def code(words, port):
        return examples.shell(f"{client} operator raft snapshot {words}", port, tmp_path)[0]

    # The node refuses this file. So a restore that succeeds has not reached it.
    (tmp_path / "nonsense").write_text("no snapshot")
    node, ours = cluster.nodes[0].port, start().port
    assert code("save good", node) == 0 and code("restore nonsense", node) != 0
    for verb, file in (("save", "other"), ("restore", "nonsense"), ("restore", "good")):
        assert code(f"{verb} {file}", ours) != 0

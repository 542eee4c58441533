"""The verdict of --diagnose, and the result of Vault's CLI through a redirector, on real servers.

OK means that the CLI reads a secret, and FAIL that it cannot. A WARN row says which it is.
"""

import concurrent.futures
import contextlib
import dataclasses
import json
import os
import subprocess
import types

import pytest

from harness import real, rights
from harness.authority import NAMELESS, Authority, join
from harness.openbao import Cluster
from harness.polling import wait_until
from harness.ports import Port
from harness.roundrobin import RoundRobin
from harness.status import status

pytestmark = pytest.mark.vault

SECRET = "correct horse"
LISTENER = """
listener "tcp" {{
  address         = "127.0.0.1:{port}"
  cluster_address = "127.0.0.1:{cluster_port}"
  {settings}
}}
"""
REGISTRATION = """
service_registration "consul" {{
  address = "{consul.address}"
  token   = "{consul.master}"
}}
"""
FORWARDED_ONLY = """
  x_forwarded_for_authorized_addrs   = "127.0.0.1"
  x_forwarded_for_reject_not_present = true
"""
PROXY_PROTOCOL = """
  proxy_protocol_behavior         = "allow_authorized"
  proxy_protocol_authorized_addrs = "127.0.0.1"
"""
OTHER_NAMES = "basicConstraints=CA:FALSE\nsubjectAltName=DNS:a.example.com,DNS:b.example.com\n"
# Root then obeys the mode of a file, like any other user.
UNPRIVILEGED = rights.WITHOUT_FILE_OVERRIDE if rights.FILE_OVERRIDE.is_available else ()


@dataclasses.dataclass(frozen=True)
class Setup:
    """`{name}` in `options` is one of the fixture `servers`' values."""

    options: str
    verdict: str
    # The check that has the verdict, and the texts that its message and remedy must contain.
    check: str = ""
    texts: tuple[str, ...] = ()
    cli_works: bool = False
    # Why the CLI fails, so that a row does not pass for another reason.
    cli_error: str = ""
    # Whether --print-target names the cause as well.
    is_discovery: bool = False
    starts: bool = True


def good(options: str) -> Setup:
    return Setup(options, "ok", cli_works=True)


def no_target(options: str, *texts: str, check: str = "active_node") -> Setup:
    return Setup(options, "fail", check, texts, cli_error="Code: 503", is_discovery=True)


TLS = "-c {chain} -k {key} "
TEMPLATE = "{consul} --target-template "
RELAY = "--passthrough-listen 127.0.0.1:0 --passthrough-proxy-protocol v2 "
NO_HEADER = "missing x-forwarded-for header"
SETUPS = {
    "consul": good(TLS + "-S {consul}"),
    "consul_verified": good(TLS + "-S --verify-target {consul}"),
    "addresses": good(TLS + "--vault-addr https://localhost:{main}"),
    "seed": good(TLS + "--vault-seed https://localhost:{balancer}"),
    "plain": good("--vault-addr http://localhost:{plain}"),
    "template": good(TLS + TEMPLATE + "https://{{node}}:{alias}"),
    "passthrough": good(TLS + RELAY + "--vault-addr https://127.0.0.1:{proxied}"),
    "passthrough_header_not_expected": Setup(
        TLS + RELAY + "-S {consul}", "fail", "passthrough", ("proxy_protocol_behavior",),
        cli_error="Error reading"),
    "common_name_only": Setup(
        TLS + TEMPLATE + "https://{{node}}:{common_name}", "fail", "location_certificate",
        ("only a common name",), cli_error="Common Name"),
    "common_name_only_probed": Setup(
        TLS + "--vault-addr https://localhost:{common_name}", "fail", "location_certificate",
        ("only a common name",), cli_error="Common Name"),
    "wrong_name": Setup(
        TLS + TEMPLATE + "https://{{node}}:{wrong_name}", "fail", "location_certificate",
        ("a.example.com", "b.example.com"), cli_error="not localhost"),
    "wrong_name_probed": no_target(
        TLS + "--vault-addr https://localhost:{wrong_name}", "a.example.com", "b.example.com",
        check="member"),
    "downgrade": Setup(
        TLS + "--allow-downgrade --vault-addr http://localhost:{plain}", "warn",
        "location_connection", ("--allow-downgrade",), cli_error="protocol downgrade"),
    "template_to_a_web_server": Setup(
        TEMPLATE + "http://{{node}}:{web_server}", "fail", "location_health",
        ("--target-template",), cli_error="invalid character"),
    "template_to_another_cluster": Setup(
        TLS + TEMPLATE + "https://{{node}}:{other}", "fail", "location_health", ("cluster",),
        cli_error="Code: 403"),
    "template_to_another_cluster_probed": Setup(
        TLS + "--vault-addr https://localhost:{main} --target-template https://{{node}}:{other}",
        "fail", "location_health", ("cluster",), cli_error="Code: 403"),
    "two_active_nodes": Setup(
        TLS + "--vault-addr https://127.0.0.1:{main},https://127.0.0.1:{alias}", "warn", "cluster",
        ("more than one node is active",), cli_works=True, is_discovery=True),
    "leader_is_the_only_known_node": Setup(
        TLS + "--vault-seed https://127.0.0.1:{main}", "warn", "cluster", ("only known node",),
        cli_works=True, is_discovery=True),
    "unusable_api_addr": no_target(
        TLS + "--vault-seed https://localhost:{other}", "tcp://127.0.0.1:", "no usable URL"),
    "wildcard_api_addr": no_target(
        TLS + "--vault-seed https://localhost:{wildcard}", "https://0.0.0.0:", "api_addr"),
    "http_leader_behind_tls": no_target(
        TLS + "--vault-seed https://localhost:{http_leader}", "https never leads to http"),
    "leader_forbidden": no_target(
        "--vault-seed http://localhost:{forbidding}", "/v1/sys/leader", "403"),
    "forwarded_for_required": Setup(
        TLS + TEMPLATE + "https://{{node}}:{forwarded_only}", "fail", "location_health",
        (NO_HEADER,), cli_error=NO_HEADER),
    "forwarded_for_required_probed": no_target(
        TLS + "--vault-addr https://localhost:{forwarded_only}", NO_HEADER, check="member"),
    "unreadable_key": Setup(
        "-c {chain} -k {unreadable_key} -S {consul}", "fail", "certificate",
        (f"uid={os.geteuid()}", f"groups={os.getegid()}"), starts=False),
    "address_that_the_host_lacks": Setup(
        TLS + "--bind 192.0.2.1 -S {consul}", "fail", "configuration", ("192.0.2.1",),
        starts=False),
}


@pytest.fixture(scope="module")
def servers(tmp_path_factory, certificates):
    """Consul, six one-node clusters and some HAProxies; `main` has a listener for each mistake."""
    scratch = tmp_path_factory.mktemp("servers")
    authority = Authority(scratch / "ca")
    with contextlib.ExitStack() as stack:
        ports = {}

        def listener(name: str, settings: str) -> str:
            ports[name], cluster_port = (
                stack.enter_context(contextlib.closing(Port())).number for _ in range(2))
            return LISTENER.format(port=ports[name], cluster_port=cluster_port, settings=settings)

        def tls(certificate=certificates.chain, key=certificates.key) -> str:
            return f'tls_cert_file = "{certificate}"\n  tls_key_file = "{key}"'

        def issued(extensions: str) -> str:
            return tls(*dataclasses.astuple(authority.issue(extensions=extensions)))

        def vault(name: str, *settings: str, api_addr: str = "") -> Cluster:
            cluster = stack.enter_context(Cluster(
                scratch / name, certificates, size=1, program=real.program("vault"),
                settings="disable_mlock = true\n" + "".join(settings)))
            [node] = cluster.nodes
            ports[name] = node.port
            if api_addr:
                node.configure(f'"{node.api}"', f'"{api_addr.format(**ports)}"')
            return cluster

        def haproxy(name: str, *pool: str, rule: str = ""):
            proxy = RoundRobin(scratch, [ports[each] for each in pool], rule)
            ports[name] = stack.enter_context(proxy).port

        consul = stack.enter_context(real.ConsulAgent(scratch / "consul"))
        main = vault(
            "main", REGISTRATION.format(consul=consul), listener("alias", tls()),
            listener("plain", "tls_disable = true"), listener("common_name", issued(NAMELESS)),
            listener("wrong_name", issued(OTHER_NAMES)),
            listener("proxied", tls() + PROXY_PROTOCOL),
            listener("forwarded_only", tls() + FORWARDED_ONLY))
        other = vault("other", api_addr="tcp://127.0.0.1:{other}")
        wildcard = vault("wildcard", api_addr="https://0.0.0.0:{wildcard}")
        http_leader = vault(
            "http_leader", listener("http_api", "tls_disable = true"),
            api_addr="http://127.0.0.1:{http_api}")
        sealed, uninitialized = vault("sealed"), vault("uninitialized")
        with concurrent.futures.ThreadPoolExecutor(6) as pool:
            steps = [main.serve, other.serve, wildcard.serve, http_leader.serve]
            steps += [uninitialized.start, lambda: (sealed.start(), sealed.initialize())]
            list(pool.map(lambda step: step(), steps))
        for path, body in {"sys/mounts/kv": {"type": "kv"}, "kv/app": {"value": SECRET}}.items():
            assert main.call(main.nodes[0], "POST", path, body).status == 204
        wait_until("the active node to pass its checks in Consul", lambda: any(
            "active" in each["Service"]["Tags"]
            and all(check["Status"] == "passing" for check in each["Checks"])
            for each in consul.instances("vault")))

        haproxy("balancer", "main")
        haproxy("with_sealed", "main", "sealed")
        haproxy("with_uninitialized", "main", "uninitialized")
        haproxy("forbidding", "plain", rule="deny if { path /v1/sys/leader }")
        haproxy("web_server", rule="return status 200 content-type text/html string <p>Welcome")
        unreadable_key = join(scratch / "unreadable.key", certificates.key)
        unreadable_key.chmod(0)
        yield types.SimpleNamespace(
            values={
                **ports, "consul": consul.address, "chain": certificates.chain,
                "key": certificates.key, "unreadable_key": unreadable_key},
            environment={
                "VAULT_CACERT": str(
                    join(scratch / "cas.pem", certificates.ca, authority.certificate)),
                "CONSUL_HTTP_TOKEN": consul.master},
            token=main.root_token)


@pytest.fixture
def words(servers):
    def expand(options: str) -> list[str]:
        bind = [] if "--bind" in options else ["--bind", "127.0.0.1"]
        # On a busy machine, a node that takes seconds to respond is not down.
        timeout = ["--probe-timeout", "60"] if "--v" in options else []
        return [*bind, *timeout, *(word.format(**servers.values) for word in options.split())]

    return expand


@pytest.fixture
def execute(servers, tmp_path):
    def run(*command: str, **variables: str) -> subprocess.CompletedProcess:
        return subprocess.run(
            [*UNPRIVILEGED, *command], stdin=subprocess.DEVNULL, capture_output=True, text=True,
            env={**os.environ, **servers.environment, "HOME": str(tmp_path), **variables},
            timeout=120, check=False)

    return run


@pytest.fixture
def diagnose(binary, words, execute):
    def run(options: str) -> dict:
        done = execute(binary, "--diagnose", "--json", "-P", "0", *words(options))
        assert done.stdout, done.stderr
        report = json.loads(done.stdout)
        print(*(check for check in report["checks"] if check["status"] != "ok"), sep="\n")
        assert done.returncode == (69 if report["status"] == "fail" else 0)
        return report

    return run


@pytest.fixture
def read_secret(servers, redirector, words, execute):
    """Runs the CLI through a new redirector, once that has a target or has probed in vain."""

    def read(options: str, has_target: bool = True) -> subprocess.CompletedProcess:
        relays = "--passthrough-listen" in options
        run = redirector(
            "--admin", "127.0.0.1:0", *words(options), environment=servers.environment,
            listeners=2 + relays)
        if has_target:
            run.wait_for_event("active_node_changed")
        else:
            wait_until("a probe's result", lambda: any(
                node["state"] != "unknown" for node in status(run)["nodes"]))
        scheme = "https" if options.startswith(TLS) else "http"
        return execute(
            real.program("vault"), "read", "-field=value", "kv/app", VAULT_TOKEN=servers.token,
            VAULT_ADDR=f"{scheme}://localhost:{run.passthrough_port if relays else run.port}",
            VAULT_MAX_RETRIES="0")

    return read


@pytest.mark.parametrize("setup", SETUPS.values(), ids=SETUPS)
def test_verdict_agrees_with_cli(setup, binary, words, execute, diagnose, read_secret):
    if setup.starts:
        done = read_secret(setup.options, has_target=setup.cli_error != "Code: 503")
        assert (done.stdout == SECRET) == setup.cli_works, done.stderr
        assert setup.cli_error in done.stderr
    else:
        for command in ([], ["--check-config"]):
            done = execute(binary, *command, "-P", "0", *words(setup.options))
            assert done.returncode != 0
            assert all(text in done.stdout + done.stderr for text in setup.texts), done

    report = diagnose(setup.options)
    assert report["status"] == setup.verdict
    assert setup.verdict == "warn" or (setup.verdict == "ok") == setup.cli_works
    found = " ".join(
        "{message} {remedy}".format(**check) for check in report["checks"]
        if check["check"] == setup.check and check["status"] != "ok")
    assert all(text in found for text in setup.texts), found
    if "--vault-seed" in setup.options:
        assert "--target " not in found
    if all(check["status"] == "ok" for check in report["checks"] if check["check"] == "member"):
        assert "members above" not in found

    if setup.is_discovery:
        done = execute(binary, "--print-target", *words(setup.options))
        assert done.returncode == (0 if setup.cli_works else 69)
        assert all(text in done.stdout + done.stderr for text in setup.texts), done


@pytest.mark.parametrize("balancer", ["with_sealed", "with_uninitialized"])
def test_balancer_with_one_bad_node_never_fails(balancer, diagnose, read_secret):
    options = TLS + "--vault-seed https://localhost:{" + balancer + "}"
    with concurrent.futures.ThreadPoolExecutor(4) as pool:
        assert "fail" not in [report["status"] for report in pool.map(diagnose, 20 * [options])]
    done = read_secret(options)
    assert done.stdout == SECRET, done.stderr

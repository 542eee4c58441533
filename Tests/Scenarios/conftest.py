"""Fixtures: certificates, a cluster, and runs of the binary that end with their test."""

import base64
import contextlib
import functools
import os
import pathlib
import resource
import subprocess
from collections.abc import Callable, Iterator

import pytest

from harness import releases, rights
from harness.authority import Authority
from harness.certs import NO_SYSTEM_CAS, Certificates
from harness.clock import Clock
from harness.consul import StandInConsul, entry
from harness.hosts import Hosts
from harness.http import Connection
from harness.memory import Growth
from harness.metrics import Metrics, scrape
from harness.openbao import Cluster
from harness.redirector import Redirector
from harness.selection import tiers_of
from harness.vault import StandInVault
from harness.watching import Watching

# They hold checks of the tests, whose failures should show the values.
pytest.register_assert_rewrite("harness.deployment", "harness.fetching", "harness.load")


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item, call):
    """Only a feature that the platform lacks may skip a test. A missing tool is a failure."""
    report = yield
    if report.skipped and "platform lacks" not in str(report.longrepr):
        report.outcome, report.longrepr = "failed", f"must not be skipped: {report.longrepr}"
    return report


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_runtest_protocol(item):
    """The previous release's build must not count towards the time limit of a test."""
    if "old_package" in item.fixturenames:
        releases.wait_for_previous_package()
    return (yield)


@pytest.fixture(scope="session")
def old_package() -> pathlib.Path:
    """The previous release's Debian package."""
    directory = releases.PREVIOUS_CHECKOUT / ".build/package"
    packages = list(directory.glob(f"vault-redirector_{releases.PREVIOUS}-*.deb"))
    assert packages, "the previous release has not been built: see the output of scripts/test"
    return packages[0]


@pytest.fixture(scope="session")
def binary() -> str:
    """The release binary: scripts/test builds it and names it in REDIRECTOR_BINARY."""
    path = os.environ.get("REDIRECTOR_BINARY", "")
    assert os.access(path, os.X_OK), (
        "REDIRECTOR_BINARY names no program: run scripts/test --scenarios")
    return path


@pytest.fixture(scope="session")
def program_version(binary: str) -> str:
    """The number that the binary reports."""
    return subprocess.check_output([binary, "--version"], text=True).split()[1]


@pytest.fixture(scope="session")
def memory_growth(pytestconfig: pytest.Config) -> Callable[..., Growth]:
    """Begins to measure the growth of memory, where that can be done: `memory_growth(run)`."""
    obstacle = rights.INSPECT.obstacle
    if pytestconfig.option.sanitized:
        obstacle = "platform lacks true figures of memory: a sanitizer keeps what is freed"
    return functools.partial(Growth, obstacle=obstacle)


@pytest.fixture(scope="session")
def certificates(tmp_path_factory: pytest.TempPathFactory) -> Certificates:
    return Certificates.make(tmp_path_factory.mktemp("certs"))


@pytest.fixture
def redirector(binary: str, tmp_path: pathlib.Path) -> Iterator[Callable[..., Redirector]]:
    """Starts the binary: `redirector("--vault-addr", url, listeners=1)`; kills it at the end."""
    runs: list[Redirector] = []

    def start(*arguments: object, **options) -> Redirector:
        log = tmp_path / f"redirector-{len(runs)}.log"
        runs.append(Redirector(*arguments, binary=binary, log=log, **options))
        return runs[-1]

    yield start
    for run in runs:
        run.kill()
    for run in runs:
        run.end()


@pytest.fixture(scope="session")
def vault(certificates: Certificates) -> Iterator[StandInVault]:
    """A node that is always active; clients are redirected to its `origin`."""
    with StandInVault(certificates) as vault:
        yield vault


@pytest.fixture
def serving(
    redirector, certificates: Certificates, vault: StandInVault
) -> Callable[..., Redirector]:
    """Starts the binary with TLS (unless `tls=False`), /metrics, and `vault` as its active node.

    Returns when the binary knows that `vault` is active.
    """

    def start(
        *arguments: object, tls: bool = True, admin: str = "127.0.0.1:0", **options
    ) -> Redirector:
        words = ["--bind", "127.0.0.1", "--admin", admin]
        words += ["--vault-addr", vault.origin, "--vault-cacert", certificates.ca]
        # The log has no line about `vault` if a busy machine keeps that from answering for seconds.
        words += [] if "--probe-timeout" in arguments else ["--probe-timeout", "60"]
        if tls:
            words += ["-c", certificates.chain, "-k", certificates.key]
        run = redirector(*words, *arguments, **{"listeners": 2, **options})
        run.wait_for_event("active_node_changed")
        return run

    return start


@pytest.fixture(scope="module", params=["tls", "plain"])
def serving_once(request, binary, certificates, vault, tmp_path_factory) -> Iterator[Redirector]:
    """A run like those of `serving`, for all tests of a file: first over TLS, then in clear."""
    words = ["--bind", "127.0.0.1", "--admin", "127.0.0.1:0"]
    words += ["--vault-addr", vault.origin, "--vault-cacert", certificates.ca]
    if request.param == "tls":
        words += ["-c", certificates.chain, "-k", certificates.key]
    log = tmp_path_factory.mktemp("serving") / "redirector.log"
    run = Redirector(*words, binary=binary, log=log, listeners=2)
    run.wait_for_event("active_node_changed")
    yield run
    run.end()


@pytest.fixture(params=["tls", "plain"])
def transport(request) -> str:
    """Runs the test over TLS and in clear."""
    return request.param


@pytest.fixture
def dial(certificates: Certificates) -> Callable[..., Connection]:
    """Connects to a run's first listener, with TLS if it speaks TLS."""
    context = certificates.client_context()
    # Some machines prefer P-384, with which thousands of handshakes take ten times as long.
    context.set_ecdh_curve("prime256v1")

    def connect(run: Redirector, **options) -> Connection:
        tls = context if run.first_listener.transport == "tls" else None
        return Connection(run.port, tls=tls, **options)

    return connect


@pytest.fixture
def consul() -> Iterator[StandInConsul]:
    with StandInConsul() as consul:
        yield consul


@pytest.fixture
def watch(redirector, consul: StandInConsul) -> Iterator[Callable[..., Watching]]:
    """Starts the binary in clear, with /metrics; it watches `consul` and redirects to https."""
    watching: list[Watching] = []

    def start(*arguments: object, address: str | None = None, **options) -> Watching:
        words = ["--bind", "127.0.0.1", "--admin", "127.0.0.1:0", "-S", address or consul.address]
        run = redirector(*words, *arguments, **{"listeners": 2, **options})
        watching.append(Watching(run, consul))
        return watching[-1]

    yield start
    for each in watching:
        each.close()


@pytest.fixture
def probing(redirector, certificates: Certificates) -> Iterator[Callable[..., Watching]]:
    """Starts the binary in clear, with /metrics and our CA; the test names the nodes or seeds."""
    with contextlib.ExitStack() as stack:

        def start(*arguments: object, environment: dict | None = None, **options) -> Watching:
            words = ["--bind", "127.0.0.1", "--admin", "127.0.0.1:0"]
            # Unlike the flag, the variable is no usage error if all nodes are http.
            environment = {"VAULT_CACERT": str(certificates.ca), **(environment or {})}
            # On a busy machine, a node that takes seconds to respond is not down.
            words += [] if "--probe-timeout" in arguments else ["--probe-timeout", "60"]
            run = redirector(*words, *arguments, environment=environment, listeners=2, **options)
            return stack.enter_context(contextlib.closing(Watching(run, None)))

        yield start


@pytest.fixture
def fake_node(certificates: Certificates) -> Iterator[Callable[..., StandInVault]]:
    """Starts a fake Vault node: `fake_node(429, leader=url)`; keywords set its attributes."""
    nodes: list[StandInVault] = []

    def start(status: int = 200, tls: bool = True, **attributes) -> StandInVault:
        nodes.append(StandInVault(certificates if tls else None, status))
        for name, value in attributes.items():
            assert hasattr(nodes[-1], name)
            setattr(nodes[-1], name, value)
        return nodes[-1].__enter__()

    yield start
    for node in nodes:
        node.__exit__()


@pytest.fixture(scope="session")
def every_metric(binary, certificates, vault, tmp_path_factory) -> Metrics:
    """A scrape with every metric: of a run with Consul, mutual TLS, tickets and passthrough."""
    directory = tmp_path_factory.mktemp("metrics")
    authority = Authority(directory / "clients")
    tickets = directory / "tickets"
    tickets.write_text("".join(f"{base64.b64encode(os.urandom(80)).decode()}\n" for _ in range(3)))
    tickets.chmod(0o600)
    words = ["--bind", "127.0.0.1", "--admin", "127.0.0.1:0", "--health-listen", "127.0.0.1:0"]
    words += ["-c", certificates.chain, "-k", certificates.key, "--ticket-key-file", tickets]
    words += ["--client-ca", authority.certificate, "--client-crl", authority.revocation_list()]
    words += ["-IS", "--verify-target", "--vault-cacert", certificates.ca, "--probe-timeout", "60"]
    words += ["--passthrough-listen", "127.0.0.1:0"]
    with StandInConsul() as consul:
        excluded = entry("vault-b", port=-1, tags=())
        consul.set([entry("vault-a", port=vault.port), excluded])
        client = {"VAULT_CLIENT_CERT": str(certificates.chain),
                  "VAULT_CLIENT_KEY": str(certificates.key)}
        run = Redirector(
            *words, consul.address, binary=binary, log=directory / "log", listeners=4,
            environment=client)
        try:
            run.wait_for_event("active_node_changed")
            return scrape(run)
        finally:
            run.end()


@pytest.fixture(scope="session")
def many_descriptors():
    """Lets this process and its children open as many sockets as the system permits."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
    yield
    resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))


@pytest.fixture(scope="module")
def cluster(
    tmp_path_factory: pytest.TempPathFactory, certificates: Certificates
) -> Iterator[Cluster]:
    """A cluster of three nodes that serves; all tests of a file share it."""
    with Cluster(tmp_path_factory.mktemp("openbao"), certificates) as cluster:
        cluster.serve()
        yield cluster


@pytest.fixture(autouse=True)
def no_system_cas(request, monkeypatch: pytest.MonkeyPatch):
    """No default scenario needs them. Those of the tiers may download something."""
    if not tiers_of(request.node):
        monkeypatch.setenv("SSL_CERT_FILE", NO_SYSTEM_CAS["SSL_CERT_FILE"])


@pytest.fixture
def clock(tmp_path: pathlib.Path) -> Clock:
    """A clock for a binary that is started with `environment=clock.environment`."""
    return Clock(tmp_path)


@pytest.fixture
def hosts(tmp_path: pathlib.Path) -> Hosts:
    """Host names for a binary that is started with `prefix=hosts.prefix`."""
    return Hosts(tmp_path / "hosts")

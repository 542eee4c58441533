"""The real 0.2.0 and this program, side by side, do what docs/migration.md says.

That page leaves out these smaller differences:

| Case                                | 0.2.0                | Now                            |
|-------------------------------------|----------------------|--------------------------------|
| A new active node is seen           | within -p seconds    | at once                        |
| Health without an active node       | 503                  | 503 after --health-grace       |
| Health without Consul               | 503                  | 503 after --health-stale       |
| The health path with a query        | 307                  | the health response            |
| Health keys `since` and `discovery` | absent               | present                        |
| Exit code of a usage error          | 2 or 1               | 64                             |
| Exit code for a missing file        | 1                    | 66                             |
| SIGTERM                             | exits                | first finishes requests        |
| Certificates                        | read once            | reloaded; a chain in any order |
| Request sizes and timeouts          | Twisted's            | limited                        |

TLS 1.2 or newer is now required. `-C service:vault` falls back to the tag.

0.2.0 does not pin its dependencies; scripts/lib/install.sh lists versions that work. The page's
rollback removes sockets.conf, or the package's socket would take 0.2.0's port at the next
installation.
"""

import contextlib
import json
import os
import re
import shutil
import signal
import ssl
import subprocess
import sys

import pytest

from harness import handbook
from harness.authority import Authority, join
from harness.certs import Certificates
from harness.consul import entry
from harness.http import Connection
from harness.polling import wait_until
from harness.ports import Port
from harness.tls import versioned

LIBRARIES = handbook.REPOSITORY / ".tools/seed"
ENVIRONMENT = {"PYTHONPATH": str(LIBRARIES), "PYTHONWARNINGS": "ignore", "TZ": "JST-9"}
OLD, NEW = BOTH = "in 0.2.0", "now"
HEALTH = "/vault-redirector-health"
STANDBY = entry("vault-b", "192.0.2.2", tags=("standby",), checks=(("mine", "passing"),))

pytestmark = [
    pytest.mark.clients,
    pytest.mark.skipif(sys.version_info >= (3, 13), reason="platform lacks cgi, which 0.2.0 needs")]

# In each pair, 0.2.0 comes first. None stands for a process that keeps running.
EXIT_CODES_AT_SIGNALS = {
    "SIGUSR1": (None, None), "SIGUSR2": (None, None), "SIGHUP": (-signal.SIGHUP, None),
    "SIGTERM": (0, 0), "SIGINT": (0, 0)}
EXIT_CODES_AT_THE_START = {
    "an unknown flag": (2, 64), "-c without -k": (1, 64), "a file is missing": (1, 66),
    "-c without -S": (None, 78), "no node is active": (3, None), "Consul fails": (1, None)}
STATUSES = {
    "a node is active": {
        "/v1/a%2Fb?list=true": (307, 307), HEALTH: (200, 200), f"{HEALTH}?a": (307, 200)},
    "none is active any more": {"/v1/a": (500, 503), HEALTH: (503, 200)},
    "Consul fails": {"/v1/a": (500, 307), HEALTH: (503, 200)}}


class Run:
    """Either program, with no option added."""

    def __init__(self, words, port, certificates, log):
        self.port, self.log = port, log
        self._tls = certificates.client_context() if "chain.pem" in " ".join(words) else None
        with log.open("w") as file:
            self.process = subprocess.Popen(
                words, env=os.environ | ENVIRONMENT, cwd=certificates.directory, stdout=file,
                stderr=file, preexec_fn=self._reset_signals)

    @staticmethod
    def _reset_signals():
        """Tests that run in the background, or with nohup, would pass these on as ignored."""
        for number in (signal.SIGINT, signal.SIGHUP):
            signal.signal(number, signal.SIG_DFL)

    def get(self, target="/v1/a"):
        with Connection(self.port, tls=self._tls, server_hostname="127.0.0.1") as connection:
            return connection.request("GET", target)

    def health(self):
        return json.loads(self.get(HEALTH).body)

    def answers_or_has_ended(self):
        with contextlib.suppress(ConnectionError):
            return self.process.poll() is not None or self.health()

    def follow(self, node):
        wait_until(f"{node} to be named", lambda: self.health()["active_vault"] == node)

    def end(self):
        self.process.kill()
        self.process.wait()


@pytest.fixture
def stack():
    with contextlib.ExitStack() as stack:
        yield stack


@pytest.fixture
def launch(stack, certificates, consul, tmp_path):
    """Runs a command until the test ends. Consul lists an active node and a standby."""
    consul.set([entry("vault-a", "192.0.2.1"), STANDBY])

    def launch(words, port, certificates=certificates):
        run = Run(words, port, certificates, tmp_path / f"{port}.log")
        stack.callback(run.end)
        wait_until("its start", run.answers_or_has_ended)
        return run

    return launch


@pytest.fixture
def free_port(stack):
    return lambda: stack.enter_context(contextlib.closing(Port("0.0.0.0"))).number


@pytest.fixture
def start(launch, free_port, binary, consul):
    programs = {OLD: [sys.executable, "-m", "vault_redirector.runner"], NEW: [binary]}

    def start(which, options=""):
        port = free_port()
        return launch([*programs[which], f"-P{port}", *options.split(), consul.address], port)

    return start


@pytest.fixture
def without_localhost(tmp_path):
    """As a real certificate is. The address is for `Run`."""
    authority = Authority(tmp_path / "authority")
    pair = authority.issue(
        "vault.example.com", extensions="subjectAltName=DNS:vault.example.com,IP:127.0.0.1\n")
    certificates = Certificates(tmp_path)
    join(certificates.chain, pair.certificate, authority.certificate)
    shutil.copy(pair.key, certificates.key)
    shutil.copy(authority.certificate, certificates.ca)
    return certificates


def test_there_and_back_again(launch, free_port, binary, consul, without_localhost):
    certificates = without_localhost
    port = free_port()
    here = {
        "8443": str(port), "127.0.0.1:8500": consul.address, "/usr/bin/vault-redirector": binary}
    commands = handbook.commands("migration", "Before you switch")
    commands += handbook.commands("migration", "With your own unit")
    # No node runs here. packaging/test_classic_deployment.py has real ones, and probes them.
    here[" --verify-target --vault-cacert ca.pem"] = ""
    options, *checks, new = [
        re.sub("|".join(here), lambda match: here[match[0]], command) for command in commands]
    old = "python3 -m vault_redirector.runner $OPTIONS"
    shell = lambda command: ["sh", "-ec", f"{options}; exec {command}"]

    run = launch(shell(old), port, certificates)
    said = [subprocess.check_output(shell(check), cwd=certificates.directory) for check in checks]
    assert all(b"vault-a:8200" in each for each in said[-2:])
    for command in (new, old):
        run.process.terminate()
        assert run.process.wait(60) == 0
        run = launch(shell(command), port, certificates)
        assert run.get()["Location"] == "https://vault-a:8200/v1/a"
        assert (run.health()["version"] == "0.2.0") == (command == old)


def test_every_old_flag_and_every_flag_of_the_page_exists(start):
    flags = lambda text: set(re.findall(r"(?<![\w|-])--?[a-zA-Z][a-z-]*", text))
    old, new = (start(which, "--help").log.read_text() for which in BOTH)
    assert flags(old) <= flags(new)
    named = flags(re.sub(r"(?s)```.*?```", "", handbook.text("migration")))
    # Those are vault-redirector-setup's, and Python's.
    assert named - {"--pause", "--force", "-m"} <= flags(new)


@pytest.mark.parametrize("options, origin", [
    ("", "http://vault-a"), ("-SIlvv --poll 7", "https://192.0.2.1"),
    ("--https --ip --verbose --log-disable --poll-interval 1 --cert-path chain.pem "
     "--key-path key.pem", "https://192.0.2.1")])
def test_the_same_flags_give_the_same_redirect(start, options, origin):
    target = "/v1/a%2Fb?list=true"
    for which in BOTH:
        assert start(which, options).get(target)["Location"] == f"{origin}:8200{target}"


def test_only_the_old_one_passes_a_tls_check_without_ecdhe(start, certificates):
    """A Classic ELB's HTTPS and SSL checks are reported to offer such ciphers."""
    check = versioned(certificates.client_context(), "1.2")
    old, new = (start(which, "-S -c rsa-chain.pem -k rsa-key.pem") for which in BOTH)
    check.set_ciphers("AES256-GCM-SHA384")
    with Connection(old.port, tls=check) as connection:
        assert connection.request("GET", HEALTH).status == 200
    with pytest.raises(ssl.SSLError, match="HANDSHAKE_FAILURE"):
        Connection(new.port, tls=check)


def test_the_check_decides_only_now(start):
    start(OLD, "-C mine").follow("vault-a:8200")
    start(NEW, "-C mine").follow("vault-b:8200")
    start(NEW, "-C service:vault").follow("vault-a:8200")


def test_only_the_old_one_waits_for_its_poll_and_logs_requests(start, consul):
    old, new = (start(which, "-v -p 600") for which in BOTH)
    assert old.get().status == new.get().status == 307
    consul.set([entry("vault-c")])
    wait_until("the change", lambda: re.search("node changed.*vault-c", new.log.read_text()))
    assert old.health()["active_vault"] == "vault-a:8200"
    assert "/v1/a" in old.log.read_text() and "/v1/a" not in new.log.read_text()


@pytest.mark.parametrize("which", BOTH)
@pytest.mark.parametrize("name", EXIT_CODES_AT_SIGNALS)
def test_signals(start, name, which):
    run, code = start(which), EXIT_CODES_AT_SIGNALS[name][BOTH.index(which)]
    run.follow("vault-a:8200")
    run.process.send_signal(signal.Signals[name])
    if code is None:
        assert run.get().status == 307
    else:
        assert run.process.wait(60) == code


@pytest.mark.parametrize("when", STATUSES)
def test_paths(start, consul, when):
    runs = {
        OLD: start(OLD, "-p 0.1"),
        NEW: start(NEW, "--hold 0 --health-grace 250 --health-stale 250")}
    runs[NEW].follow("vault-a:8200")
    if when == "Consul fails":
        consul.status(500)
        runs[OLD].follow(None)
        wait_until("the error", lambda: runs[NEW].health()["discovery"]["state"] == "silent")
    elif when == "none is active any more":
        consul.set([entry("vault-a", "192.0.2.1", tags=("standby",)), STANDBY])
        for run in runs.values():
            run.follow(None)
    for path, statuses in STATUSES[when].items():
        assert tuple(runs[which].get(path).status for which in BOTH) == statuses, path


def test_keys_of_the_health_check(start, consul):
    runs = start(OLD, "-p 0.1"), start(NEW, "--health-grace 0")
    runs[1].follow("vault-a:8200")
    old, new = (run.health() for run in runs)
    assert set(new) == set(old) | {"since", "discovery"}
    for key in ("application", "consul_host_port", "active_vault"):
        assert old[key] == new[key], key
    assert re.search(r"T[\d:.]+$", old["last_consul_poll"]) and new["last_consul_poll"][-1] == "Z"

    consul.set([entry("vault-a", "192.0.2.1", tags=("standby",))])
    wait_until("both to fail", lambda: all(run.get(HEALTH).status == 503 for run in runs))
    assert [run.health()["healthy"] for run in runs] == [True, False]


@pytest.mark.parametrize("when", EXIT_CODES_AT_THE_START)
def test_exit_codes(start, consul, when):
    options = ""
    match when:
        case "an unknown flag": options = "--unknown"
        case "-c without -k": options = "-S -c chain.pem"
        case "a file is missing": options = "-S -c chain.pem -k missing.pem"
        case "-c without -S": options = "-c chain.pem -k key.pem"
        case "no node is active": consul.set([STANDBY])
        case "Consul fails": consul.status(500)
    codes = tuple(start(which, options).process.returncode for which in BOTH)
    assert codes == EXIT_CODES_AT_THE_START[when]

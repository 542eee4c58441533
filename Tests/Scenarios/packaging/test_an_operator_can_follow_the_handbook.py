"""The commands of Walkthrough.md, Deploy.md and Runbook.md print what these pages show.

They are typed into a fresh Debian, with a real apt, systemd and OpenBao. scripts/test-in builds the
package, makes the system, and runs this. Each test begins where the walk-through ends.
"""

import os
import subprocess
import time

import pytest

from harness import handbook, openbao
from harness.systemd import FreshSystem, obstacle
from harness.terminal import Terminal, steps

PACKAGE, SYSTEM = os.environ.get("REDIRECTOR_PACKAGE"), os.environ.get("REDIRECTOR_SYSTEM")
DEPLOY, RUNBOOK = steps("Deploy"), steps("Runbook")
SETTINGS, KEY = "/etc/default/vault-redirector", "/etc/vault-redirector/key.pem"
UNITS = "vault-redirector.socket vault-redirector.service"
CURL = "ip netns exec client curl -sS"
STATUS = f"{CURL} -L -o /dev/null -w '%{{http_code}}'"
LOGIN = "Login with a client certificate"

pytestmark = pytest.mark.packaging


def download_packages():
    """Fills apt's cache for the first step, because the container has no way out."""
    [command] = handbook.commands("Walkthrough", "1. Install")
    download = command.replace("./vault-redirector_*.deb", "--download-only")
    subprocess.run(
        ["chroot", SYSTEM, "sh", "-c", f"{download} || {{ apt-get update && {download}; }}"],
        check=True, stdout=subprocess.DEVNULL)


@pytest.fixture(scope="module")
def walked():
    """A terminal after the walk-through. Prints how long its steps took."""
    assert obstacle() is None
    download_packages()
    with FreshSystem(SYSTEM) as system:
        system.put(PACKAGE, "/root/vault-redirector_1.deb")
        system.put(openbao.binary(), "/usr/local/bin/bao")
        # `ip netns exec` replaces /sys. A container may mount a sysfs only while it sees another.
        system.run("mount", "-t", "sysfs", "sysfs", "/mnt")
        terminal, start = Terminal(system), time.monotonic()
        for section, its_steps in steps("Walkthrough").items():
            terminal.follow(its_steps)
            print(f"done after {time.monotonic() - start:5.1f} s: {section}")
        terminal.type(f"tar -cPf walked.tar {SETTINGS} {KEY} /srv/lab/bao.hcl /srv/lab/nlb.cfg")
        terminal.type("systemctl start dbus")  # As a boot does. `systemd-run -P` needs it.
        yield terminal


@pytest.fixture
def terminal(walked):
    """Undoes what the test before has done, and empties the journal."""
    walked.type(f"""
        systemctl stop {UNITS}
        tar -xPf walked.tar
        ip netns exec nlb nft flush ruleset
        journalctl --rotate --vacuum-time 1us
        systemctl reset-failed
        systemctl restart bao
        systemctl start {UNITS}""")
    walked.expect("curl -s http://127.0.0.1:9090/status | jq .ready", "true")
    walked.type("systemctl restart nlb")
    walked.expect(f"{STATUS} https://vault.test/v1/sys/health", "200")
    return walked


@pytest.mark.parametrize("page", ["Walkthrough", "Deploy", "Runbook"])
def test_the_package_has_the_page(walked, page):
    assert walked.type(f"zcat /usr/share/doc/vault-redirector/{page}.md.gz").startswith("# ")


def test_deploy_from_top_to_bottom(terminal):
    for its_steps in DEPLOY.values():
        terminal.follow(its_steps)


@pytest.mark.parametrize("section", [None, "AWS Classic Load Balancer"])
def test_the_balancer_s_checks_see_a_drain_and_its_end(terminal, section):
    terminal.follow(DEPLOY[section] if section else [])
    terminal.type("sed -i 's/inter 5s/inter 500ms/' /srv/lab/nlb.cfg; systemctl restart nlb")
    terminal.type("systemctl kill -s RTMIN+1 vault-redirector")
    terminal.expect(f"{CURL} https://vault.test/", "curl: (35) …")
    terminal.type("systemctl kill -s RTMIN+2 vault-redirector")
    terminal.expect(f"{STATUS} https://vault.test/v1/sys/health", "200")


@pytest.mark.parametrize(("authorized", "answer"), [
    ("198.51.100.0/24", '…"common_name":"app"…'), ("192.0.2.1/32", '{"errors":…')])
def test_a_header_replaces_the_key_for_authorized_addresses(terminal, authorized, answer):
    for setting in (
        f'authorized_addrs = "{authorized}"', "reject_not_present = false",
        'client_cert_header = "X-Tls-Client-Cert"',
    ):
        terminal.type(f"sed -i '/^listener/a x_forwarded_for_{setting}' /srv/lab/bao.hcl")
    terminal.type("systemctl restart bao")
    terminal.follow(DEPLOY[LOGIN])
    terminal.expect(f"""
        certificate=$(openssl x509 -in /srv/lab/app.crt -outform der | base64 -w 0)
        {CURL} -L -X POST -H "X-Tls-Client-Cert: $certificate" -H 'X-Forwarded-For: 198.51.100.7' \
          https://vault.test/v1/auth/cert/login""", answer)


def restart_with(*settings: str) -> str:
    """Commands that add settings. Of two with one name, the later one wins."""
    lines = "\n".join(settings)
    return f"echo '{lines}' >>{SETTINGS}; systemctl restart vault-redirector"


SEAL = "BAO_TOKEN=root bao operator seal -address https://vault-a.test:8200"
DRAIN = "curl -fsS -X POST http://127.0.0.1:9090/drain"
# What causes the trouble of an entry. The commands of the other entries run while all is well.
CAUSES = {
    "Look first": SEAL,
    "VaultRedirectorNoActiveNode": SEAL,
    "VaultRedirectorDiscoveryStale": restart_with("OPTIONS=-S 127.0.0.1:8500"),
    "VaultRedirectorRedirectsLoop":
        f"{STATUS} -H 'Host: vault-a.test:8200' https://vault.test/ | grep 508",
    "VaultRedirectorSeveralActiveNodes": restart_with(
        "OPTIONS=--vault-addr https://vault-a.test:8200 --vault-addr http://127.0.0.1:8200"
        " --allow-downgrade"),
    "VaultRedirectorActiveNodeUnstable": SEAL,
    "VaultRedirectorDown": f"systemctl stop {UNITS}",
    "VaultRedirectorRestartsOften": "systemctl kill -s KILL vault-redirector",
    "VaultRedirectorDrains": DRAIN,
    "VaultRedirectorReloadFails": f"cp /srv/lab/vault-a.test.key {KEY}",
    "VaultRedirectorHandshakesFail":
        f"! {CURL} --cacert /srv/lab/vault-a.test.crt --capath /srv https://vault.test/",
    "It does not start": f"chmod 600 {KEY}; ! systemctl restart vault-redirector",
    "The balancer has no healthy target": DRAIN,
    "PROXY headers are refused": restart_with("VAULT_REDIRECTOR_PROXY_PROTOCOL=v1"),
    "Clients get TLS errors":
        restart_with("VAULT_REDIRECTOR_TARGET_TEMPLATE=https://{ip}:{port}"),
    "Clients time out":
        "ip netns exec nlb nft 'table ip firewall { chain routed {"
        " type filter hook forward priority 0; policy drop; }; }'",
}


@pytest.mark.parametrize("entry", RUNBOOK | CAUSES)
def test_the_runbook(terminal, entry):
    """The first step shows the trouble. Further ones work only when its cause is mended."""
    (typed, shown), *remedies = RUNBOOK[entry]
    terminal.type(CAUSES.get(entry, ""))
    on_host = "ip netns exec client " if entry.startswith("Clients") else ""
    terminal.expect(on_host + typed, shown)
    for remedy in remedies:
        with pytest.raises(AssertionError):
            terminal.follow([remedy])
        terminal.type("tar -xPf walked.tar")
        terminal.follow([remedy])
        terminal.expect(f"{STATUS} https://vault.test/v1/sys/health", "200")


@pytest.mark.parametrize(("status", "setting"), [
    ("64", "HOLT=1"), ("66", "KEY_PATH=/root/walked.tar"), ("71", "ADMIN=127.0.0.1:8200"),
    ("78", "CERT_PATH=/srv/lab/vault-a.test.crt")])
def test_why_it_does_not_start(terminal, status, setting):
    assert status in [row["status"] for row in handbook.table("Runbook", "It does not start")]
    terminal.type(restart_with(f"VAULT_REDIRECTOR_{setting}"), check=False)
    look, _ = RUNBOOK["It does not start"]
    terminal.expect(look.typed, f"vault-redirector: …\nExecMainStatus={status}")


def test_the_remedy_starts_no_socket_that_is_not_in_use(terminal):
    """With the socket, a service that has a port of its own would not start."""
    _, remedy = RUNBOOK["It does not start"]
    terminal.type(f"sed -i 's/^OPTIONS=/&--port 8443 /' {SETTINGS}")
    terminal.type("systemctl disable vault-redirector.socket")
    try:
        terminal.follow([remedy])
    finally:
        terminal.type("systemctl enable vault-redirector.socket")

"""The commands in the prose of the manual work under a real systemd."""

import re

from harness import handbook
from harness.http import Connection
from harness.polling import wait_until
from harness.tls import fetch
from harness.unit import pytestmark, systemd, tls


def quoted(beginning: str, page: str = "operations") -> str:
    """The first code in the page's text that begins like this."""
    return re.search(f"`({re.escape(beginning)}[^`]*)`", handbook.text(page))[1]


def start(systemd, variable: str):
    systemd.add(f"[Service]\nEnvironment={variable}\n")
    systemd.systemctl("start")


def test_a_drain_begins_and_ends(systemd, tls):
    def health():
        with Connection(systemd.port, tls=tls) as connection:
            return connection.request("GET", "/vault-redirector-health").status

    start(systemd, "VAULT_REDIRECTOR_ADMIN=127.0.0.1:9090")
    wait_until("an active node", lambda: health() == 200)
    for begin in (quoted("systemctl kill", "hosts"), quoted("curl -X POST", "hosts")):
        end = begin.replace("RTMIN+1", "RTMIN+2").replace("/drain", "/undrain")
        for command, status in ((begin, 503), (end, 200)):
            systemd.run("sh", "-c", command)
            wait_until(f"{status} after {command}", lambda: health() == status)


def test_metrics_and_settings_are_shown(systemd):
    start(systemd, quoted("--admin unix:/", "endpoints").replace(
        "--admin ", "VAULT_REDIRECTOR_ADMIN="))
    metrics = systemd.run("sh", "-c", quoted("curl --unix-socket", "endpoints"))
    assert "vault_redirector_" in metrics
    systemd.wait_for_event("active_node_changed")
    assert "command_line=" in systemd.run("sh", "-c", quoted("journalctl -u"))


def test_the_state_survives_a_restart_until_it_is_removed(systemd, tls):
    start(systemd, "VAULT_REDIRECTOR_HOLD=2")
    assert fetch(systemd, tls)[0].status == 307
    # Every query fails from now on: the stand-in for Consul does not speak TLS.
    systemd.add("[Service]\nEnvironment=CONSUL_HTTP_SSL=true\n")
    systemd.systemctl("restart")
    systemd.wait_for_event("discovery_failed")
    assert fetch(systemd, tls)[0]["Location"] == "https://192.0.2.1:8200/v1/sys/health"

    systemd.systemctl("stop")
    forget = handbook.commands("runbook", "Forget the saved state")
    systemd.run("sh", "-c", next(line for line in forget if line.startswith("rm ")))
    systemd.systemctl("start")
    assert fetch(systemd, tls)[0].status == 503


def test_the_file_of_options_is_read(systemd, certificates):
    (options,) = handbook.blocks("configuration", "Options file", language="")
    (systemd.files / "options").write_text(options)
    (systemd.files / "options").chmod(0o644)
    systemd.replace(ca=certificates.ca)
    start(systemd, quoted("OPTIONS=@", "configuration"))
    systemd.wait_for_event("starting")
    assert "my tag" in systemd.journal()
    with Connection(8443, tls=certificates.client_context()) as connection:  # No node has that tag.
        assert connection.request("GET", "/vault-redirector-health").status == 503

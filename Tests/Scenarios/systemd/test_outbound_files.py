"""The files for Consul and the nodes change, or become unreadable, while the service runs."""

import contextlib
import json
import re
import ssl

import pytest

from harness import tarball
from harness.alarms import problems
from harness.authority import CLIENT
from harness.consul import Answer, StandInConsul, entry
from harness.http import Connection
from harness.polling import wait_until
from harness.sources import LIVE, Site, command_after
from harness.systemd import obstacle
from harness.tarball import RELAY, contents, shell

pytestmark = [
    pytest.mark.systemd, pytest.mark.skipif(obstacle() is not None, reason=str(obstacle()))]

host, vault = tarball.host, tarball.vault

CONSUL_ID = 980
CONSUL_FILES = "/etc/consul.d"
KEY = f"{CONSUL_FILES}/key.pem"
PORT_DROP_IN = "/etc/systemd/system/vault-redirector.socket.d/port.conf"


class GuardedConsul(StandInConsul):
    """Requires a client certificate, and one of `tokens`."""

    def __init__(self, certificates, client_ca):
        super().__init__()
        self.tokens = {"first-secret", "second-secret"}
        self._context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cafile=client_ca)
        self._context.load_cert_chain(certificates.chain, certificates.key)
        self._context.verify_mode = ssl.CERT_REQUIRED

    def _serve(self, connection, number):
        with contextlib.suppress(OSError):
            self._connections[number] = self._context.wrap_socket(connection, server_side=True)
            super()._serve(self._connections[number], number)

    def _respond(self, handler, request):
        if request.fields.get("x-consul-token") in self.tokens:
            super()._respond(handler, request)
        else:
            handler.send(Answer(403, (), b"ACL not found"))


@pytest.fixture
def site(host, vault, tmp_path):
    return Site(host, vault, tmp_path / "authority")


@pytest.fixture
def consul(site, vault, certificates):
    """The service watches it with a client pair that Consul's user owns, and a copied token."""
    pair = site.authority.issue("client", extensions=CLIENT)
    site.put(f"{CONSUL_FILES}/cert.pem", pair.certificate.read_text(), CONSUL_ID)
    site.put(KEY, pair.key.read_text(), CONSUL_ID)
    site.put("token", "first-secret")
    with GuardedConsul(certificates, site.authority.certificate) as consul:
        consul.set([entry("vault-a", port=vault.port)])
        site.run(f"""
            chmod 644 {CONSUL_FILES}/cert.pem; chgrp ssl-cert {KEY}; chmod 640 {KEY}
            export CONSUL_CLIENT_CERT={CONSUL_FILES}/cert.pem CONSUL_CLIENT_KEY={KEY}
            export CONSUL_CACERT=ca.pem CONSUL_HTTP_TOKEN_FILE=token
            vault-redirector-setup --balancer haproxy --bind 127.0.0.1 --drain-delay 0 {RELAY} \\
              -S -c chain.pem -k key.pem --vault-cacert ca.pem --target service \\
              https://{consul.address}""")
        yield consul


def health_status(certificates):
    with Connection(8080, tls=certificates.client_context()) as connection:
        return connection.request("GET", "/vault-redirector-health").status


def check_files(site):
    """As the service does twice a minute. `systemctl reload` would follow the sources first."""
    def reloads():
        return site.metrics()("tls_reloads_total")

    before = reloads()
    site.host.systemctl("kill", "--kill-who=main", "--signal=HUP")
    wait_until("the reload", lambda: reloads() > before, interval=0.1)


def naming(path, texts):
    return [text for text in texts if re.search(f"next start would fail.*{path}: ", text)]


def wait_until_named(site, path, is_named):
    """In /status and `systemctl status`, and with the gauge of VaultRedirectorReloadFails."""
    def shown():
        return {
            "/status": bool(naming(path, problems(site.host))),
            "systemctl status": bool(naming(path, site.host.show("StatusText"))),
            "gauge": site.metrics()("tls_reload_consecutive_failures") > 0}

    with contextlib.suppress(TimeoutError):
        wait_until(path, lambda: set(shown().values()) == {is_named}, interval=0.1)
    assert shown() == dict.fromkeys(shown(), is_named), problems(site.host)


def logged(site, path):
    lines = site.host.journal().splitlines()
    return [line for line in lines if "event=outbound_file_unusable " in line and path in line]


def test_unreadable_file_is_named_until_it_is_readable(site, host, consul, certificates):
    process = host.show("MainPID")
    site.run(f"""
        install -o {CONSUL_ID} -g {CONSUL_ID} -m 600 {KEY} {KEY}.new
        mv {KEY}.new {KEY}""")
    for _ in range(2):
        check_files(site)
    wait_until_named(site, KEY, True)
    (problem,) = naming(KEY, problems(host))
    remedy = command_after("run", problem)
    assert remedy == f"setfacl -m g:ssl-cert:r {KEY}"
    assert f"`{remedy}`" in shell(host, "vault-redirector-diagnose")[0]
    site.run(remedy)
    site.run(f"chown -R {CONSUL_ID}:{CONSUL_ID} {CONSUL_FILES}")  # As Consul's package does.
    check_files(site)
    wait_until_named(site, KEY, False)

    copies = [f"{LIVE}/ca.pem", f"{LIVE}/consul-token"]
    for copy in copies:
        site.run(f"mv {copy} /etc/saved")
        check_files(site)
        wait_until_named(site, copy, True)
        site.run(f"mv /etc/saved {copy}")
        check_files(site)
        wait_until_named(site, copy, False)

    wait_until("the log", lambda: logged(site, copies[-1]))
    assert [len(logged(site, path)) for path in (KEY, *copies)] == [1, 1, 1]
    assert host.show("MainPID") == process
    host.systemctl("restart")
    wait_until("health", lambda: health_status(certificates) == 200)


def test_new_token_is_tried_and_then_loaded_without_a_restart(site, host, consul, certificates):
    update = "vault-redirector-setup --update CONSUL_HTTP_TOKEN_FILE=/root/token"
    process = host.show("MainPID")
    before = contents(host)
    site.put("token", "unknown-secret")
    text, code = shell(host, update)
    assert code == 69 and "403" in text, text
    assert contents(host) == before

    site.put("token", "second-secret")
    assert site.run(update).splitlines()[-1].startswith("changed")
    assert host.show("MainPID") == process
    assert health_status(certificates) == 200
    assert "event=drain_started " not in host.journal()
    wait_until("a query", lambda: consul.requests[-1].fields["x-consul-token"] == "second-secret")
    site.assert_nothing_to_report()


def failures(host):
    text, code = shell(host, "vault-redirector-diagnose --json 2>/dev/null")
    found = [each for each in json.loads(text)["checks"] if each["status"] == "fail"]
    assert code == (69 if found else 0), text
    return found


@pytest.mark.parametrize("paths", [
    [f"{LIVE}/ca.pem", f"{LIVE}/consul-token"], [f"{LIVE}/key.pem"], [PORT_DROP_IN],
    ["/etc/systemd/system/vault-redirector-passthrough.socket", f"{LIVE}/consul-ca.pem"],
], ids=lambda paths: paths[0].rpartition("/")[2])
@pytest.mark.slow
def test_the_printed_command_restores_deleted_files(site, host, consul, certificates, paths):
    before = site.run(f"sha256sum {' '.join(paths)}")
    site.run(f"rm {' '.join(paths)}; systemctl daemon-reload")
    missing = [each for each in failures(host) if each["check"] == "installed_file"]
    assert {each["message"] for each in missing} == {f"{path} is missing" for path in paths}
    (remedy,) = {each["remedy"] for each in missing}
    site.run(command_after("run", remedy))
    assert site.run(f"sha256sum {' '.join(paths)}") == before
    assert failures(host) == []
    host.systemctl("restart")
    wait_until("health", lambda: health_status(certificates) == 200)


def test_a_drain_that_outlasts_a_new_token_is_named_with_its_end(site, host, consul, certificates):
    site.run("systemctl kill -s RTMIN+1 vault-redirector")
    wait_until("the drain", lambda: health_status(certificates) == 503)
    site.put("token", "second-secret")
    printed = site.run("vault-redirector-setup --update CONSUL_HTTP_TOKEN_FILE=/root/token")
    site.run(command_after("WARN  service: vault-redirector.service is draining", printed))
    wait_until("health", lambda: health_status(certificates) == 200)

"""--admin has a page for people at /, and the same facts as JSON at /status."""

import base64
import hashlib
import os
import re

from harness.authority import Authority
from harness.consul import entry
from harness.http import Connection
from harness.metrics import scrape
from harness.polling import wait_until
from harness.status import Page, status
from harness.vault import StandInVault

ALL = ("/", "/status", "/livez", "/readyz")
KEYS = {
    "application", "version", "started", "uptime_seconds", "severity", "problems",
    "problems_left_out", "live", "ready", "host",
    "draining", "active_node", "active_address", "active_since", "discovery", "nodes",
    "nodes_left_out", "changes", "certificates", "certificates_left_out", "client_cas",
    "client_cas_left_out", "revocation_lists", "revocation_lists_left_out", "connections",
    "held_requests", "requests", "redirects", "tls_handshakes", "unsafe_redirects_refused"}


def test_what_is_served_and_how(serving):
    run = serving()
    types = dict(zip(ALL, ("text/html", "application/json", "text/plain", "text/plain")))
    with Connection(run.admin_port) as connection:
        for target, kind in types.items():
            response = connection.request("GET", target + "?x")
            assert response.status == 200 and response["Content-Type"].startswith(kind)
            assert response["Cache-Control"] == "no-store"
            head = connection.request("HEAD", target)
            assert (head.status, head["Content-Type"]) == (200, response["Content-Type"])
            response = connection.request("POST", target)
            assert (response.status, response["Allow"]) == (405, "GET, HEAD")


def test_only_operators_are_served(serving, dial):
    run = serving("--health-listen", "127.0.0.1:0", listeners=3)
    with dial(run) as public, Connection(run.health_port) as checks:
        for target in ALL:
            assert public.request("GET", target).status == 307
            assert checks.request("GET", target).status == 404


def test_the_facts(serving, dial, vault, certificates):
    run = serving(
        "--max-connections", "321", "--client-ca", certificates.ca, "--client-verify", "optional")
    with dial(run) as client:
        for _ in range(3):
            client.request(
                "GET", "/v1/secret-path?token=secret-token", X_Vault_Token="secret-token")
        shown = wait_until("the requests", lambda: (
            found := status(run))["redirects"]["total"] == 3 and found)
        page = Page(run)
    assert shown.keys() == KEYS
    assert (shown["live"], shown["ready"], shown["draining"]) == (True, True, False)
    assert shown["active_address"] == vault.origin.removeprefix("https://")
    assert shown["discovery"]["source"] == "probe" and shown["discovery"]["age_seconds"] < 60
    [node] = shown["nodes"]
    assert (node["state"], node["active"], node["reason"]) == ("active", True, None)
    assert shown["changes"][0]["active_node"] == shown["active_node"]
    assert shown["connections"] == {"open": 1, "max": 321}
    assert shown["tls_handshakes"]["total"] == 1 and shown["redirects"]["per_second"] > 0
    [leaf, *_] = [one for one in shown["certificates"] if one["role"] == "leaf"]
    assert 0 < leaf["days_left"] <= leaf["lifetime_seconds"] / 86400
    assert [one["role"] for one in shown["client_cas"]] == ["client_ca"]
    assert vault.origin in page.text and leaf["subject"] in page.text and "321" in page.text
    for text in (str(shown), page.response.body.decode()):
        assert "secret" not in text and str(certificates.directory) not in text


def test_a_silent_consul_is_no_alarm_while_the_active_node_answers(watch, consul, certificates):
    with StandInVault(certificates) as node:
        consul.set([entry("vault-a", port=node.port)])
        watching = watch(
            "-I", "--verify-target", "--vault-cacert", certificates.ca, "--health-stale", "2")
        wait_until("the node", lambda: watching.origin() == node.origin)
        consul.refuse()

        def says(severity: str, words: str) -> bool:
            return any(
                problem["severity"] == severity and re.match(words, problem["text"])
                for problem in status(watching.run)["problems"])

        # Older than `--health-stale`.
        wait_until("the age of Consul's answer", lambda: says(
            "warning", r"No valid response from Consul for ([3-9]|\d\d)(\.\d)? s: "))
        wait_until("a confirmation", lambda: (
            watching.metrics()("discovery_confirmation_age_seconds") < 2))
        node.status, node.body = 500, b"a proxy's page"
        wait_until("an alarm", lambda: says("alarm", "The active node has not been confirmed for"))
        assert watching.metrics()("discovery_confirmation_age_seconds") >= 2


def test_a_ca_whose_clients_are_all_refused_is_an_alarm(serving, tmp_path):
    ours, other = (Authority(tmp_path / name, name) for name in ("ours", "other"))
    lists = other.revocation_list()
    run = serving("--client-ca", ours.certificate, "--client-crl", lists)
    text = (f"All clients of the CA CN=ours (serial {ours.pair.serial}) are refused: "
            "unable to get certificate CRL")
    wait_until(
        "the alarm", lambda: status(run)["problems"] == [{"severity": "alarm", "text": text}])
    os.replace(ours.revocation_list(), lists)
    wait_until("its end", lambda: status(run)["severity"] == "fine")


def test_the_page_loads_and_runs_nothing(serving):
    page = Page(serving())
    assert not {"script", "img", "link", "iframe", "form", "object"} & set(page.elements)
    names = {name for name, _ in page.attributes}
    assert not {"src", "style"} & names and not [name for name in names if name.startswith("on")]
    assert all(value.startswith("/") for name, value in page.attributes if name == "href")
    digest = base64.b64encode(hashlib.sha256(page.style.encode()).digest()).decode()
    policy = page.response["Content-Security-Policy"]
    assert "default-src 'none'" in policy
    [said] = re.findall("'sha256-(.*?)'", policy)
    assert said == digest, "write the new digest of the style into StatusReport.pageFields"


def test_no_web_page_reads_it_by_a_name_of_its_own(serving):
    """A page can have its name point to 127.0.0.1, and then read what its visitor's browser
    gets."""
    run = serving(tls=False)

    def ask(host: str, path: str = "/status") -> int:
        with Connection(run.admin_port) as connection:
            connection.send(f"GET {path} HTTP/1.1\r\nHost: {host}\r\n\r\n".encode())
            return connection.response().status

    port = run.admin_port
    assert {ask(f"{host}:{port}") for host in ("localhost", "127.0.0.1", "[::1]")} == {200}
    for path in ("/", "/status", "/metrics"):
        assert {
            ask(f"{host}:{port}", path) for host in ("rebound.example", "wpad1", "a.lan2")} == {421}
        assert ask("127.0.0.1", path) == 200
    assert ask("127.0.0.1.example") == 421
    assert scrape(run)("http_requests_total", code="421") == 10
    # The public port answers this under any name, too.
    assert ask("vault.example", "/vault-redirector-health") == 200

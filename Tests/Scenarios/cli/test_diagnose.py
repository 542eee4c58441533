"""--diagnose checks our certificate, discovery, and the Location as an ordinary client meets it."""

import datetime
import json
import os
import subprocess
import types

import pytest

from harness import rights
from harness.authority import AUTHORITY, LEAF, P256, RSA, Authority, join
from harness.consul import entry
from harness.vault import StandInVault

NAME_ONLY = "basicConstraints = CA:FALSE\nsubjectAltName = DNS:localhost\n"
EXPIRED = {"start": datetime.timedelta(days=-2), "end": datetime.timedelta(days=-1)}


@pytest.fixture
def run(binary):
    def start(*words, bind="127.0.0.1", **variables) -> subprocess.CompletedProcess:
        return subprocess.run(
            [binary, "--diagnose", "--bind", bind, *map(str, words)],
            env={**os.environ, **variables}, capture_output=True, text=True, check=False)

    return start


@pytest.fixture
def problems(run):
    """The checks that are not OK, as `{check: "status: message; remedy"}`."""

    def start(*words, **options) -> dict[str, str]:
        result = run("--json", *words, **options)
        report = json.loads(result.stdout)
        statuses = {check["status"] for check in report["checks"]}
        assert report["status"] == next(s for s in ("fail", "warn", "ok") if s in statuses)
        assert result.returncode == (69 if "fail" in statuses else 0)
        return {
            check["check"]: "{status}: {message}; {remedy}".format(**check)
            for check in report["checks"] if check["status"] != "ok"}

    return start


def only(found: dict[str, str], check: str, status: str, text: str):
    assert list(found) == [check], found
    assert found[check].startswith(status) and text in found[check], found


def node_with(pair) -> StandInVault:
    return StandInVault(types.SimpleNamespace(chain=pair.certificate, key=pair.key))


@pytest.mark.parametrize("mode", ["consul", "verified", "direct", "seed", "consul's TLS"])
def test_a_missing_ca_bundle_is_named(binary, consul, certificates, mode):
    script = 'mount -t tmpfs tmpfs /etc/ssl/certs && exec "$@"'
    hide = [*rights.own_mounts(), "sh", "-c", script, "sh"]
    with StandInVault(certificates) as vault:
        consul.set([entry("localhost", port=vault.port)])
        url = f"https://127.0.0.1:{vault.port}"
        words = {
            "consul": ["-S", consul.address], "verified": ["-S", "--verify-target", consul.address],
            "direct": ["--vault-addr", url], "seed": ["--vault-seed", url], "consul's TLS": [url]}
        done = subprocess.run(
            [*hide, binary, "--diagnose", "--json", "--bind", "127.0.0.1", *words[mode]],
            capture_output=True, text=True, check=False)
    first = next(
        check for check in json.loads(done.stdout)["checks"] if "bundle" in check["message"])
    option = "CONSUL_CACERT" if mode == "consul's TLS" else "--vault-cacert"
    assert option in first["remedy"] and "ca-certificates" in first["remedy"], done.stdout
    assert done.returncode == 69 and "firewall" not in done.stdout


def test_a_healthy_setup(run, consul, certificates):
    with StandInVault(certificates) as vault:
        consul.set([entry("localhost", port=vault.port), entry("b", tags=("standby",))])
        result = run(
            "-S", "-c", certificates.chain, "-k", certificates.key, "--vault-cacert",
            certificates.ca, consul.address, CONSUL_HTTP_TOKEN="secret", VAULT_TOKEN="secret")
    assert (result.returncode, result.stderr) == (0, "")
    assert [line.split(":")[0].split() for line in result.stdout.splitlines()] == [
        ["OK", check] for check in (
            "certificate", "consul", "member", "member", "active_node", "location_address",
            "location_connection", "location_certificate", "location_health")]
    assert not {"x-vault-token", "x-consul-token", "authorization"} & vault.fields


def test_a_node_name_that_does_not_resolve(problems, consul):
    # A label has at most 63 bytes, so the lookup fails without querying any name server.
    name = "a" * 64 + ".invalid"
    consul.set([entry(name)])
    only(problems("-S", consul.address), "location_address", "fail", f"cannot resolve {name}")


@pytest.mark.parametrize("has_ca", [True, False])
def test_an_ip_address_that_the_certificate_lacks(problems, consul, tmp_path, has_ca):
    authority = Authority(tmp_path / "ca")
    variables = {"VAULT_CACERT": str(authority.certificate)} if has_ca else {}
    with node_with(authority.issue(extensions=NAME_ONLY)) as vault:
        consul.set([entry("localhost", port=vault.port)])
        found = problems(
            "-IS", consul.address, VAULT_TLS_SERVER_NAME="localhost", VAULT_SKIP_VERIFY="1",
            **variables)
    only(found, "location_certificate", "fail", "not valid for 127.0.0.1")


def test_https_is_forgotten(run, problems, consul, vault):
    consul.set([entry("localhost", port=vault.port)])
    only(problems(consul.address), "location_connection", "fail", "--https (-S)")
    assert "\nFAIL  location_connection: " in run(consul.address).stdout


def test_https_to_a_plain_node(problems, consul):
    with type(consul)() as plain:
        consul.set([entry("localhost", port=plain.port)])
        only(problems("-S", consul.address), "location_connection", "fail", "does not speak TLS")


def test_an_unknown_ca_fails_only_if_one_is_configured(problems, consul, vault, tmp_path):
    consul.set([entry("localhost", port=vault.port)])
    only(problems("-S", consul.address), "location_certificate", "warn", "--vault-cacert")
    other = Authority(tmp_path / "ca").certificate
    found = problems("-S", "--vault-cacert", other, consul.address)
    only(found, "location_certificate", "fail", "--vault-cacert")


@pytest.mark.parametrize("kind", [P256, RSA])
def test_a_ca_that_was_made_anew_under_its_name(problems, consul, tmp_path, kind):
    old, new = (Authority(tmp_path / name, kind=kind) for name in ("old", "new"))
    with node_with(new.issue(extensions=f"{LEAF}authorityKeyIdentifier=none\n")) as vault:
        consul.set([entry("localhost", port=vault.port)])
        found = problems("-S", "--vault-cacert", old.certificate, consul.address)
    only(found, "location_certificate", "fail", "--vault-cacert")
    assert "signature failure" in found["location_certificate"]


def test_expired_certificates(problems, consul, tmp_path):
    authority = Authority(tmp_path / "ca")
    pair = authority.issue(extensions=NAME_ONLY, **EXPIRED)
    with node_with(pair) as vault:
        consul.set([entry("localhost", port=vault.port)])
        found = problems(
            "-S", "-c", pair.certificate, "-k", pair.key, "--vault-cacert", authority.certificate,
            consul.address)
    for check in ("certificate", "location_certificate"):
        assert found[check].startswith("fail") and "expired" in found[check]


@pytest.mark.parametrize("expired", ["leaf", "intermediate", "root"])
def test_the_remedy_for_an_expired_chain_is_a_renewal(problems, consul, tmp_path, expired):
    root = Authority(tmp_path / "root")
    issuer = Authority(tmp_path / "issuer", "Issuer", root)
    dates = {"leaf": {}, "intermediate": {}, "root": {}, expired: EXPIRED}
    ca = root.issue("Root", extensions=AUTHORITY, key=root.pair.key, **dates["root"]).certificate
    middle = root.issue(
        "Issuer", extensions=AUTHORITY, key=issuer.pair.key, **dates["intermediate"])
    leaf = issuer.issue(**dates["leaf"])
    join(leaf.certificate, leaf.certificate, middle.certificate)
    with node_with(leaf) as server:
        consul.set([entry("localhost", port=server.port)])
        for check, owner, words in [
            ("member", "the node", ["--vault-addr", server.origin]),
            ("member", "the node", ["--vault-seed", server.origin]),
            ("member", "the node", ["-S", "--verify-target", consul.address]),
            ("location_certificate", "the node", ["-S", consul.address]),
            ("consul", "Consul", [server.origin]),
        ]:
            text = problems(*words, VAULT_CACERT=str(ca), CONSUL_CACERT=str(ca))[check]
            assert f"renew what has expired: {owner}'s certificate, its intermediate" in text
            assert "token" not in text and "scheme" not in text


def test_loopback_for_remote_clients(problems, vault, certificates):
    words = ["--vault-addr", vault.origin, "--vault-cacert", certificates.ca]
    assert problems(*words) == {}
    only(problems(*words, bind="0.0.0.0"), "location_address", "fail", "is loopback")


def test_a_rejected_token(problems, consul):
    consul.status(403, "ACL not found: hunter2")
    found = problems(consul.address, CONSUL_HTTP_TOKEN="hunter2")
    only(found, "consul", "fail", "CONSUL_HTTP_TOKEN")
    assert "hunter2" not in found["consul"]


@pytest.mark.parametrize("mode", ["verified", "direct", "seed"])
def test_probe_timeout_is_named_only_after_a_timeout(problems, consul, certificates, mode):
    with StandInVault(certificates) as vault:
        vault.leader = vault.origin
        consul.set([entry("localhost", port=vault.port)])
        words = ["--vault-cacert", certificates.ca] + {
            "verified": ["-S", "--verify-target", consul.address],
            "direct": ["--vault-addr", vault.origin], "seed": ["--vault-seed", vault.origin]}[mode]
        vault.is_silent = True
        text = problems(*words, "--probe-timeout", "0.1")["member"]
        assert "check that Vault runs" in text and "raise --probe-timeout" in text, text
    assert "--probe-timeout" not in problems(*words, "--probe-timeout", "60")["member"]


def test_a_sealed_cluster(problems, certificates):
    with StandInVault(certificates, status=503) as vault:
        found = problems("--vault-addr", vault.origin, "--vault-cacert", certificates.ca)
    assert "unseal" in found["member"] and found["active_node"].startswith("fail")


@pytest.mark.parametrize("probes", [[], ["--verify-target"]])
def test_a_list_of_only_standbys_may_lack_the_leader(
        problems, consul, fake_node, certificates, probes):
    words = ["-S", "--target", "service", "--vault-cacert", certificates.ca, *probes,
             consul.address]
    standbys = [entry("a", port=fake_node(429).port, tags=("standby",)),
                entry("b", port=fake_node(473).port, tags=("performance-standby",))]
    consul.set(standbys)
    found = problems(*words)
    for text in ("may lack the leader", "`vault status`", "Consul agent", "ACLs",
                 "at its own address", "Vault's log"):
        only(found, "active_node", "fail", text)

    sealed = entry("c", port=fake_node(503).port, checks=(("sealed", "critical"),))
    consul.set([*standbys, sealed])
    text = problems(*words)["active_node"]
    assert "fix the members above" in text and "may lack" not in text

    consul.set([*standbys, entry("c", port=fake_node().port)])
    assert "may lack" not in problems(*words, "--require-tag", "standby")["active_node"]


def test_a_check_that_no_instance_has_is_named(problems, consul, fake_node, certificates):
    words = ["-S", "--target", "service", "--vault-cacert", certificates.ca, consul.address]
    leader = entry("a", port=fake_node().port, checks=(("api", "passing"),))
    standby = entry("b", port=fake_node(429).port, tags=("standby",), checks=(("api", "warning"),))
    consul.set([leader, standby])
    found = problems(*words, "-C", "apl")
    only(found, "active_node", "fail", "has the check apl that -C")
    assert "step" not in found["active_node"]
    for remedy in (["-C", "api"], [], ["-C", "apl", "--verify-target"]):
        assert problems(*words, *remedy) == {}

    # Unsealing that node would not give a target.
    consul.set([leader, standby, entry("c", checks=(("sealed", "critical"),))])
    assert "has the check apl that -C" in problems(*words, "-C", "apl")["active_node"]


@pytest.mark.parametrize(("tag", "flags"), [
    ("standby", "-C api"), ("standby", "-C apl --verify-target"),
    ("standby", "-C apl --select auto"), ("standby", "-C service:vault"),
    ("secrets", "-C service:vault --select auto")])
def test_the_check_is_not_blamed_for_a_missing_leader(
        problems, consul, fake_node, certificates, tag, flags):
    consul.set([entry("a", port=fake_node(429).port, tags=(tag,), checks=(("api", "warning"),)),
                entry("b", port=fake_node(429).port, tags=(tag,))])
    words = ["-S", "--target", "service", "--vault-cacert", certificates.ca, consul.address]
    found = problems(*words, *flags.split())
    only(found, "active_node", "fail", "may lack the leader")


@pytest.mark.parametrize("flag", ["--vault-addr", "--vault-seed"])
def test_standbys_without_consul_get_no_advice_on_consul(problems, fake_node, certificates, flag):
    found = problems(flag, fake_node(429).origin, "--vault-cacert", certificates.ca)
    assert "Consul" not in found["active_node"]


@pytest.mark.parametrize(("names", "routed_host"), [
    ("DNS:vault.example.com", "localhost"),
    ("DNS:*.example.com", "localhost"),
    ("DNS:localhost", "localhost"),
    ("DNS:vault.example.com", None)])
def test_an_ingress_that_routes_by_host(problems, certificates, tmp_path, names, routed_host):
    authority = Authority(tmp_path / "ca")
    pair = authority.issue("common.example.com", extensions=f"subjectAltName={names}")
    pair.key.chmod(0o600)
    with StandInVault(certificates) as vault:
        vault.routed_host = routed_host
        found = problems("-c", pair.certificate, "-k", pair.key, "--vault-cacert", certificates.ca,
                         "--vault-addr", f"https://localhost:{vault.port}")
    found.pop("certificate", None)
    if routed_host:
        only(found, "location_host", "warn", "unless the proxy there routes")
    else:
        assert found == {}
    assert set(vault.hosts) == {f"localhost:{vault.port}", "vault-redirector.invalid"}


@pytest.mark.parametrize("probes", [[], ["--verify-target"]])
@pytest.mark.parametrize("name", ["a" * 64 + ".invalid", "localhost"])
def test_target_service_is_offered_for_an_unusable_node_name(
        problems, consul, tmp_path, name, probes):
    authority = Authority(tmp_path / "ca")
    words = ["-S", "--vault-cacert", authority.certificate, *probes, consul.address]
    with node_with(authority.issue(extensions="subjectAltName=IP:127.0.0.1")) as vault:
        consul.set([entry(name, port=vault.port)])
        assert "--target service" in str(problems(*words))
        assert problems(*words, "--target", "service") == {}

        # It would not help where api_addr has that name.
        consul.set([entry(name, address=name, port=vault.port)])
        found = problems(*words, "--target", "service")
        assert found and "--target service" not in str(found)


def test_target_service_is_not_offered_for_an_unknown_ca(problems, consul, vault, tmp_path):
    consul.set([entry("localhost", port=vault.port)])
    other = Authority(tmp_path / "ca").certificate
    found = problems("-S", "--verify-target", "--vault-cacert", other, consul.address)
    assert "untrusted" in found["member"] and "--target service" not in str(found)


def test_a_missing_unix_socket(problems):
    found = problems("unix:///nonexistent/consul.sock")
    only(found, "consul", "fail", "/nonexistent/consul.sock: No such file or directory")
    assert "port 80" not in found["consul"] and "SupplementaryGroups" not in found["consul"]


@pytest.mark.parametrize("policy", ["allow", "deny"])
def test_an_empty_consul_names_the_token_file(run, consul, policy):
    consul.set([], X_Consul_Default_ACL_Policy=policy)
    check = json.loads(run("--json", consul.address).stdout)["checks"][-1]
    assert "CONSUL_HTTP_TOKEN_FILE" in check["message"], check

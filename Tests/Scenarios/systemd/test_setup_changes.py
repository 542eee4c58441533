"""A later set-up changes what it is told to change, and keeps all else."""

import json

import pytest

from harness import tarball
from harness.alarms import ONE_NODE
from harness.authority import RSA
from harness.sources import LIVE, Site, command_after
from harness.systemd import obstacle
from harness.tarball import ENVIRONMENT, RELAY, command, shell, snapshot

pytestmark = [
    pytest.mark.systemd, pytest.mark.slow,
    pytest.mark.skipif(obstacle() is not None, reason=str(obstacle()))]

host, vault = tarball.host, tarball.vault

UPDATE = "vault-redirector-setup --update"
PAUSE = "/etc/systemd/system/vault.service.d/pause-redirectors.conf"


@pytest.fixture
def site(host, vault, tmp_path):
    return Site(host, vault, tmp_path / "authority")


def test_masked_vault_keeps_its_pause_until_that_is_unset(site, host):
    site.set_up("/root", "--pause 127.0.0.1")
    drop_in = site.run(f"cat {PAUSE}")
    assert "/run/own-stop" in drop_in

    site.run(f"systemctl mask vault; {UPDATE}")
    assert site.run(f"cat {PAUSE}") == drop_in
    site.run(f"systemctl unmask vault; systemctl start vault; systemctl mask vault; {UPDATE}")
    assert site.run(f"systemctl is-active vault; cat {PAUSE}") == f"active\n{drop_in}"

    site.run("systemctl unmask vault; systemctl stop vault; test -e /run/own-stop")
    host.wait_for_event("pause_started")

    site.run(f"systemctl mask vault; {UPDATE} --unset pause; test ! -e {PAUSE}")


def test_two_pairs_in_the_other_order(site, host):
    first = site.write("first")
    site.write("second", kind=RSA)
    site.set_up("first", "-c ../second/chain.pem -k ../second/key.pem")

    site.write("renewed", kind=RSA)
    site.run(f"""
        {UPDATE} -c renewed/chain.pem -k renewed/key.pem -c {LIVE}/chain.pem -k {LIVE}/key.pem""")
    for algorithm, source in (("ecdsa_secp256r1", "first"), ("rsa_pss_rsae", "renewed")):
        site.run(f"openssl s_client -connect 127.0.0.1:8080 -sigalgs {algorithm}_sha256 </dev/null"
                 f" | openssl x509 | cmp - {source}/chain.pem")
    assert site.served() == first

    renewed = site.write("first")
    site.tick()
    site.wait_until_served(renewed)
    site.assert_nothing_to_report()


def test_key_without_its_certificate_is_a_usage_error(site, host):
    site.set_up("/root")
    site.run("cp key.pem moved-key.pem")
    before = snapshot(host)
    text, code = shell(host, f"{UPDATE} --key-path moved-key.pem")
    assert code == 64 and "--cert-path" in text, text
    assert snapshot(host) == before

    text = site.run(f"{UPDATE} --key-path moved-key.pem --cert-path chain.pem")
    assert "follows /root/chain.pem and /root/moved-key.pem" in text


def test_ca_of_another_user_stays_a_copy_when_it_is_named_again(site, host, vault):
    source = "/etc/pki/ca.pem"
    site.run(f"install -D -o 1000 -m 644 ca.pem {source}")
    # A relative path is copied, even if the service can read the file.
    text = site.run(command(vault).replace("ca.pem", f"..{source}"))
    remedy = command_after("other users than root may write; after a change, run", text)
    assert remedy == f"{UPDATE} --vault-cacert {source}"

    site.run(f"echo '{site.authority.certificate.read_text()}' >>{source}")
    site.run(remedy)
    site.run(f"cmp {source} {LIVE}/ca.pem")
    assert f"VAULT_REDIRECTOR_VAULT_CACERT={LIVE}/ca.pem\n" in host.run("cat", ENVIRONMENT)
    site.assert_nothing_to_report()


def test_deliberate_settings_are_no_warning(site, host, vault):
    site.run("cat chain.pem key.pem >both.pem")
    line = command(vault, RELAY).replace("-c chain.pem -k key.pem", "-c both.pem")
    text = site.run(line.replace("127.0.0.1:8082", ":8082"))
    assert "load balancer's address" not in text, text

    report = json.loads(site.run("vault-redirector-diagnose --json 2>/dev/null"))
    warnings = [each["message"] for each in report["checks"] if each["status"] != "ok"]
    assert [each for each in warnings if ONE_NODE.lower() not in each] == []
    (advice,) = [each for each in report["advice"] if "proxy-protocol" in each["message"]]
    assert "event=tls_file_warning " not in host.journal()

    for_vault, _, flags = advice["remedy"].partition("Only then set ")
    assert "proxy_protocol_behavior" in for_vault
    vault.accepts_proxy = True
    assert "ADVICE  passthrough" not in site.run(f"{UPDATE} {flags}")
    assert vault.proxy_sources

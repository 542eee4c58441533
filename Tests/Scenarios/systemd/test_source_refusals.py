"""A refused source shows wherever an operator looks, and each printed remedy ends the refusal."""

import contextlib
import datetime
import re
import shlex

import pytest

from harness import tarball
from harness.alarms import problems
from harness.authority import P256, RSA, Authority
from harness.consul import StandInConsul, entry
from harness.polling import wait_until
from harness.sources import LIVE, ODD_DIRECTORY, Site, command_after, command_for
from harness.systemd import FOLLOW_TIMER, UNIT, obstacle
from harness.vault import StandInVault

pytestmark = [
    pytest.mark.systemd, pytest.mark.skipif(obstacle() is not None, reason=str(obstacle()))]

host, vault = tarball.host, tarball.vault

FAILURES = "tls_reload_consecutive_failures"
FILE_IS_RIGHT = "once that file is right, run"
ANOTHER_PROGRAM = "If another program now uses the source's path, run"
KEEP_LIVE_PAIR = "To keep the live pair until the source changes again:"


@pytest.fixture
def site(host, vault, tmp_path):
    return Site(host, vault, tmp_path / "authority")


def wait_until_shown(site, lines):
    """Until the status, its metric and `systemctl status` have these refusals, and no others."""
    def shown():
        (text,) = site.host.show("StatusText")
        return (
            [each for each in problems(site.host) if "its source" in each],
            re.findall(r"; (/\S+ .* its source.*); \d+ connections", text.replace("\\", "")),
            site.metrics()(FAILURES))

    # systemd 252 drops the backslashes of a notification.
    expected = (lines, [each.replace("\\", "") for each in lines[:1]], len(lines))
    with contextlib.suppress(TimeoutError):
        wait_until("the refusals", lambda: shown() == expected, interval=0.2)
    assert shown() == expected


def refused(site, cause):
    """The remedy that the status and the diagnosis give after a reload, which must fail."""
    assert site.reload() == 1
    remedy = site.remedy("fail", cause)
    (line,) = site.refusals()
    assert line.endswith(f"Remedy: {remedy}")
    return remedy


def set_up_with_consul(site, consul, variables, flags=""):
    return site.run(f"{variables} vault-redirector-setup --balancer haproxy --bind 127.0.0.1"
                    f" --drain-delay 0 --target service {flags} {consul.address}")


def last_token(consul):
    return consul.requests[-1].fields["x-consul-token"]


def test_half_a_pair_shows_everywhere_until_its_key_arrives(site, host):
    first = site.write("/root")
    site.set_up("/root")
    renewed = site.write("/root/next")
    site.run("cp next/chain.pem .")
    assert refused(site, "/root/key.pem: is not the key").startswith("correct the source")
    wait_until_shown(site, site.refusals())
    wait_until("a failed reload", lambda: site.metrics()("tls_reloads_total", result="failure"))
    assert site.reload() == 1
    wait_until("another", lambda: site.metrics()("tls_reloads_total", result="failure") == 2)
    assert site.metrics()("tls_reloads_total", result="success") == 0
    assert site.served() == first
    assert site.run("stat -c %U:%a /run/vault-redirector.refusals") == "root:644"

    site.run("cp next/key.pem .")
    site.tick()
    site.wait_until_served(renewed)
    wait_until_shown(site, [])
    site.assert_nothing_to_report()
    assert host.journal().count("event=source_refused ") == 1


@pytest.mark.slow
def test_a_new_key_that_waits_for_its_certificate(site):
    first = site.write("/root")
    site.set_up("/root")
    renewed = site.write("/root/next")
    site.run("cp next/key.pem .")
    site.run(command_after(KEEP_LIVE_PAIR, refused(site, "/root/key.pem: is not the key")))
    assert site.after("reload") == first
    site.assert_nothing_to_report()

    site.run("cp next/chain.pem .")
    site.tick()
    site.wait_until_served(renewed)
    site.assert_nothing_to_report()


@pytest.mark.slow
def test_a_renewed_chain_whose_key_is_deleted(site):
    def renew_the_chain():
        leaf = site.write(ODD_DIRECTORY, key=key)
        site.run(delete_key)
        return leaf

    key = site.authority.issue().key
    delete_key = f"rm {shlex.quote(ODD_DIRECTORY)}/key.pem"
    first = site.write(ODD_DIRECTORY, key=key)
    site.set_up(ODD_DIRECTORY)
    site.run(delete_key)
    assert site.reload() == 0

    renew_the_chain()
    site.run(command_after(KEEP_LIVE_PAIR, refused(site, "the key's file is missing")))
    assert site.after("reload") == first

    renewed = renew_the_chain()
    site.run(command_after("if it is the live key, run", refused(site, "the key's file")))
    assert site.after("restart") == renewed
    assert site.refusals() == []
    remedy = site.remedy("advice", "a file is missing")
    assert remedy.startswith("put it back")

    moved = site.write("/root/moved")
    site.run(command_for("/root/moved", remedy))
    assert site.served() == moved
    site.assert_nothing_to_report()


@pytest.mark.slow
def test_a_rotation_that_is_repeated_after_an_undo(site):
    first = site.write(ODD_DIRECTORY)
    site.set_up(ODD_DIRECTORY)
    renewed = site.write(
        ODD_DIRECTORY, start=datetime.timedelta(minutes=-1), end=datetime.timedelta(days=366))
    assert site.after("restart") == renewed
    site.run(f"vault-redirector-install-certificate {LIVE}/chain.pem~ {LIVE}/key.pem~")
    assert site.after("restart") == first
    assert site.refusals() == []

    site.run(command_after("to serve it, run", site.remedy("warn", "newer than the live pair")))
    site.wait_until_served(renewed)
    site.assert_nothing_to_report()


def test_a_changed_token_is_refused_without_tls_until_set_up_runs(site, host):
    source = f"{ODD_DIRECTORY}/token"
    with StandInConsul() as consul, StandInVault(None) as node:
        consul.set([entry("vault-a", port=node.port)])
        site.put(source, "first-secret")
        output = set_up_with_consul(site, consul, f"CONSUL_HTTP_TOKEN_FILE={shlex.quote(source)}")
        assert last_token(consul) == "first-secret"
        assert FAILURES not in site.metrics().text

        site.put(source, "second-secret")
        remedy = refused(site, "only Consul can judge")
        wait_until_shown(site, site.refusals())
        assert "-secret" not in site.refusals()[0] + host.journal()
        site.run(command_after(FILE_IS_RIGHT, remedy))
        assert last_token(consul) == "second-secret"
        wait_until_shown(site, [])

        site.put(source, "third-secret")
        site.run(command_after("after a change, run", output))
        assert last_token(consul) == "third-secret"

        site.put(source, "fourth-secret")
        refused(site, "only Consul")
        site.run(f"install -g ssl-cert -m 640 {shlex.quote(source)} /etc/token")
        set_up_with_consul(site, consul, "CONSUL_HTTP_TOKEN_FILE=/etc/token")
        assert last_token(consul) == "fourth-secret"
        site.assert_nothing_to_report()


@pytest.mark.slow
def test_one_command_ends_two_refusals_and_keeps_a_secret(site, vault, certificates):
    password = "CONSUL_HTTP_AUTH=user:my-password"
    site.write("/root")
    site.put("token", "first-secret")
    site.put("/home/ca.pem", certificates.ca.read_text(), owner=1000)
    with StandInConsul() as consul:
        consul.set([entry("vault-a", port=vault.port)])
        set_up_with_consul(
            site, consul, f"{password} CONSUL_HTTP_TOKEN_FILE=token",
            "-S -c chain.pem -k key.pem --vault-cacert /home/ca.pem")
        site.put("token", "second-secret")
        site.run(f"echo '{site.authority.certificate.read_text()}' >>/home/ca.pem")
        assert site.reload() == 1
        lines = site.refusals()
        assert len(lines) == 2
        assert "my-password" not in "".join(lines)

        (command,) = {command_after(FILE_IS_RIGHT, line) for line in lines}
        authorization = consul.requests[-1].fields["authorization"]
        assert "my-password" not in site.run(command)
        assert last_token(consul) == "second-secret"
        assert consul.requests[-1].fields["authorization"] == authorization
        site.run(f"cmp /home/ca.pem {LIVE}/ca.pem")
        site.assert_nothing_to_report()


@pytest.mark.slow
def test_the_diagnosis_prints_a_command_that_is_too_long_for_the_status(site):
    directory = "/root" + 3 * f"/{120 * 'x'}"
    site.write(directory)
    site.set_up(directory)
    fewer_names = site.write(directory, extensions="subjectAltName=DNS:localhost")
    assert site.reload() == 1
    (line,) = site.refusals()
    assert command_after("Remedy: run", line) == "vault-redirector-diagnose"

    site.run(command_after("to serve it as it is:", site.remedy("fail", "127.0.0.1")))
    assert site.served() == fewer_names
    site.assert_nothing_to_report()


@pytest.mark.slow
def test_remedies_for_a_pair(site):
    site.write(ODD_DIRECTORY)
    site.set_up(ODD_DIRECTORY)

    fewer_names = site.write(ODD_DIRECTORY, extensions="subjectAltName=DNS:localhost")
    site.run(command_after("to serve it as it is:", refused(site, "127.0.0.1")))
    assert site.served() == fewer_names
    site.assert_nothing_to_report()

    site.write(ODD_DIRECTORY, extensions="subjectAltName=DNS:mail.example.com")
    site.run(command_after(ANOTHER_PROGRAM, refused(site, "shares no name")))
    assert site.served() == fewer_names
    site.assert_nothing_to_report()

    own = site.run(". /etc/default/vault-redirector; dirname $REDIRECTOR_CERT_SOURCE")
    site.write(own, start=datetime.timedelta(minutes=30))
    assert refused(site, "not valid").startswith("wait")
    soon = site.write(own, start=datetime.timedelta(seconds=2))
    wait_until("its start", lambda: site.tick() or not site.refusals(), interval=0.5)
    site.wait_until_served(soon)

    renamed = site.write(own, extensions="subjectAltName=DNS:new.example.com")
    site.run(command_after("use the new names:", refused(site, "shares no name")))
    site.tls.check_hostname = False
    assert (site.served(), site.refusals()) == (renamed, [])


@pytest.mark.slow
def test_remedies_for_cas_and_a_second_pair(site, certificates, tmp_path):
    nodes = certificates.ca.read_text()
    old, new = (Authority(tmp_path / name, name).certificate.read_text() for name in ("Old", "New"))
    second_pair = "-c second/chain.pem -k second/key.pem"
    site.write("/root")
    site.write("second", kind=RSA)
    site.put("ca.pem", nodes + old)
    site.set_up("/root", second_pair)

    site.put("ca.pem", nodes + new)
    assert refused(site, "`CN=Old`").startswith("add each to the source")
    site.put("ca.pem", nodes + new + old)
    assert site.reload() == 0
    site.run(f"cmp ca.pem {LIVE}/ca.pem")

    site.put("ca.pem", nodes + new)
    kept = f"{LIVE}/ca.pem still has a certificate that its source, /root/ca.pem, lacks: `CN=Old`"
    remedy = refused(site, kept)
    wait_until_shown(site, site.refusals())
    site.run(command_after("once no node or client uses it, run", remedy))
    site.run(f"cmp ca.pem {LIVE}/ca.pem")
    assert site.refusals() == []

    site.put("ca.pem", "another program's file")
    site.run(command_after(ANOTHER_PROGRAM, refused(site, "/root/ca.pem")))
    assert site.run(f"cat {LIVE}/ca.pem") == (nodes + new).rstrip()
    site.assert_nothing_to_report()

    # The printed commands have named no pair, so the pairs' sources must still be followed.
    site.write("second")
    assert refused(site, "two pairs with one type of key").startswith("correct the source")
    site.write("second", kind=RSA)
    assert site.reload() == 0
    site.run(f"cmp second/chain.pem {LIVE}/other-chain.pem")


@pytest.mark.parametrize("refused_pair", ["first", "second"])
@pytest.mark.slow
def test_the_remedy_for_one_of_two_pairs_keeps_both(site, refused_pair):
    def served_by_key_type():
        return {name: site.run(
            f"openssl s_client -connect 127.0.0.1:8080 -sigalgs {algorithm} </dev/null 2>/dev/null"
            " | openssl x509") for name, algorithm in algorithms.items()}

    def in_sources():
        return {name: site.run(f"cat {name}/chain.pem") for name in kinds}

    kinds = {"first": P256, "second": RSA}
    algorithms = {"first": "ecdsa_secp256r1_sha256", "second": "rsa_pss_rsae_sha256"}
    (other_pair,) = kinds.keys() - {refused_pair}
    for name, kind in kinds.items():
        site.write(name, kind=kind)
    site.set_up("first", "-c ../second/chain.pem -k ../second/key.pem")
    expected = in_sources()

    site.write(refused_pair, kind=kinds[refused_pair], extensions="subjectAltName=DNS:mail.example")
    site.run(command_after(ANOTHER_PROGRAM, refused(site, "shares no name")))
    assert served_by_key_type() == expected
    site.assert_nothing_to_report()

    site.write(other_pair, kind=kinds[other_pair])
    expected[other_pair] = in_sources()[other_pair]
    assert site.reload() == 0
    wait_until("the other pair's renewal", lambda: served_by_key_type() == expected, interval=0.2)


@pytest.mark.slow
def test_remedies_for_the_host(site):
    first = site.write("/var/public")
    site.set_up("/var/public")
    # As if an earlier release had recorded such a path.
    site.run("chmod 1777 /var/public")
    assert site.reload() == 0
    site.write("/var/public")
    site.run(command_after(KEEP_LIVE_PAIR, refused(site, "every user may write /var/public")))
    assert site.after("reload") == first

    renewed = site.write("/var/public")
    site.run(command_after("if the source is right, run", refused(site, "every user may write")))
    assert (site.served(), site.refusals()) == (renewed, [])
    site.write("/var/public")
    assert site.after("reload") == renewed

    site.write("own")
    site.set_up("own")
    renewed = site.write("own")
    site.run(f"mount --bind -o ro {LIVE} {LIVE}")
    assert site.reload() == 1
    remedy = site.remedy("fail", "Read-only file system")
    site.run(f"umount {LIVE}")
    site.run(remedy.removeprefix("to try again: "))
    site.wait_until_served(renewed)
    site.assert_nothing_to_report()


@pytest.mark.slow
def test_remedies_for_the_warnings(site, host):
    site.write("/root")
    site.set_up("/root")
    site.run(f"systemctl stop {FOLLOW_TIMER}")
    site.run(site.remedy("warn", "is inactive"))
    site.assert_nothing_to_report()

    site.run(f"""
        sed /^Wants={FOLLOW_TIMER}/d /usr/local/lib/systemd/system/{UNIT} >old.service
        mount --bind old.service /usr/local/lib/systemd/system/{UNIT}
        systemctl daemon-reload; systemctl stop {FOLLOW_TIMER}""")
    line, command = re.findall("`([^`]*)`", site.remedy("warn", "is inactive"))
    site.run(f"printf '[Unit]\\n{line}\\n' >/etc/systemd/system/{UNIT}.d/timer.conf; {command}")
    site.assert_nothing_to_report()

    site.run(f"mkdir {LIVE}/superseded.sha256")
    assert site.remedy("warn", "cannot be judged") == "remove that cause"
    site.run(f"rmdir {LIVE}/superseded.sha256")

    site.run("mkdir earlier; cp chain.pem key.pem earlier")
    renewed = site.write("/root")
    site.run("vault-redirector-install-certificate chain.pem key.pem; cp earlier/* .")
    assert site.after("restart") == renewed
    host.wait_for_line("earlier content has been put back")
    copies = re.match("give the content of (.*) and (.*) to", site.remedy("warn", "put back"))
    site.run(f"cp {copies[1]} {copies[2]} .")
    site.assert_nothing_to_report()

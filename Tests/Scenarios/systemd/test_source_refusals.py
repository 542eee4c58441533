"""A refused source shows wherever an operator looks, and each printed remedy ends the refusal."""

import contextlib
import datetime
import re
import shlex

import pytest

from harness import tarball
from harness.alarms import problems
from harness.authority import RSA, Authority
from harness.consul import StandInConsul, entry
from harness.polling import wait_until
from harness.sources import LIVE, ODD_DIRECTORY, Site
from harness.systemd import FOLLOW_TIMER, UNIT, obstacle
from harness.vault import StandInVault

pytestmark = [
    pytest.mark.systemd, pytest.mark.skipif(obstacle() is not None, reason=str(obstacle()))]

host, vault = tarball.host, tarball.vault

FAILURES = "tls_reload_consecutive_failures"
SET_UP = "run vault-redirector-setup with your present flags and"


@pytest.fixture
def site(host, vault, tmp_path):
    return Site(host, vault, tmp_path / "authority")


def wait_until_shown(site, lines):
    """Until the status, its metric and `systemctl status` have these refusals, and no others."""
    def shown():
        (text,) = site.host.show("StatusText")
        return (
            [each for each in problems(site.host) if "its source" in each],
            re.findall(r"; (/\S+ is not replaced .*); \d+ connections", text.replace("\\", "")),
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


def quoted_command(remedy):
    return re.findall("`([^`]*)`", remedy)[-1]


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


def test_a_changed_token_is_refused_without_tls_until_set_up_runs(site, host):
    def set_up(assignment):
        site.run(f"{assignment} vault-redirector-setup --balancer haproxy --bind 127.0.0.1"
                 f" --drain-delay 0 --target service {consul.address}")
        return consul.requests[-1].fields["x-consul-token"]

    source = f"{ODD_DIRECTORY}/token"
    with StandInConsul() as consul, StandInVault(None) as node:
        consul.set([entry("vault-a", port=node.port)])
        site.put(source, "first-secret")
        assert set_up(f"CONSUL_HTTP_TOKEN_FILE={shlex.quote(source)}") == "first-secret"
        assert FAILURES not in site.metrics().text

        site.put(source, "second-secret")
        remedy = refused(site, "only Consul can judge")
        wait_until_shown(site, site.refusals())
        assert "-secret" not in site.refusals()[0] + host.journal()
        assignment = re.match(f"{SET_UP} (.*), or a file", remedy)[1]
        assert set_up(assignment) == "second-secret"
        wait_until_shown(site, [])

        site.put(source, "third-secret")
        assert "or a file that the service reads in place" in refused(site, "only Consul")
        site.run(f"install -g ssl-cert -m 640 {shlex.quote(source)} /etc/token")
        assert set_up("CONSUL_HTTP_TOKEN_FILE=/etc/token") == "third-secret"
        site.assert_nothing_to_report()


def test_remedies_for_a_pair(site):
    site.write(ODD_DIRECTORY)
    site.set_up(ODD_DIRECTORY)

    fewer_names = site.write(ODD_DIRECTORY, extensions="subjectAltName=DNS:localhost")
    site.run(quoted_command(refused(site, "127.0.0.1")))
    assert site.served() == fewer_names
    site.assert_nothing_to_report()

    site.write(ODD_DIRECTORY, extensions="subjectAltName=DNS:mail.example.com")
    copies = re.search(
        f"copy (.*) and (.*) to a directory of root's, and {SET_UP} the files there",
        refused(site, "shares no name"))
    site.run(f"mkdir own; cp {copies[1]} {copies[2]} own")
    site.set_up("own")
    assert site.served() == fewer_names
    site.assert_nothing_to_report()

    site.write("own", start=datetime.timedelta(minutes=30))
    assert refused(site, "not valid").startswith("wait")
    soon = site.write("own", start=datetime.timedelta(seconds=2))
    wait_until("its start", lambda: site.tick() or not site.refusals(), interval=0.5)
    site.wait_until_served(soon)

    renamed = site.write("own", extensions="subjectAltName=DNS:new.example.com")
    site.run(quoted_command(refused(site, "shares no name")))
    site.tls.check_hostname = False
    assert (site.served(), site.refusals()) == (renamed, [])


def test_remedies_for_cas_and_a_second_pair(site, certificates, tmp_path):
    nodes = certificates.ca.read_text()
    old, new = (Authority(tmp_path / name, name).certificate.read_text() for name in ("Old", "New"))
    second_pair = "-c second/chain.pem -k second/key.pem"
    site.write("/root")
    site.write("second", kind=RSA)
    site.put("ca.pem", nodes + old)
    site.set_up("/root", second_pair)

    site.put("ca.pem", nodes + new)
    assert refused(site, "`CN=Old`").startswith("add them to the source")
    site.put("ca.pem", nodes + new + old)
    assert site.reload() == 0
    site.run(f"cmp ca.pem {LIVE}/ca.pem")

    site.put("ca.pem", nodes + new)
    assert f"to remove them, {SET_UP} /root/ca.pem" in refused(site, "Old")
    site.set_up("/root", second_pair)
    site.run(f"cmp ca.pem {LIVE}/ca.pem")
    assert site.refusals() == []

    site.write("second")
    assert refused(site, "two pairs with one type of key").startswith("correct the source")
    site.write("second", kind=RSA)
    assert site.reload() == 0
    site.run(f"cmp second/chain.pem {LIVE}/other-chain.pem")


def test_remedies_for_the_host(site):
    site.write("/var/public")
    site.set_up("/var/public")
    # As if an earlier release had recorded such a path.
    site.run("chmod 1777 /var/public")
    assert site.reload() == 0
    renewed = site.write("/var/public")
    remedy = refused(site, "every user may write /var/public")
    assert f"only root may write, and {SET_UP} that path" in remedy
    site.run("mkdir own; cp /var/public/* own")
    site.set_up("own")
    assert (site.served(), site.refusals()) == (renewed, [])

    renewed = site.write("own")
    site.run(f"mount --bind -o ro {LIVE} {LIVE}")
    assert site.reload() == 1
    remedy = site.remedy("fail", "Read-only file system")
    site.run(f"umount {LIVE}")
    site.run(remedy.removeprefix("to try again: "))
    site.wait_until_served(renewed)
    site.assert_nothing_to_report()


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

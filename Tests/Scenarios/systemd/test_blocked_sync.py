"""A reload fails while no sync is possible, and a failed setup run does not leave that state."""

import pytest

from harness import tarball
from harness.alarms import problems
from harness.polling import wait_until
from harness.sources import LIVE, Site
from harness.systemd import FILES, UNIT, obstacle
from harness.tarball import ENVIRONMENT, contents, shell

pytestmark = [
    pytest.mark.systemd, pytest.mark.slow,
    pytest.mark.skipif(obstacle() is not None, reason=str(obstacle()))]

host, vault = tarball.host, tarball.vault

SOURCES = "/root/redirector"
JOURNAL = f"{LIVE}/transaction.applying"
RECOVER = "vault-redirector-recover.service"
UPDATE = "vault-redirector-setup --update --hold 7"


@pytest.fixture
def site(host, vault, tmp_path):
    site = Site(host, vault, tmp_path / "authority")
    site.write(SOURCES)
    site.set_up(SOURCES)
    return site


def refusal_after_reload(site, path):
    """The reload must fail, and both the only refusal and the status must name this file."""
    assert site.reload() != 0
    (refusal,) = site.refusals()
    assert path in refusal
    wait_until("the status", lambda: any(path in each for each in problems(site.host)))
    site.tick()
    assert site.refusals() == [refusal]
    return refusal


def assert_reload_serves(site, leaf):
    assert site.reload() == 0
    site.wait_until_served(leaf)
    site.assert_nothing_to_report()


def test_reload_fails_until_a_deleted_environment_file_is_restored(site):
    site.run(f"rm {ENVIRONMENT}")
    renewed = site.write(SOURCES)
    assert "vault-redirector-setup" in refusal_after_reload(site, ENVIRONMENT)
    site.set_up(SOURCES)
    assert_reload_serves(site, renewed)


@pytest.mark.parametrize("remedy", ["recover", "repeat"])
def test_reload_fails_until_a_killed_run_is_rolled_back(site, remedy):
    site.put(f"/etc/systemd/system/{RECOVER}", (FILES / RECOVER).read_text())
    # The restart kills the setup command, which by then has replaced its files.
    site.add_drop_in(UNIT, "[Service]\nExecStartPre=-+/bin/sh -c 'kill -KILL $(cat /run/setup)'\n")
    text, code = shell(site.host, f"sh -c 'echo $$ >/run/setup; exec {UPDATE}'")
    assert code == 137, text
    site.run(f"systemctl start {UNIT}; test -e {JOURNAL}")
    site.add_drop_in(UNIT, "")

    renewed = site.write(SOURCES)
    recover = f"systemctl start {RECOVER}"
    assert recover in refusal_after_reload(site, JOURNAL)
    site.run(recover if remedy == "recover" else UPDATE)
    wait_until("systemd's jobs", lambda: not site.run("systemctl list-jobs --no-legend"))
    assert_reload_serves(site, renewed)


def test_failed_update_of_a_service_in_a_restart_loop_leaves_no_journal(site, host):
    site.add_drop_in(UNIT, "[Service]\nExecStartPre=/bin/test ! -e /run/fault\n")
    site.run("touch /run/fault")
    host.systemctl("restart", check=False)
    wait_until("the restart loop", lambda: host.show("SubState") == ["auto-restart"])

    before = contents(host)
    text, code = shell(host, UPDATE)
    assert code == 71, text
    assert contents(host) == before, text

    site.run(f"rm /run/fault; systemctl start {UNIT}")
    assert_reload_serves(site, site.write(SOURCES))

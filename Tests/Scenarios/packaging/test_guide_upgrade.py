"""The guide's deployment goes from the previous release to this one and back, and fails no call.

The tests share one site. Each begins and ends with the previous release.
"""

import pytest

from harness import releases
from harness.deployment import (
    add_the_pause,
    deployed_site,
    install_package,
    naming,
    open_the_passthrough_port,
    prepare_pair,
    rotate,
    step_down,
)
from harness.tarball import ENVIRONMENT

pytestmark = [pytest.mark.packaging, pytest.mark.timeout(900)]


@pytest.fixture(scope="module")
def site(tmp_path_factory, old_package):
    with deployed_site(tmp_path_factory.mktemp("site"), str(old_package)) as site:
        with site.writing():
            add_the_pause(site)
        yield site


def check_the_host(site, host, version):
    (check,) = site.operations["Restart and upgrade"]
    assert site.shells[host].run(check.typed).splitlines()[0] == version


def stored_and_served(site):
    return [(host.shell(f"cat {ENVIRONMENT}"), site.served(host)) for host in site.hosts]


def upgrade(site, version):
    before = stored_and_served(site)
    for host, _ in site.one_at_a_time():
        check_the_host(site, host, releases.PREVIOUS)
        install_package(site, host)
        check_the_host(site, host, version)
    assert stored_and_served(site) == before
    site.assert_no_alarm()


def roll_back(site, old_package):
    """The previous package is still in root's home directory."""
    (downgrade,) = site.operations["Roll back"]
    before = stored_and_served(site)
    for host, shell in site.one_at_a_time():
        shell.run("cd")
        downgrade.run(shell, naming(old_package, downgrade), "Setting up vault-redirector …")
        check_the_host(site, host, releases.PREVIOUS)
    assert stored_and_served(site) == before
    site.assert_no_alarm()


def do_routine_work(site):
    """A fault of an upgrade may show only in the procedure that follows it."""
    rotate(site, prepare_pair(site))
    step_down(site)
    site.wait_until_both_serve()
    site.assert_no_alarm()


def test_upgrade_and_roll_back_with_routine_work_after_each(site, program_version, old_package):
    with site.writing():
        upgrade(site, program_version)
        do_routine_work(site)
        roll_back(site, old_package)
        do_routine_work(site)


def test_upgrade_and_roll_back_with_a_passthrough_port(site, program_version, old_package):
    with site.writing():
        open_the_passthrough_port(site)
    with site.writing(is_relayed_too=True):
        upgrade(site, program_version)
        roll_back(site, old_package)

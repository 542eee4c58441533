"""The program raises its soft limit on descriptors to serve, but not to check its options."""

import resource
import subprocess

import pytest

from harness.preload import preload

CONSUL = "127.0.0.1:8500"
PREFIX = ("prlimit", "--nofile=1000:2000")

REFUSE = r"""
#include <errno.h>
#include <sys/resource.h>
int setrlimit(__rlimit_resource_t resource, const struct rlimit *limit) {
  errno = EPERM;
  return -1;
}
"""


@pytest.fixture(scope="module")
def refused(tmp_path_factory):
    """An environment in which no limit can be set."""
    loaded = preload(tmp_path_factory.mktemp("refuse"), REFUSE)
    return {**loaded, "VAULT_REDIRECTOR_PORT": "0"}


def run(binary, *arguments, environment, prefix=PREFIX):
    return subprocess.run(
        [*prefix, binary, *arguments, CONSUL], env=environment, stdin=subprocess.DEVNULL,
        capture_output=True, text=True, timeout=60)


def test_it_is_raised_to_serve(redirector):
    serving = redirector(CONSUL, prefix=PREFIX)
    assert resource.prlimit(serving.pid, resource.RLIMIT_NOFILE) == (2000, 2000)


@pytest.mark.no_sanitizer("replaces setrlimit")
def test_judging_the_options_sets_none_and_reckons_with_the_hard_one(binary, refused):
    done = run(binary, "--check-config", "--max-connections", "1200", environment=refused)
    assert (done.returncode, done.stderr) == (0, "")


@pytest.mark.no_sanitizer("replaces setrlimit")
def test_one_that_is_high_enough_stays(redirector, refused):
    redirector(CONSUL, prefix=("prlimit", "--nofile=2000:2000"), environment=refused)


@pytest.mark.no_sanitizer("replaces setrlimit")
def test_one_that_cannot_be_raised_is_an_error(binary, refused):
    done = run(binary, environment=refused)
    assert done.returncode == 71
    [line] = done.stderr.splitlines()
    assert line.startswith("vault-redirector: RLIMIT_NOFILE: set the soft limit to the hard one")

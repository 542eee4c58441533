"""A key exchange group that OpenSSL does not have is left out, and the others are offered.

Under FIPS 140, for example, there is no X25519.
"""

import subprocess

import pytest

from harness.http import Connection
from harness.openssl import HAS_POST_QUANTUM
from harness.preload import preload
from harness.sanitizers import SANITIZER_OPTIONS

CONSUL = "127.0.0.1:8500"

# libssl asks for the key type of each group, and leaves out the groups whose type no provider has.
# This library makes libssl see a provider without some of these types.
WITHOUT = r"""
#define _GNU_SOURCE
#include <dlfcn.h>
#include <stdlib.h>
#include <string.h>
void *EVP_KEYMGMT_fetch(void *context, const char *name, const char *properties) {
  void *(*next)(void *, const char *, const char *) = dlsym(RTLD_NEXT, "EVP_KEYMGMT_fetch");
  for (const char *at = strtok(strdup(getenv("WITHOUT")), ","); at; at = strtok(NULL, ","))
    if (strcmp(at, name) == 0) return NULL;
  return next(context, name, properties);
}
"""


@pytest.fixture(scope="module")
def without(tmp_path_factory):
    """Makes an environment in which OpenSSL does not have some key types."""
    loaded = preload(tmp_path_factory.mktemp("without"), WITHOUT)

    def environment(*kinds: str) -> dict[str, str]:
        return {**loaded, "WITHOUT": ",".join(kinds)}

    return environment


@pytest.fixture
def check(binary, certificates):
    def run(*arguments, **environment):
        return subprocess.run(
            [binary, "--check-config", "-c", certificates.chain, "-k", certificates.key,
             *arguments, "-S", CONSUL],
            stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=60,
            env={"VAULT_REDIRECTOR_PORT": "0", **SANITIZER_OPTIONS, **environment})

    return run


def groups(done) -> list[str]:
    [line] = [line for line in done.stdout.splitlines() if "groups: " in line]
    return line.partition("groups: ")[2].split(", ")


CURVES = ["prime256v1", "secp384r1"]
HYBRID = ["X25519MLKEM768"] if HAS_POST_QUANTUM else []


def test_what_is_there_is_offered(check):
    done = check()
    assert (done.returncode, groups(done)) == (0, [*HYBRID, "X25519", *CURVES])


@pytest.mark.parametrize(
    ("kinds", "left"),
    [(["X25519"], [*HYBRID, *CURVES]), (["X25519MLKEM768"], ["X25519", *CURVES]),
     (["EC"], [*HYBRID, "X25519"])])
def test_what_is_missing_is_left_out(check, without, kinds, left):
    done = check(**without(*kinds))
    assert (done.returncode, groups(done)) == (0, left)


def test_clients_are_served_without_x25519(serving, certificates, without):
    """The start succeeds, and a client with several groups uses another one."""
    run = serving(environment=without("X25519", "X25519MLKEM768"))
    with Connection(run.port, tls=certificates.client_context(), seconds=30) as connection:
        assert connection.request("GET", "/v1/x").status == 307
    offer = ["openssl", "s_client", "-connect", f"127.0.0.1:{run.port}", "-tls1_3", "-groups"]

    def shake(group):
        return subprocess.run(
            [*offer, group], stdin=subprocess.DEVNULL, capture_output=True, timeout=60)

    assert shake("X25519").returncode != 0
    assert shake("P-256").returncode == 0


def test_where_none_is_left_nothing_starts(check, without):
    done = check(**without("X25519", "X25519MLKEM768", "EC"))
    assert done.returncode == 78
    [line] = [line for line in done.stdout.splitlines() if line.startswith("error: ")]
    assert line.startswith("error: --tls-groups: ") and "X25519:prime256v1:secp384r1" in line


@pytest.mark.parametrize("names", ["X25519:nonsense", "nonsense", "P-256:X25519"])
def test_what_an_operator_names_is_there_or_nothing_starts(check, without, names):
    """An operator's own list is taken literally: no group is left out of it."""
    done = check("--tls-groups", names, **without("X25519"))
    assert done.returncode == 78
    assert "error: --tls-groups: " in done.stdout and names in done.stdout

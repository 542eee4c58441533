"""The certificate and key for Vault or Consul are checked at the start, as those for clients are.

Nobody is ever asked for the password of a key.
"""

import datetime
import os
import signal
import subprocess

import pytest

from harness.authority import Authority
from harness.metrics import scrape
from harness.polling import wait_until
from harness.preload import preload
from harness.vault import StandInVault

SERVERS = {"CONSUL": ["https://127.0.0.1:1"], "VAULT": ["--vault-addr", "https://127.0.0.1:1"]}
SERVERS["BAO"] = SERVERS["VAULT"]


@pytest.fixture(scope="module")
def root(tmp_path_factory):
    return Authority(tmp_path_factory.mktemp("client") / "root")


def encrypted(key):
    """A copy of the key that needs a password."""
    path = key.with_suffix(".encrypted")
    subprocess.run(
        ["openssl", "pkcs8", "-topk8", "-in", key, "-out", path, "-passout", "pass:secret"],
        check=True)
    return path


def reconnect(run, vault):
    """A reload closes all connections. Returns once the node was probed over a new one."""
    connections = vault.connections
    run.signal(signal.SIGHUP)
    wait_until("a new connection", lambda: vault.connections > connections)
    requests = vault.requests
    wait_until("more probes", lambda: vault.requests > requests + 1)


def run(binary, variables, certificate, key, *words, servers=()):
    return subprocess.run(
        [binary, *words, *(servers or SERVERS[variables])], stdin=subprocess.DEVNULL,
        capture_output=True, text=True, timeout=60, env={
            "VAULT_REDIRECTOR_PORT": "0", f"{variables}_CLIENT_CERT": str(certificate),
            f"{variables}_CLIENT_KEY": str(key)})


@pytest.mark.parametrize("variables", SERVERS)
def test_a_key_that_cannot_be_used_is_named(binary, root, variables):
    pair = root.issue()
    key = encrypted(pair.key)
    line = f"{variables}_CLIENT_KEY: {key}: the key is encrypted: "
    checked = run(binary, variables, pair.certificate, key, "--check-config")
    assert checked.returncode == 78
    assert checked.stdout.startswith(f"error: {line}")
    started = run(binary, variables, pair.certificate, key)
    assert started.returncode == 78
    assert started.stderr.startswith(f"vault-redirector: {line}")


@pytest.mark.parametrize("variables", SERVERS)
def test_a_key_of_another_certificate_is_a_warning(binary, root, variables):
    """An agent may be replacing both files, one after the other."""
    pair, other = root.issue(), root.issue()
    done = run(binary, variables, pair.certificate, other.key, "--check-config")
    assert done.returncode == 0
    assert done.stdout.startswith(
        f"warning: {variables}_CLIENT_KEY: {other.key}: "
        f"is not the key of any leaf certificate in {pair.certificate}")


def test_a_key_that_no_connection_needs_is_a_warning(binary, root):
    pair = root.issue()
    key = encrypted(pair.key)
    done = run(
        binary, "CONSUL", pair.certificate, key, "--check-config", servers=["127.0.0.1:8500"])
    assert done.returncode == 0
    assert done.stdout.startswith(f"warning: CONSUL_CLIENT_KEY: {key}: the key is encrypted: ")


@pytest.mark.parametrize("variables", SERVERS)
def test_an_expired_certificate_is_a_warning(binary, root, variables):
    day = datetime.timedelta(days=1)
    pair = root.issue(start=-9 * day, end=-2 * day)
    done = run(binary, variables, pair.certificate, pair.key, "--check-config")
    assert done.returncode == 0
    assert done.stdout.startswith(
        f"warning: {variables}_CLIENT_CERT: {pair.certificate}: `CN=localhost` expired at ")


def test_a_key_that_is_replaced_by_an_encrypted_one_stops_nothing(
    redirector, certificates, root, tmp_path
):
    """Standard input stays open and silent, so that a question for the password would wait."""
    pair = root.issue()
    bad = encrypted(pair.key)
    silent = tmp_path / "silent"
    os.mkfifo(silent)
    with StandInVault(certificates, client_ca=root.certificate) as vault:
        run = redirector(
            "--bind", "127.0.0.1", "--vault-addr", vault.origin, "--vault-cacert", certificates.ca,
            prefix=("sh", "-c", 'exec "$@" <>"$0"', str(silent)), environment={
                "VAULT_CLIENT_CERT": str(pair.certificate), "VAULT_CLIENT_KEY": str(pair.key)})
        run.wait_for_event("active_node_changed")
        os.replace(bad, pair.key)
        reconnect(run, vault)
        assert "the key is encrypted" in run.wait_for_event("outbound_file_unusable")


@pytest.mark.parametrize("variable", ["VAULT_CACERT", "VAULT_CLIENT_CERT", "VAULT_CLIENT_KEY"])
def test_a_file_that_is_replaced_by_a_fifo_stops_nothing(
    redirector, certificates, root, tmp_path, variable
):
    pair, authority, aside = root.issue(), tmp_path / "ca", tmp_path / "aside"
    authority.write_bytes(certificates.ca.read_bytes())
    files = {
        "VAULT_CACERT": str(authority), "VAULT_CLIENT_CERT": str(pair.certificate),
        "VAULT_CLIENT_KEY": str(pair.key)}
    with StandInVault(certificates, client_ca=root.certificate) as vault:
        run = redirector(
            "--bind", "127.0.0.1", "--admin", "127.0.0.1:0", "--vault-addr", vault.origin,
            "--probe-timeout", "60", environment=files, listeners=2)
        run.wait_for_event("active_node_changed")
        os.replace(files[variable], aside)
        os.mkfifo(files[variable])
        reconnect(run, vault)
        assert "a FIFO" in run.wait_for_event("outbound_file_unusable")
        assert scrape(run)("tls_certificate_lifetime_seconds", role="shown") > 0


def test_a_certificate_that_no_connection_needs_has_no_alert(watch, root):
    pair = root.issue()
    watching = watch(environment={
        "CONSUL_CLIENT_CERT": str(pair.certificate), "CONSUL_CLIENT_KEY": str(pair.key)})
    watching.consul.wait_until_heard()
    assert watching.metrics()("tls_certificate_lifetime_seconds", role="shown") == 0


# Makes the file $GROUPS_READ when /etc/group is opened. Root would get advice without the groups.
NOTICE_GROUPS = r"""
#define _GNU_SOURCE
#include <dlfcn.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

uid_t geteuid(void) { return 65534; }

int open(const char *path, int flags, mode_t mode) {
    if (strcmp(path, "/etc/group") == 0) mknod(getenv("GROUPS_READ"), S_IFREG | 0600, 0);
    int (*next)(const char *, int, mode_t) = dlsym(RTLD_NEXT, "open");
    return next(path, flags, mode);
}
"""


@pytest.mark.no_sanitizer("a preloaded library would come before the sanitizer's")
@pytest.mark.parametrize("is_served", [False, True])
def test_the_advice_on_a_key_s_mode_is_worked_out_only_where_it_is_shown(
    redirector, certificates, root, tmp_path, is_served
):
    """The advice reads the host's groups, and each new connection reads the client's key."""
    pair, groups_read = root.issue(), tmp_path / "groups-read"
    pair.key.chmod(0o644)
    served = ["-c", pair.certificate, "-k", pair.key] if is_served else []
    with StandInVault(certificates, client_ca=root.certificate) as vault:
        run = redirector(
            "--bind", "127.0.0.1", "--vault-addr", vault.origin, "--vault-cacert", certificates.ca,
            *served, environment={
                "VAULT_CLIENT_CERT": str(pair.certificate), "VAULT_CLIENT_KEY": str(pair.key),
                "GROUPS_READ": str(groups_read), **preload(tmp_path, NOTICE_GROUPS)})
        run.wait_for_event("active_node_changed")
        run.wait_for_start()
    assert groups_read.exists() == is_served

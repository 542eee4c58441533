"""A libcurl that is not built on this program's OpenSSL is an error at the start."""

import os
import pathlib
import subprocess

import pytest

from harness.preload import preload

# Changes what libcurl reports, for builds that Debian does not have.
REPORTED = r"""
#define _GNU_SOURCE
#include <dlfcn.h>
#include <stdlib.h>

// The beginning of curl_version_info_data.
struct info {
    int age;
    const char *version;
    unsigned number;
    const char *host;
    int features;
    const char *ssl_version;
};

struct info *curl_version_info(int age) {
    struct info *(*real)(int) = dlsym(RTLD_NEXT, "curl_version_info");
    struct info *info = real(age);
    info->ssl_version = getenv("BACKENDS");
    return info;
}
"""


@pytest.fixture
def gnutls(tmp_path):
    """The environment in which libcurl.so.4 is Debian's build on GnuTLS."""
    found = sorted(pathlib.Path("/usr/lib").glob(f"{os.uname().machine}-*/libcurl-gnutls.so.4"))
    assert found, "please install libcurl3-gnutls"
    (tmp_path / "libcurl.so.4").symlink_to(found[0])
    return {"LD_LIBRARY_PATH": str(tmp_path)}


@pytest.fixture
def run(binary, vault, certificates):
    def run(environment, *arguments):
        return subprocess.run(
            [binary, "--bind", "127.0.0.1", "-P", "0", "--vault-addr", vault.origin,
             "--vault-cacert", certificates.ca, "--probe-timeout", "60", *arguments],
            env={**os.environ, **environment}, capture_output=True, text=True, timeout=60)

    return run


@pytest.mark.packaging
@pytest.mark.parametrize("command", [(), ("--print-target",), ("--diagnose",), ("--check-config",)])
def test_gnutls_is_a_one_line_error(run, gnutls, command):
    result = run(gnutls, *command)
    assert (result.returncode, result.stdout) == (78, "")
    [line] = result.stderr.splitlines()
    assert "libcurl uses GnuTLS/" in line and "built on OpenSSL 3" in line


@pytest.mark.packaging
@pytest.mark.parametrize("flag", ["--help", "--version"])
def test_help_and_version_work_with_gnutls(run, gnutls, flag):
    assert run(gnutls, flag).returncode == 0


@pytest.mark.parametrize(("backends", "named"), [
    (None, "no TLS library"),
    ("OpenSSL/1.1.1w", "OpenSSL/1.1.1w"),
    ("OpenSSL/4.0.1", "OpenSSL/4.0.1"),
    ("LibreSSL/3.8.2", "LibreSSL/3.8.2"),
    ("(OpenSSL/3.0.19) GnuTLS/3.7.9", "GnuTLS/3.7.9"),
])
def test_other_backends_are_named(run, tmp_path, backends, named):
    environment = preload(tmp_path, REPORTED) | ({"BACKENDS": backends} if backends else {})
    result = run(environment, "--print-target")
    assert result.returncode == 78
    assert f"libcurl uses {named}," in result.stderr


def test_an_unused_backend_does_no_harm(run, tmp_path, vault):
    environment = preload(tmp_path, REPORTED) | {"BACKENDS": "(GnuTLS/3.7.9) OpenSSL/3.5.1"}
    result = run(environment, "--print-target")
    assert result.returncode == 0
    assert f"target: {vault.origin}" in result.stdout

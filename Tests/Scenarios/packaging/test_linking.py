"""The release binary asks no more of its host than RHEL 9 and Amazon Linux 2023 have."""

import pathlib
import platform
import re
import subprocess

import pytest

from harness.handbook import REPOSITORY

CEILINGS = {"GLIBC": (2, 34), "OPENSSL": (3, 0, 0)}
LIBRARIES = {"libc.so.6", "libm.so.6", "libssl.so.3", "libcrypto.so.3", "libcurl.so.4"}

WRAPPED = r"""
#include <cmath>
#include <stdexcept>
#include <vector>

int main() {
  volatile float big = 0x3p100f, bigger = 0x4p100f, infinite = INFINITY, unknown = NAN;
  if (hypotf(big, bigger) != 0x5p100f || hypotf(unknown, infinite) != INFINITY) return 1;
  try {
    return std::vector<int>().at(2);
  } catch (const std::out_of_range &) {
    return 0;
  }
}
"""


def readelf(option, program):
    return subprocess.check_output(["readelf", "--wide", option, program], text=True)


def versions_above_the_ceiling(program):
    needed = re.findall(r"Name: (\S+) +Flags", readelf("--version-info", program))
    assert needed

    def is_allowed(name):
        match = re.fullmatch(r"(GLIBC|OPENSSL)_([\d.]+)", name)
        return match and tuple(map(int, match[2].split("."))) <= CEILINGS[match[1]]

    return [name for name in needed if not is_allowed(name)]


@pytest.fixture
def release(binary):
    if re.search(rb"__[at]san_init", pathlib.Path(binary).read_bytes()):
        pytest.skip("platform lacks a release binary: this one has a sanitizer")
    return binary


@pytest.mark.skipif(
    platform.freedesktop_os_release().get("VERSION_CODENAME") != "bookworm",
    reason="platform lacks Debian 12: the ceiling holds only for a build there")
def test_no_symbol_version_is_above_the_ceiling(release):
    assert versions_above_the_ceiling(release) == []


def test_only_glibc_openssl_and_libcurl_are_needed(release):
    dynamic = readelf("--dynamic", release)
    needed = re.findall(r"Shared library: \[(.*)\]", dynamic)
    assert {name for name in needed if not name.startswith("ld-linux")} == LIBRARIES
    assert "(RELR)" not in dynamic, "packed relocations need glibc 2.36"


def test_the_ca_bundle_is_left_to_the_host_libcurl(binary):
    """Debian keeps it in /etc/ssl, RHEL in /etc/pki."""
    assert not re.findall(rb"/etc/(?:ssl|pki)/[\w/.-]*", pathlib.Path(binary).read_bytes())


def test_the_replacements_for_glibc_2_35_work(tmp_path):
    source, program = tmp_path / "wrapped.cpp", tmp_path / "wrapped"
    source.write_text(WRAPPED)
    subprocess.run(
        ["clang++", "-o", program, source, "-x", "c", REPOSITORY / "scripts/packaging/link/glibc.c",
         "-fuse-ld=lld", "-static-libgcc", "-static-libstdc++",
         "-Wl,--wrap=hypotf,--wrap=_dl_find_object"], check=True)
    assert not re.search("hypotf|_dl_find_object", readelf("--dyn-syms", program))
    subprocess.run([program], check=True)

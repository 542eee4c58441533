"""The .deb, the RPM and the tarball have the same files, and redirect outside the checkout."""

import os
import re
import subprocess

import links
import pytest

from harness.redirector import Redirector
from harness.tls import fetch
from harness.vault import StandInVault
from support import one, said

DOC = "share/doc/vault-redirector"
UNITS = "lib/systemd/system"
# All that the RPM may ask for. Amazon Linux 2023 and RHEL 9 have glibc 2.34, and their libcurl has
# no symbol versions.
PROVIDED = r"""
    (ld-linux[\w-]*|libc|libm)\.so\.\d\((GLIBC_2\.([12]?\d|3[0-4])(\.\d)?)?\)\(64bit\)
  | lib(ssl|crypto)\.so\.3\((OPENSSL_3\.0\.0)?\)\(64bit\) | libcurl\.so\.4\(\)\(64bit\)
  | /bin/(ba)?sh | /usr/bin/(kill|test) | /usr/sbin/groupadd | rtld\(GNU_HASH\)
  | (rpmlib|config)\(.*
"""


@pytest.fixture(scope="module")
def prefixes(release, tmp_path_factory):
    """By format, the directory with `bin` and `share` in a scratch root."""
    deb, rpm, tarball = (tmp_path_factory.mktemp(name) for name in ("deb", "rpm", "tarball"))
    said("dpkg", "--extract", one(release, "vault-redirector_*.deb"), deb)
    # The root has no shell. Tests/Scenarios/packaging runs the scriptlets.
    said("rpm", "--root", rpm, "--install", "--nodeps", "--noscripts", one(release, "*.rpm"))
    said("tar", "-xf", one(release, "*.tar.gz"), "-C", tarball, "--strip-components=1")
    return {"deb": deb / "usr", "rpm": rpm / "usr", "tarball": tarball}


@pytest.fixture
def nodes(certificates):
    with StandInVault(certificates, 429) as first, StandInVault(certificates, 429) as second:
        yield first, second


@pytest.mark.parametrize("kind", ["deb", "rpm", "tarball"])
def test_it_follows_a_failover(prefixes, kind, nodes, certificates, tmp_path):
    def elect(leader):
        origin = f"https://localhost:{leader.port}"
        for node in nodes:
            node.status, node.leader = 200 if node is leader else 429, origin
        return origin

    run = Redirector(
        "-c", certificates.chain, "-k", certificates.key, "--vault-cacert", certificates.ca,
        "--vault-seed", f"https://localhost:{nodes[0].port}", log=tmp_path / "log",
        binary=prefixes[kind] / "bin/vault-redirector", prefix=("env", "-i", "-C", "/"))
    try:
        for leader in reversed(nodes):
            origin = elect(leader)
            run.wait_for_line(f"to={origin}")
            response, *_ = fetch(run, certificates.client_context())
            assert (response.status, response["Location"]) == (307, f"{origin}/v1/sys/health")
        assert run.stop() == 0
    finally:
        run.end()


@pytest.mark.parametrize("path", [
    "bin/vault-redirector", "bin/vault-redirector-diagnose", "bin/vault-redirector-pause",
    "share/man/man8/vault-redirector.8.gz", "share/man/man8/vault-redirector-setup.8.gz",
    "share/bash-completion/completions/vault-redirector", "share/zsh/*/_vault-redirector",
    "share/fish/vendor_completions.d/vault-redirector.fish"])
def test_all_have_the_same_file(prefixes, path):
    assert len({one(prefix, path).read_bytes() for prefix in prefixes.values()}) == 1


@pytest.mark.parametrize("kind", ["deb", "rpm", "tarball"])
def test_the_hook_is_also_a_command(prefixes, kind):
    command = prefixes[kind] / "bin/vault-redirector-install-certificate"
    assert command.samefile(prefixes[kind] / "lib/vault-redirector/install-certificate")
    assert "CHAIN KEY" in said(command, "--help")


@pytest.mark.parametrize(("kind", "directory"), [("deb", "default"), ("rpm", "sysconfig")])
def test_setup_knows_the_paths_of_its_package(prefixes, kind, directory):
    assert f"would write /etc/{directory}/vault-redirector:" in said(
        prefixes[kind] / "bin/vault-redirector-setup", "--dry-run", "--balancer", "nlb",
        "--vault-seed", "http://127.0.0.1:1")


@pytest.mark.parametrize("name", [
    "vault-redirector.service", "vault-redirector-follow.service", "vault-redirector-follow.timer"])
def test_the_units_differ_only_in_paths_and_the_group(prefixes, checkout, name):
    unit = (checkout / "scripts/deploy/systemd" / name).read_text()
    assert (prefixes["tarball"] / UNITS / name).read_text() == unit
    packaged = unit.replace("/usr/local/", "/usr/")
    assert (prefixes["deb"].parent / UNITS / name).read_text() == packaged
    assert (prefixes["rpm"] / UNITS / name).read_text() == (
        packaged.replace("/etc/default/", "/etc/sysconfig/")
        .replace("ssl-cert", "vault-redirector-keys"))


@pytest.mark.parametrize("directory", ["examples", "scripts/deploy/systemd"])
@pytest.mark.parametrize("kind", ["deb", "rpm", "tarball"])
def test_notify_reload_names_the_program_of_its_package(prefixes, kind, directory):
    text = (prefixes[kind] / DOC / directory / "notify-reload.conf").read_text()
    program = "/usr/local/bin" if kind == "tarball" else "/usr/bin"
    assert re.findall(r"(?m)^ExecReload=[-+]*(\S+)", text) == [
        f"{program}/vault-redirector", f"{program}/vault-redirector", "/usr/bin/test"]


@pytest.mark.parametrize("kind", ["deb", "rpm", "tarball"])
def test_links_of_the_installed_manual_resolve(prefixes, kind, checkout):
    pages = ["README.md", *(page.relative_to(checkout) for page in checkout.glob("docs/**/*.md"))]
    broken = [
        f"{page}:{line}: {link} {fault}" for page in pages
        for line, link, fault in links.faults(prefixes[kind] / DOC / page, fetches=False)]
    assert not broken, "\n".join(broken)


@pytest.mark.parametrize("kind", ["deb", "rpm", "tarball"])
def test_every_drop_in_and_optional_socket_is_an_example(prefixes, kind, checkout):
    units = checkout / "scripts/deploy/systemd"
    expected = {path.name for path in [*units.glob("*.conf"), *units.glob("*-*-*.socket")]}
    assert {"nlb.conf", "vault-redirector-passthrough.socket"} <= expected
    assert expected <= {path.name for path in (prefixes[kind] / DOC / "examples").iterdir()}


def test_the_packages_name_whom_the_builder_named(release, prefixes):
    source = (
        os.environ.get("REDIRECTOR_SOURCE_URL") or "https://unpublished.invalid/vault-redirector")
    maintainer = (
        os.environ.get("REDIRECTOR_MAINTAINER") or "Unofficial build <nobody@unpublished.invalid>")
    deb, rpm = one(release, "vault-redirector_*.deb"), one(release, "*.rpm")
    assert f"source: {source}" in said(prefixes["tarball"] / "bin/vault-redirector", "--version")
    for named in (
        said("dpkg-deb", "--show", "--showformat=${Homepage} ${Maintainer}", deb),
        said("rpm", "--query", "--queryformat=%{URL} %{PACKAGER}", rpm),
    ):
        assert named == f"{source} {maintainer}"


def test_the_tarball_has_the_rpm_s_tmpfiles_entry(prefixes):
    entry = "lib/tmpfiles.d/vault-redirector.conf"
    text = (prefixes["tarball"] / entry).read_text().replace("ssl-cert", "vault-redirector-keys")
    assert text == (prefixes["rpm"] / entry).read_text()


@pytest.mark.parametrize("kind", ["deb", "rpm", "tarball"])
def test_each_boot_wants_the_recovery(prefixes, kind):
    prefix = prefixes[kind].parent if kind == "deb" else prefixes[kind]
    link = prefix / "lib/systemd/system/sockets.target.wants/vault-redirector-recover.service"
    program = "/usr/local/bin" if kind == "tarball" else "/usr/bin"
    assert f"ExecStart={program}/vault-redirector --operator recover" in link.read_text()


@pytest.mark.parametrize("kind", ["deb", "rpm", "tarball"])
def test_the_preset_disables_only_the_socket(prefixes, kind):
    prefix = prefixes[kind].parent if kind == "deb" else prefixes[kind]
    lines = one(prefix, "lib/systemd/system-preset/*.preset").read_text().splitlines()
    rules = [line for line in lines if not line.startswith("#")]
    assert rules == ["disable vault-redirector.socket"]


def test_the_rpm_requires_only_what_its_distributions_provide(release):
    required = said("rpm", "--query", "--requires", one(release, "*.rpm")).splitlines()
    assert "libcurl.so.4()(64bit)" in required
    assert [each for each in required if not re.fullmatch(PROVIDED, each, re.VERBOSE)] == []


def test_the_deb_requires_libcurl_and_no_newer_glibc(release):
    depends = said("dpkg-deb", "--field", one(release, "vault-redirector_*.deb"), "Depends")
    assert {"libc6 (>= 2.34)", "libcurl4 (>= 7.68.0)"} <= set(depends.split(", "))


def test_rpmlint_finds_nothing(release, checkout):
    settings = checkout / "scripts/packaging/rpm/rpmlint.toml"
    subprocess.run(["rpmlint", "--strict", "--config", settings, one(release, "*.rpm")], check=True)

"""The image, as skopeo and umoci unpack it, finds a node by its name and redirects over TLS."""

import json
import os
import pathlib
import re
import ssl

import pytest

from harness.tls import fetch
from support import NODES, SERVICE, one, said

TLS = ("-c", "/etc/vault-redirector/tls.crt", "-k", "/etc/vault-redirector/tls.key")
BUNDLE = "etc/ssl/certs/ca-certificates.crt"


@pytest.mark.parametrize("names", ["dns", "hosts"])
def test_it_redirects_without_privileges(container, nodes, certificates, tmp_path, names):
    _, active = nodes
    if names == "hosts":
        (tmp_path / "resolv.conf").write_text("")
        (tmp_path / "hosts").write_text("".join(f"{address} {SERVICE}\n" for address in NODES))
    run = container(
        *TLS, "--vault-addr", f"https://{SERVICE}:{active.port}",
        "--vault-cacert", "/etc/vault-redirector/ca.crt")
    run.wait_for_event("active_node_changed")
    response, *_ = fetch(run, certificates.client_context())
    assert (response.status, response["Location"]) == (307, f"{active.origin}/v1/sys/health")
    status = pathlib.Path(f"/proc/{run.pid}/status").read_text()
    assert re.search(r"Uid:(\t65532){4}\n", status) and re.search(r"CapEff:\t0+\n", status)
    assert os.statvfs(f"/proc/{run.pid}/root").f_flag & os.ST_RDONLY
    assert run.stop() == 0


def test_its_bundle_says_whom_it_trusts(container, nodes, certificates, root):
    assert len(ssl.create_default_context(cafile=root / BUNDLE).get_ca_certs()) > 100
    arguments = ("--vault-addr", f"https://{SERVICE}:{nodes[1].port}")
    run = container(*arguments)
    run.wait_for_line("unable to get local issuer certificate")
    run.kill()
    original = (root / BUNDLE).read_bytes()
    try:
        (root / BUNDLE).write_bytes(original + certificates.ca.read_bytes())
        container(*arguments).wait_for_event("active_node_changed")
    finally:
        (root / BUNDLE).write_bytes(original)


def test_it_has_one_program_and_nothing_to_write_to(root):
    programs = said("find", root, "-type", "f", "-perm", "/111", "!", "-name", "*.so*")
    assert programs == f"{root}/usr/bin/vault-redirector"
    assert said("find", root, "!", "-type", "l", "-perm", "/6022", "-o", "!", "-uid", "0") == ""


def test_dpkg_knows_every_library(root):
    libraries = said("find", root, "-name", "*.so*", "-printf", "/%P\n").split()
    assert "libssl3" in said("dpkg-query", f"--root={root}", "--search", *libraries)
    assert said("dpkg", f"--root={root}", "--verify") == ""
    assert "ID=debian" in (root / "etc/os-release").read_text()


def test_the_labels_name_the_commit_and_the_version(image, checkout, root):
    labels = json.loads(said("skopeo", "inspect", image))["Labels"]
    commit = said("git", "-C", checkout, "rev-parse", "HEAD")
    version = said(root / "usr/bin/vault-redirector", "--version").split()[1]
    assert labels["org.opencontainers.image.revision"] == commit
    assert labels["org.opencontainers.image.version"] == version


def test_the_script_for_the_image_alone_makes_the_same(image, checkout, release):
    layout = said(checkout / "scripts/image", one(release, "vault-redirector_*.deb"))
    assert said("skopeo", "inspect", f"oci:{layout}") == said("skopeo", "inspect", image)

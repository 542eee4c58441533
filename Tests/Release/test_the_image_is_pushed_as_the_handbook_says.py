"""The commands in docs/fleet.md build the image, and push it to a real registry."""

import contextlib
import json
import os
import re
import subprocess

import pytest

from harness import handbook
from harness.certs import Certificates
from harness.environment import FOR_DOWNLOADS
from harness.polling import wait_until
from harness.ports import Port
from support import one, said


@pytest.fixture
def registry(tmp_path, monkeypatch):
    """Its address. It speaks TLS, and the programs of this test trust it."""
    certificates = Certificates.make(tmp_path / "certs")
    monkeypatch.setenv("SSL_CERT_FILE", str(certificates.ca))
    settings, log = tmp_path / "registry.json", tmp_path / "registry.log"
    with contextlib.closing(Port()) as port, log.open("w") as file:
        address = f"127.0.0.1:{port.number}"
        tls = {"certificate": certificates.chain, "key": certificates.key}
        settings.write_text(json.dumps({
            "version": "0.1", "http": {"addr": address, "tls": tls},
            "storage": {"filesystem": {"rootdirectory": tmp_path / "images"}}}, default=str))
        with subprocess.Popen(["docker-registry", "serve", settings], stderr=file) as server:
            try:
                wait_until("the registry", lambda: "listening on" in log.read_text())
                yield address
            finally:
                server.kill()


def test_the_registry_has_what_was_built(registry, checkout, release, tmp_path):
    (script,) = handbook.blocks("fleet", "Container image")
    # This is root already. It updates a copy of apt's lists: the other tests need the old ones.
    script = script.replace("sudo ", "").replace("registry.example.com", registry)
    said("cp", "-a", "/var/lib/apt/lists", tmp_path)
    (tmp_path / "apt.conf").write_text(
        f'Dir::State::Lists "{tmp_path}/lists"; Dir::Cache "{tmp_path}";\n')
    said("dpkg", "-x", one(release, "vault-redirector_*.deb"), tmp_path)
    environment = FOR_DOWNLOADS | os.environ
    subprocess.run(["sh", "-ec", script], cwd=checkout, check=True, env=environment | {
        "APT_CONFIG": f"{tmp_path}/apt.conf",
        "REDIRECTOR_BINARY": f"{tmp_path}/usr/bin/vault-redirector"})
    example = (checkout / "scripts/deploy/kubernetes/vault-redirector.yaml").read_text()
    pulled = re.search(r"image: registry.example.com/(\S+)", example)[1]
    pushed = said("skopeo", "inspect", "--raw", f"docker://{registry}/{pulled}")
    assert pushed == said("skopeo", "inspect", "--raw", f"oci:{checkout}/.build/image")

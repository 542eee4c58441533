"""Fixtures: a release that scripts/test-release has made, and runs of its image."""

import contextlib
import json
import os
import pathlib
import shutil

import pytest

from harness.certs import Certificates
from harness.redirector import Redirector
from harness.vault import StandInVault
from support import NODES, SERVICE, name_server, one, said

# What a container's runtime does: $1 is the root, and $2 has what is mounted into it.
ENTER = """
mount --bind -o ro "$1" "$1"
mount -t proc proc "$1/proc"
mount --bind -o ro "$2/secrets" "$1/etc/vault-redirector"
mount --bind -o ro "$2/resolv.conf" "$1/etc/resolv.conf"
[ ! -e "$2/hosts" ] || mount --bind -o ro "$2/hosts" "$1/etc/hosts"
shift 2
exec "$@"
"""


@pytest.fixture(scope="session")
def checkout() -> pathlib.Path:
    assert "REDIRECTOR_CHECKOUT" in os.environ, "run scripts/test-release"
    return pathlib.Path(os.environ["REDIRECTOR_CHECKOUT"])


@pytest.fixture(scope="session")
def release(checkout) -> pathlib.Path:
    return checkout / ".build/release-files"


@pytest.fixture(scope="session")
def image(release) -> str:
    """Its name for skopeo."""
    return f"oci-archive:{one(release, '*.oci.tar')}"


@pytest.fixture(scope="session")
def root(image, tmp_path_factory) -> pathlib.Path:
    """The image's files. skopeo and umoci check each digest on the way."""
    directory = tmp_path_factory.mktemp("image")
    said("skopeo", "copy", image, f"oci:{directory}/layout:copy")
    said("umoci", "unpack", "--image", f"{directory}/layout:copy", directory / "bundle")
    return directory / "bundle/rootfs"


@pytest.fixture(scope="session")
def certificates(tmp_path_factory) -> Certificates:
    return Certificates.make(tmp_path_factory.mktemp("certs"), SERVICE, *NODES.values())


@pytest.fixture
def nodes(certificates):
    """Two nodes at one port, of which the second is active."""
    first, second = NODES
    with StandInVault(certificates, 429, host=first) as standby:
        with StandInVault(certificates, host=second, port=standby.port) as active:
            yield standby, active


@pytest.fixture
def container(root, certificates, tmp_path):
    """Starts the image with the user, the environment and the program that it names."""
    process = json.loads((root.parent / "config.json").read_text())["process"]
    user, group = process["user"]["uid"], process["user"]["gid"]
    secrets = tmp_path / "secrets"
    secrets.mkdir()
    secrets.chmod(0o755)
    files = {"tls.crt": certificates.chain, "tls.key": certificates.key, "ca.crt": certificates.ca}
    prefix = (
        "unshare", "--mount", "sh", "-ec", ENTER, "sh", root, tmp_path, "env", "-i",
        *process["env"], shutil.which("chroot"), f"--userspec={user}:{group}", root)

    def start(*arguments: str, mode: int = 0o440, **options) -> Redirector:
        for name, source in files.items():
            os.chown(shutil.copy(source, secrets / name), 0, group)
            (secrets / name).chmod(mode)
        (program,) = process["args"]
        run = Redirector(*arguments, binary=program, prefix=prefix, log=tmp_path / "log", **options)
        stack.callback(run.end)
        return run

    with contextlib.ExitStack() as stack:
        (tmp_path / "resolv.conf").write_text(f"nameserver {stack.enter_context(name_server())}\n")
        yield start

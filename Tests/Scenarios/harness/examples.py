"""The examples of Clients.md, run by the real clients."""

import base64
import hashlib
import json
import os
import pathlib
import shutil
import subprocess
import sys
import tempfile
from typing import NamedTuple

from . import handbook, openbao, real

TOOLS = handbook.REPOSITORY / ".tools"
PROGRAMS = {
    "bao": openbao.binary(), "vault": real.PROGRAMS["vault"], "curl": shutil.which("curl"),
    "hvac": sys.executable, "Go": shutil.which("go"), "Node.js": shutil.which("node"),
    "Java": shutil.which("javac"), "OpenTofu": shutil.which(TOOLS / "opentofu/bin/tofu")}
FILES = {
    "sh": "example.sh", "go": "hash.go", "javascript": "hash.mjs", "java": "Hash.java",
    "hcl": "main.tf"}
SETTINGS = {
    "GO111MODULE": "off", "GOFLAGS": "", "GOTOOLCHAIN": "local", "CGO_ENABLED": "0",
    "GOCACHE": str(TOOLS / "go-cache"), "TF_CLI_ARGS_init": f"-plugin-dir={TOOLS}/opentofu/plugins",
    "PYTHONPATH": str(TOOLS / "python")}


def tier(client: str) -> str:
    """The marker of this client's tests."""
    return "clients" if client in ("Go", "Node.js", "Java", "OpenTofu") else "vault"


class Outcome(NamedTuple):
    """`has_arrived`: the client has printed the hash of what it was to send."""
    has_arrived: bool
    code: int
    output: str


class Examples:
    """Runs clients with the token and the CA of this cluster."""

    def __init__(self, cluster: openbao.Cluster, scratch: pathlib.Path):
        self._cluster, self._scratch = cluster, scratch
        for name, client in {"bao": "bao", "vault": "vault", "tofu": "OpenTofu"}.items():
            if PROGRAMS[client]:
                (scratch / name).symlink_to(os.path.abspath(PROGRAMS[client]))

    def run(self, client: str, port: int, size: int = 100, edits: dict | None = None) -> Outcome:
        """Sends a body of about `size` bytes. `edits` replace texts of the example."""
        data = os.urandom(size * 3 // 4)
        files = {
            FILES[block.language]: block.text
            for block in handbook.all_blocks("Clients") if block.section == client}
        for old, new in (edits or {}).items():
            (name,) = [name for name in files if old in files[name]]
            files[name] = files[name].replace(old, new)
        files["body.json"] = json.dumps({"input": base64.b64encode(data).decode()})
        with tempfile.TemporaryDirectory(dir=self._scratch) as directory:
            for name, text in files.items():
                pathlib.Path(directory, name).write_text(text)
            code, output = self.shell(files["example.sh"], port, directory)
        return Outcome(hashlib.sha256(data).hexdigest() in output, code, output[-2000:])

    def shell(self, script: str, port: int, directory: str | pathlib.Path) -> tuple[int, str]:
        """The redirector is `localhost`, and the node 127.0.0.1: two hosts for a client."""
        environment = os.environ | SETTINGS | {
            "PATH": f"{self._scratch}:{os.environ['PATH']}",
            "VAULT_ADDR": f"https://localhost:{port}", "VAULT_TOKEN": self._cluster.root_token,
            "VAULT_CACERT": str(self._cluster.certificates.ca)}
        done = subprocess.run(
            ["sh", "-ec", script], cwd=directory, env=environment, text=True, timeout=300,
            stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
        return done.returncode, done.stdout

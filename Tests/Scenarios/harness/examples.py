"""The examples of docs/clients.md, and their equivalents for other clients, run by real clients."""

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
# The clients for which the page has a note, but no example.
SOURCES = {
    "Go": {
        "hash.go": """\
package main

import (
    "bytes"
    "log"
    "net/http"
    "os"
)

func main() {
    body, _ := os.ReadFile("body.json")
    url := os.Getenv("VAULT_ADDR") + "/v1/sys/tools/hash"
    request, _ := http.NewRequest("PUT", url, bytes.NewReader(body))
    request.Header.Set("X-Vault-Token", os.Getenv("VAULT_TOKEN"))
    answer, err := http.DefaultClient.Do(request)
    if err != nil {
        log.Fatal(err)
    }
    answer.Write(os.Stdout)
}
""",
        "example.sh": """\
SSL_CERT_FILE="$VAULT_CACERT" go run hash.go
""",
    },
    "Node.js": {
        "hash.mjs": """\
import fs from "node:fs";

const answer = await fetch(`${process.env.VAULT_ADDR}/v1/sys/tools/hash`, {
  method: "PUT",
  headers: { "X-Vault-Token": process.env.VAULT_TOKEN },
  body: fs.readFileSync("body.json", "utf8"),
});
console.log(answer.status, await answer.text());
""",
        "example.sh": """\
NODE_EXTRA_CA_CERTS="$VAULT_CACERT" node hash.mjs
""",
    },
    "Java": {
        "Hash.java": """\
import java.net.URI;
import java.net.http.*;
import java.nio.file.Path;

class Hash {
  public static void main(String[] arguments) throws Exception {
    var client = HttpClient.newBuilder().followRedirects(HttpClient.Redirect.NORMAL).build();
    var request = HttpRequest.newBuilder()
        .uri(URI.create(System.getenv("VAULT_ADDR") + "/v1/sys/tools/hash"))
        .header("X-Vault-Token", System.getenv("VAULT_TOKEN"))
        .PUT(HttpRequest.BodyPublishers.ofFile(Path.of("body.json")))
        .build();
    var answer = client.send(request, HttpResponse.BodyHandlers.ofString());
    System.out.println(answer.statusCode() + " " + answer.body());
  }
}
""",
        "example.sh": """\
keytool -importcert -noprompt -file "$VAULT_CACERT" -keystore ca.p12 -storepass changeit
java -Djavax.net.ssl.trustStore=ca.p12 -Djavax.net.ssl.trustStorePassword=changeit Hash.java
""",
    },
    "OpenTofu": {
        "main.tf": """\
terraform {
  required_providers {
    vault = { source = "registry.terraform.io/hashicorp/vault" }
  }
}

resource "vault_generic_endpoint" "hash" {
  path           = "sys/tools/hash"
  data_json      = file("body.json")
  write_fields   = ["sum"]
  disable_read   = true
  disable_delete = true
}

output "sum" {
  value = vault_generic_endpoint.hash.write_data.sum
}
""",
        "example.sh": """\
tofu init
tofu apply -auto-approve
""",
    },
}
SETTINGS = {
    "GO111MODULE": "off", "GOFLAGS": "", "GOTOOLCHAIN": "local", "CGO_ENABLED": "0",
    "GOCACHE": str(TOOLS / "go-cache"), "TF_CLI_ARGS_init": f"-plugin-dir={TOOLS}/opentofu/plugins",
    "PYTHONPATH": str(TOOLS / "python")}


def tier(client: str) -> str:
    """The marker of this client's tests."""
    return "clients" if client in ("Go", "Node.js", "Java", "OpenTofu") else "vault"


def sources(client: str) -> dict[str, str]:
    """The files of this client's example, by name."""
    if client in SOURCES:
        return dict(SOURCES[client])
    (script,) = handbook.blocks("clients", "vault" if client == "bao" else client)
    return {"example.sh": script.replace("vault ", "bao ") if client == "bao" else script}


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
        files = sources(client)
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

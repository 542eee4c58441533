"""Reads the interface of a binary, as sets of names that a release must keep.

    python3 -m harness.interface BINARY

Run from Tests/Scenarios, this adds the binary's names to cli/released-interface.json, and removes
none. See "Release" in docs/design/contributing.md.
"""

import base64
import json
import os
import pathlib
import re
import signal
import subprocess
import sys
import tempfile

from .authority import Authority
from .certs import Certificates
from .consul import StandInConsul, entry
from .http import Connection
from .polling import wait_until
from .sanitizers import SANITIZER_OPTIONS
from .tls import client_context
from .vault import StandInVault

RECORD = pathlib.Path(__file__).parents[1] / "cli/released-interface.json"
ROUTES = [
    "GET /", "GET /status", "GET /metrics", "GET /livez", "GET /readyz", "GET /v1/sys/health",
    "GET /vault-redirector-health", "HEAD /vault-redirector-health", "POST /undrain", "GET /drain",
    "POST /pause"]
# The values of these labels are data, and not names.
DATA_LABELS = {
    "version", "swift", "openssl", "node", "address", "target", "subject", "serial", "issuer",
    "file", "key", "le", "cn", "thread"}


def run(binary, *words, environment=None):
    done = subprocess.run(
        [binary, *map(str, words)], env=SANITIZER_OPTIONS | (environment or {}),
        capture_output=True, text=True, timeout=60, check=False)
    return done.returncode, done.stdout + done.stderr


def options(binary):
    """Flags with their words and defaults, and the variables that the binary recognises."""
    found = {"flags": set(), "variables": set()}
    help_json = json.loads(run(binary, "--experimental-dump-help")[1])
    for argument in help_json["command"]["arguments"]:
        for name in argument.get("names", []):
            flag = ("-" if name["kind"] == "short" else "--") + name["name"]
            found["flags"] |= {flag, *(f"{flag} {word}" for word in argument.get("allValues", []))}
            if name["kind"] == "long":
                variable = "VAULT_REDIRECTOR_" + name["name"].upper().replace("-", "_")
                # An empty value is an error of its own kind; an unknown name is another.
                if "empty" in run(binary, environment={variable: ""})[1]:
                    found["variables"].add(variable)
    return found


def setup_flags(binary):
    """The flags that vault-redirector-setup adds. The script passes its arguments on like this."""
    text = run(binary, "--operator", "setup", "--help")[1]
    return {"setup flags": set(re.findall(r"^  (--[\w-]+)", text, re.MULTILINE))}


def paths(value, prefix):
    """The keys of a JSON document, as dotted paths."""
    if isinstance(value, list):
        return {path for item in value for path in paths(item, prefix)}
    if isinstance(value, dict):
        return {path for key, item in value.items() for path in paths(item, f"{prefix}.{key}")}
    return {prefix}


def metrics(text):
    found = {f"{name} {kind}" for name, kind in re.findall(r"# TYPE (\w+) (\w+)", text)}
    for name, labels in re.findall(r"(?m)^(\w+)\{(.*)\}", text):
        for label, value in re.findall(r'(\w+)="([^"]*)"', labels):
            found.add(f"{name} {label}" + ("" if label in DATA_LABELS else f"={value}"))
    return found


def serving(binary, directory, certificates, consul):
    """What a run with every feature shows on its listeners, and in its log."""
    authority = Authority(directory / "clients")
    tickets = directory / "tickets"
    tickets.write_text("".join(f"{base64.b64encode(os.urandom(80)).decode()}\n" for _ in range(3)))
    tickets.chmod(0o600)
    source = ["-IS", "--verify-target", "--vault-cacert", certificates.ca, consul.address]
    words = [
        "-vv", "-P", 0, "--bind", "127.0.0.1", "--admin", "127.0.0.1:0", "--access-log", "on",
        "--health-listen", "127.0.0.1:0", "--log-format", "json", "--ticket-key-file", tickets,
        "--passthrough-listen", "127.0.0.1:0",
        "-c", certificates.chain, "-k", certificates.key, "--client-verify", "optional",
        "--client-ca", authority.certificate, "--client-crl", authority.revocation_list(), *source]
    log = directory / "log"

    def lines():
        return [json.loads(line) for line in log.read_text().split("\n")[:-1]]

    target = json.loads(run(binary, "--print-target", "--json", *source)[1])
    found = {"routes": set(), "json": paths(target, "--print-target")}
    with log.open("w") as file:
        process = subprocess.Popen([binary, *map(str, words)], stderr=file, env=SANITIZER_OPTIONS)
    try:
        wait_until("a node", lambda: any("node" in line and "to" in line for line in lines()))
        ports = {
            line["listener"]: int(line["address"].rpartition(":")[2])
            for line in lines() if "listener" in line}
        # The status has the passthrough port's counts from the first heartbeat on.
        with Connection(ports["admin"]) as client:
            wait_until(
                "a heartbeat",
                lambda: "passthrough" in json.loads(client.request("GET", "/status").body))
        for name in ("public", "health", "admin"):
            tls = client_context(certificates.ca) if name == "public" else None
            with Connection(ports[name], tls=tls) as client:
                for route in ROUTES:
                    response = client.request(*route.split())
                    found["routes"].add(f"{name} {route} {response.status}")
                    if response.body.startswith(b"{"):
                        found["json"] |= paths(json.loads(response.body), route.split()[1])
                    if (name, route) == ("admin", "GET /metrics"):
                        found["metrics"] = metrics(response.body.decode())
        for number, key in ((signal.SIGHUP, "old_serial"), (signal.SIGUSR1, "pid")):
            process.send_signal(number)
            wait_until(key, lambda key=key: any(key in line for line in lines()))
    finally:
        process.terminate()
        process.wait()
    found["log keys"] = {key for line in lines() for key in line}
    return found


def interface(binary):
    with tempfile.TemporaryDirectory() as name, StandInConsul() as consul:
        directory = pathlib.Path(name)
        certificates = Certificates.make(directory / "certs")
        with StandInVault(certificates) as vault:
            excluded = entry("vault-b", port=-1, tags=("standby",))
            consul.set([entry("vault-a", port=vault.port), excluded])
            found = options(binary) | setup_flags(binary)
            found |= serving(binary, directory, certificates, consul)
    return {kind: sorted(names) for kind, names in found.items()}


def add_to_record(found: dict[str, list[str]], path: pathlib.Path) -> list[str]:
    """Returns the names that are new, each with its kind."""
    record = json.loads(path.read_text())
    added = []
    for kind, names in found.items():
        known = set(record.get(kind, []))
        added += [f"{kind}: {name}" for name in names if name not in known]
        record[kind] = sorted(known.union(names))
    path.write_text(json.dumps(record, indent=1) + "\n")
    return added


if __name__ == "__main__":
    print("\n".join(add_to_record(interface(sys.argv[1]), RECORD)) or "no new name")

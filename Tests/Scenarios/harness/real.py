"""A real Consul agent, and a real Vault whose nodes register themselves with it.

`CONSUL_BIN` and `VAULT_BIN` name the programs. Otherwise they are the pinned ones in .tools,
where scripts/test installs them.
"""

import json
import os
import pathlib
import shutil
import subprocess
import urllib.request
import uuid

from .certs import Certificates
from .openbao import Cluster
from .polling import wait_until
from .ports import Port

TOOLS = pathlib.Path(__file__).parents[3] / ".tools/hashicorp/bin"
PROGRAMS = {
    name: os.environ.get(f"{name.upper()}_BIN") or shutil.which(TOOLS / name)
    for name in ("consul", "vault")}


def program(name: str) -> str:
    """The path of `consul` or `vault`."""
    path = PROGRAMS[name]
    assert path, f"needs {name}: {name.upper()}_BIN can name it"
    return path


class ConsulAgent:
    """An agent that is its own server, unless it `joins` one. What it stores is in `scratch`.

    It refuses every request without the token `master`. `services` are its service definitions.
    """

    def __init__(
        self, scratch: pathlib.Path, name: str = "localhost", joins: "ConsulAgent | None" = None,
        services: list[dict] | None = None,
    ):
        self.master = joins.master if joins else str(uuid.uuid4())
        self._settings = {
            "node_name": name,
            "services": [{**service, "token": self.master} for service in services or []]}
        if joins:
            self._settings["retry_join"] = [f"127.0.0.1:{joins._ports['serf_lan'].number}"]
        else:
            self._settings.update(server=True, bootstrap=True)
        self._directory = scratch
        # Reserved until the end, so that the agent gets the same ports when it restarts.
        self._ports = {name: Port() for name in ("http", "server", "serf_lan")}
        self.address = f"127.0.0.1:{self._ports['http'].number}"
        self._process: subprocess.Popen | None = None

    def __enter__(self) -> "ConsulAgent":
        self.start()
        return self

    def __exit__(self, *_):
        self.stop()
        for port in self._ports.values():
            port.close()

    @property
    def pid(self) -> int:
        return self._process.pid

    def start(self):
        """Returns when the agent has a leader and answers."""
        ports = {name: port.number for name, port in self._ports.items()}
        settings = {
            **self._settings,
            "bind_addr": "127.0.0.1", "client_addr": "127.0.0.1",
            "ports": {**ports, "serf_wan": -1, "dns": -1, "grpc": -1},
            "data_dir": str(self._directory / "data"), "disable_update_check": True,
            "performance": {"raft_multiplier": 1},
            "acl": {
                "enabled": True, "default_policy": "deny",
                "tokens": {"master": self.master, "agent": self.master}},
        }
        self._directory.mkdir(exist_ok=True)
        (self._directory / "agent.json").write_text(json.dumps(settings))
        with (self._directory / "log").open("ab") as log:
            self._process = subprocess.Popen(
                [program("consul"), "agent", "-config-file", self._directory / "agent.json"],
                stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True)
        try:
            wait_until("Consul to list itself", lambda: self.instances("consul"))
        except BaseException:
            self.stop()
            raise

    def stop(self):
        """Ends the agent. Its nodes and their services stay in what it stores."""
        self._process.kill()
        self._process.wait()

    def leave(self):
        """Stops a client agent as systemd does. Its node leaves the catalog."""
        self._process.terminate()
        self._process.wait()

    def forget(self):
        """Deletes all that a stopped agent has stored."""
        shutil.rmtree(self._directory / "data")

    def instances(self, service: str) -> list[dict]:
        """What Consul says about this service; nothing while it does not answer."""
        request = urllib.request.Request(
            f"http://{self.address}/v1/health/service/{service}",
            headers={"X-Consul-Token": self.master})
        try:
            with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(
                request
            ) as answer:
                return json.load(answer)
        except OSError:
            return []


def vault(scratch: pathlib.Path, certificates: Certificates, consul: ConsulAgent) -> Cluster:
    """Three nodes of a real Vault, which register themselves with this agent."""
    registration = f"""
disable_mlock = true
service_registration "consul" {{
  address = "{consul.address}"
  token   = "{consul.master}"
}}
"""
    return Cluster(scratch, certificates, program=program("vault"), settings=registration)

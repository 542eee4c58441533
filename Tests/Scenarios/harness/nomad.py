"""A real Nomad: a dev agent and further clients, each standing for one host.

It uses Nomad's default ports, so start it inside `network.private_network`.
"""

import contextlib
import json
import os
import pathlib
import subprocess
import urllib.request

from .certs import REPOSITORY
from .polling import wait_until

PROGRAMS = REPOSITORY / ".tools/nomad/bin"

CONFIGURATION = """\
name                 = "{name}"
data_dir             = "{directory}/data"
bind_addr            = "127.0.0.1"
log_level            = "info"
disable_update_check = true

ports {{ http = {port} }}

advertise {{
  http = "127.0.0.1"
  rpc  = "127.0.0.1"
  serf = "127.0.0.1"
}}

client {{
  enabled           = true
  servers           = ["127.0.0.1:4647"]
  network_interface = "{name}"
  cpu_total_compute = 2000

  options = {{
    "driver.allowlist"     = "raw_exec"
    "fingerprint.denylist" = "env_aws,env_gce,env_azure,env_digitalocean,consul,vault"
  }}
}}

consul {{
  auto_advertise   = false
  server_auto_join = false
  client_auto_join = false
}}

vault {{ enabled = false }}
"""

# In its PID namespace, an agent takes its tasks with it when it is killed. Without a cgroup file
# system, it creates no cgroups on the host, and its tasks stay in the test's.
ISOLATED = (
    "unshare", "--pid", "--fork", "--kill-child", "--mount-proc", "sh", "-ec",
    '! mountpoint -q /sys/fs/cgroup || umount --lazy /sys/fs/cgroup; exec "$@"', "sh")


class Nomad:
    """One agent for each network interface in `hosts`. `settings` is a further configuration file.

    Tasks that run as another user must be able to reach `scratch`. Each `data_dir` is
    `HOST/data` there, and has Nomad's own mode, 0700.
    """

    def __init__(self, scratch: pathlib.Path, hosts: list[str], settings: str):
        self._scratch, self._hosts, self._settings = scratch, hosts, settings
        self._opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        self.environment = {"PATH": f"{PROGRAMS}:{scratch}/bin:{os.defpath}", "HOME": str(scratch)}

    def __enter__(self) -> "Nomad":
        assert (PROGRAMS / "nomad").exists(), "needs nomad: scripts/test --tier slow installs it"
        with contextlib.ExitStack() as stack:
            stack.callback(self._print_logs)
            for number, name in enumerate(self._hosts):
                stack.callback(stack.enter_context(self._launch(number, name)).kill)
                # A client that finds no server waits for many seconds before it retries.
                wait_until(f"{name} to be ready", lambda n=number: self._ready() > n, 120, 0.2)
            self._stack = stack.pop_all()
        return self

    def __exit__(self, *_):
        self._stack.close()

    def get(self, path: str):
        with self._opener.open(f"http://127.0.0.1:4646/v1/{path}", timeout=60) as response:
            return json.load(response)

    def shell(self, script: str, **environment: str):
        """Runs commands in `scratch`, with a `nomad` that talks to the dev agent."""
        subprocess.run(
            ["sh", "-ec", script], cwd=self._scratch, env=self.environment | environment,
            stdin=subprocess.DEVNULL, check=True, timeout=400)

    def _launch(self, number: int, name: str) -> subprocess.Popen:
        directory = self._scratch / name
        (directory / "config").mkdir(parents=True)
        (directory / "data").mkdir(mode=0o700)
        directory.chmod(0o711)
        (directory / "config/settings.hcl").write_text(self._settings)
        (directory / "config/agent.hcl").write_text(
            CONFIGURATION.format(name=name, directory=directory, port=4646 + 10 * number))
        command = ["nomad", "agent", "-config", directory / "config"]
        with (directory / "log").open("wb") as log:
            return subprocess.Popen(
                [*ISOLATED, *command, *(["-dev"] if number == 0 else [])], env=self.environment,
                stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True)

    def _ready(self) -> int:
        try:
            return sum(node["Status"] == "ready" for node in self.get("nodes"))
        except OSError:
            return 0

    def _print_logs(self):
        """pytest shows them if a test has failed."""
        for pattern in ("*/log", "*/data/alloc/*/alloc/logs/*.stderr.0"):
            for log in sorted(self._scratch.glob(pattern)):
                print(log, *log.read_text().splitlines()[-20:], sep="\n")

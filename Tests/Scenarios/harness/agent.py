"""A real `vault agent`, `vault proxy`, `bao agent` or `bao proxy`, with a cache and auto-auth."""

import contextlib
import os
import pathlib
import subprocess
from collections.abc import Iterator

from .polling import wait_until
from .ports import Port

CONFIGURATION = """\
vault {{
  address = "{upstream}"
  ca_cert = "{ca}"
}}
auto_auth {{
  method "approle" {{
    config = {{
      role_id_file_path   = "{directory}/role-id"
      secret_id_file_path = "{directory}/secret-id"
    }}
  }}
  sink "file" {{
    config = {{ path = "{directory}/token" }}
  }}
}}
api_proxy {{
  use_auto_auth_token = true
}}
cache {{}}
listener "tcp" {{
  address     = "127.0.0.1:{port}"
  tls_disable = true
}}
"""


@contextlib.contextmanager
def running(
    program: str, mode: str, directory: pathlib.Path, upstream: str, ca: pathlib.Path,
    settings: str = "",
) -> Iterator[str]:
    """Yields its address once it has logged in with `role-id` and `secret-id` in `directory`."""
    with contextlib.closing(Port()) as port, (directory / "log").open("wb") as log:
        text = CONFIGURATION.format(upstream=upstream, ca=ca, directory=directory, port=port.number)
        (directory / "agent.hcl").write_text(text + settings)
        process = subprocess.Popen(
            [program, mode, "-config", directory / "agent.hcl"], stdin=subprocess.DEVNULL,
            stdout=log, stderr=log, env={**os.environ, "HOME": str(directory)})
        try:
            wait_until("auto-auth", (directory / "token").exists)
            yield f"http://127.0.0.1:{port.number}"
        finally:
            process.kill()
            process.wait()

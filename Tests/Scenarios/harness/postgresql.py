"""A real PostgreSQL on loopback, as storage for Vault. scripts/test installs it in .tools."""

import contextlib
import os
import pathlib
import pwd
import shutil
import signal
import subprocess
import tempfile
from collections.abc import Iterator
from typing import Any

from . import rights
from .polling import wait_until
from .ports import Port

PROGRAMS = pathlib.Path(__file__).parents[3] / ".tools/postgresql/bin"
PASSWORD = "password"
# OpenBao creates its tables, but Vault does not.
VAULT_TABLES = """
create table vault_kv_store (
  parent_path text, path text, key text, value bytea, unique (path, key));
create table vault_ha_locks (
  ha_key text unique, ha_identity text, ha_value text, valid_until timestamptz);
"""


class PostgreSQL:
    """A server that keeps its port and data from `stop` to `start`."""

    def __init__(self) -> None:
        self._port = Port()
        address = f"127.0.0.1:{self._port.number}"
        self.url = f"postgres://vault:{PASSWORD}@{address}/postgres?sslmode=disable"
        self._process: subprocess.Popen | None = None
        # PostgreSQL refuses to run as root, and no other user can enter root's pytest directories.
        self._directory = tempfile.mkdtemp(prefix="postgresql-")
        self._options: dict[str, Any] = {"cwd": self._directory, "stdin": subprocess.DEVNULL}
        if os.geteuid() == 0:
            rights.CHOWN.require()
            rights.SWITCH_USER.require()
            user = pwd.getpwnam("nobody")
            os.chown(self._directory, user.pw_uid, user.pw_gid)
            self._options.update(user=user.pw_uid, group=user.pw_gid, extra_groups=[])

    def storage_block(self, settings: str = "") -> str:
        access = f'connection_url = "{self.url}"\nha_enabled = "true"'
        return f'storage "postgresql" {{\n{access}\n{settings}}}'

    def initialize(self) -> None:
        """With a password, which makes a new connection as slow as in production."""
        file = pathlib.Path(self._directory, "password")
        file.write_text(PASSWORD)
        file.chmod(0o644)
        command = [str(PROGRAMS / "initdb"), "--no-sync", "--auth=scram-sha-256"]
        command += ["--username=vault", f"--pwfile={file}", "data"]
        subprocess.run(command, check=True, stdout=subprocess.DEVNULL, **self._options)

    def start(self) -> None:
        """Returns when it accepts connections."""
        command = [str(PROGRAMS / "postgres"), "-D", "data", "--unix-socket-directories="]
        command += ["-h", "127.0.0.1", "-p", str(self._port.number)]
        self._process = subprocess.Popen(command, **self._options)
        wait_until("PostgreSQL to start", self._is_ready, interval=0.1)

    def stop(self) -> None:
        if self._process:
            self._process.send_signal(signal.SIGINT)  # SIGTERM would wait for the clients.
            self._process.wait()

    def execute(self, sql: str) -> None:
        subprocess.run([PROGRAMS / "psql", "-Xq", "-c", sql, self.url], check=True)

    def close(self) -> None:
        self.stop()
        self._port.close()
        shutil.rmtree(self._directory)

    def _is_ready(self) -> bool:
        return subprocess.run([PROGRAMS / "pg_isready", "-q", "-d", self.url]).returncode == 0


@contextlib.contextmanager
def running_database() -> Iterator[PostgreSQL]:
    """With PostgreSQL's defaults, and Vault's tables."""
    with contextlib.closing(PostgreSQL()) as database:
        database.initialize()
        database.start()
        database.execute(VAULT_TABLES)
        yield database

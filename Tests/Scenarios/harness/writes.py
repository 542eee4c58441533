"""Writes as Vault's Go client makes them, and a count of those that were acknowledged but lost."""

import concurrent.futures
import contextlib
import time
import urllib.parse
import uuid
from collections.abc import Iterator
from typing import NamedTuple

from .background import repeating
from .http import Connection, ProtocolError
from .openbao import Cluster
from .polling import wait_until


class Count(NamedTuple):
    writes: int
    lost: int
    failed: int


class Writer:
    """Writes a new key for each call through one port, to a store of its own. It never retries."""

    def __init__(self, cluster: Cluster, port: int, per_second: int, kv_version: int = 1):
        self._cluster = cluster
        self._port = port
        self._interval = 1 / per_second
        self._tls = cluster.certificates.client_context()
        self._tls.set_ecdh_curve("prime256v1")
        self._calls: list[concurrent.futures.Future[bool]] = []
        store = str(uuid.uuid4())
        if kv_version == 2:
            cluster.mount_kv(store)
            self._write_path, self._list_path = f"{store}/data", f"{store}/metadata"
        else:
            mount = cluster.call(
                cluster.wait_for_active(), "POST", f"sys/mounts/{store}", {"type": "kv"})
            assert mount and mount.status == 204
            self._write_path = self._list_path = store

    @contextlib.contextmanager
    def writing(self) -> Iterator[None]:
        """Starts calls at a fixed rate, however long each takes. Ends when all of them have."""
        due = time.monotonic()

        def start_call() -> None:
            nonlocal due
            due += self._interval
            time.sleep(max(0, due - time.monotonic()))
            self._calls.append(pool.submit(self._write, len(self._calls)))

        with concurrent.futures.ThreadPoolExecutor(500) as pool, repeating(start_call):
            yield

    def wait_for_calls(self, number: int) -> None:
        """Returns when this many more calls have started."""
        goal = len(self._calls) + number
        wait_until(f"{number} more writes", lambda: len(self._calls) >= goal)

    def count(self) -> Count:
        """Looks for each acknowledged key on the active node."""
        listing = self._cluster.call(self._cluster.wait_for_active(), "LIST", self._list_path)
        assert listing and listing.status == 200
        stored = {int(key) for key in listing.body["data"]["keys"]}
        acknowledged = {key for key, call in enumerate(self._calls) if call.result()}
        return Count(
            writes=len(self._calls), lost=len(acknowledged - stored),
            failed=len(self._calls) - len(acknowledged))

    def _write(self, key: int) -> bool:
        """Follows one redirect, and then takes every status below 400 for success."""
        port = self._port
        for _ in range(2):
            try:
                with Connection(port, tls=self._tls) as connection:
                    response = connection.request(
                        "PUT", f"/v1/{self._write_path}/{key}", b'{"data": {"a": "b"}}',
                        X_Vault_Token=self._cluster.root_token)
            except (OSError, ProtocolError):
                return False
            if response.status != 307:
                break
            port = urllib.parse.urlsplit(response["Location"]).port
        return response.status < 400

"""A run of the binary that watches the stand-in Consul."""

import json

from .consul import StandInConsul
from .http import Connection, Response
from .metrics import Metrics, scrape
from .polling import wait_until
from .redirector import Redirector
from .status import status


class Watching:
    """`run` and the Consul that it asks, with one persistent connection to the run."""

    def __init__(self, run: Redirector, consul: StandInConsul, tls=None):
        self.run, self.consul = run, consul
        self._connection = Connection(run.port, tls=tls, seconds=60)

    def close(self):
        self._connection.socket.close()

    def get(self, target: str = "/v1/x") -> Response:
        return self._connection.request("GET", target)

    def origin(self) -> str | None:
        """Where clients are redirected, as `https://host:port`; None for a 503."""
        response = self.get()
        if response.status == 503:
            return None
        assert response.status == 307
        return response["Location"].removesuffix("/v1/x")

    def node(self) -> str | None:
        """Only the host of that origin, which must not be an IPv6 address."""
        origin = self.origin()
        return origin and origin.removeprefix("https://").partition(":")[0]

    def follow(self, node: str | None):
        """Waits until clients are redirected to `node`, which may take the length of a back-off."""
        wait_until(f"the redirect to {node}", lambda: self.node() == node)

    def hear(self, change, *arguments, **options):
        """Changes what Consul says, and waits for the next query: the run has then acted on it."""
        change(*arguments, **options)
        self.consul.wait_until_heard()

    def health(self) -> tuple[int, dict]:
        response = self.get("/vault-redirector-health")
        return response.status, json.loads(response.body)

    def status(self) -> dict:
        return status(self.run)

    def metrics(self) -> Metrics:
        return scrape(self.run)

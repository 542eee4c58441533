"""The samples of /metrics, by name and labels."""

import functools
import re
import subprocess

from .http import Connection, Response
from .polling import wait_until
from .redirector import Redirector

SAMPLE = re.compile(r'(\w+)(?:\{(.*)\})? (\S+)')
LABEL = re.compile(r'(\w+)="([^"]*)"')
PREFIX = "vault_redirector_"


@functools.lru_cache(maxsize=4096)
def _sample(line: str) -> tuple[str, dict[str, str], float]:
    """Cached, because tests poll, and most lines of a scrape are those of the one before."""
    name, labels, value = SAMPLE.fullmatch(line).groups()
    return name.removeprefix(PREFIX), dict(LABEL.findall(labels or "")), float(value)


class Metrics:
    """The samples of one scrape. Names are without the prefix that all our metrics have."""

    def __init__(self, text: str):
        self.text = text
        self.samples = [_sample(line) for line in text.splitlines() if not line.startswith("#")]

    def __call__(self, name: str, **labels: str) -> float:
        """The sum of the samples with that name and those labels; 0 if there is none yet."""
        return sum(
            value for key, found, value in self.samples
            if key == name and labels.items() <= found.items())

    def closed(self, reason: str) -> float:
        return self("connections_closed_total", reason=reason)

    def nonzero(self, name: str, label: str, **labels: str) -> dict[str, float]:
        """The counts of a family that have those labels and are not 0, by one of its labels."""
        return {
            found[label]: value for key, found, value in self.samples
            if key == name and value and labels.items() <= found.items()}


def check_format(text: str):
    """Lets promtool judge a scrape: it must have no complaint."""
    done = subprocess.run(
        ["promtool", "check", "metrics"], input=text, capture_output=True, text=True, timeout=60)
    assert (done.returncode, done.stdout, done.stderr) == (0, "", "")


class Scraper:
    """Scrapes over one persistent connection, so that scraping opens and closes none meanwhile.

    /metrics has a thread of its own. For a run with one worker, `client` can be a connection to its
    public port: each scrape then waits for an answer there first, and shows what the worker did
    about all that came before.
    """

    def __init__(self, run: Redirector, client: Connection | None = None):
        self._connection = Connection(run.admin_port)
        # Until its first request, a connection has only --head-timeout.
        self._connection.request("GET", "/livez")
        self._client = client

    def __enter__(self) -> "Scraper":
        return self

    def __exit__(self, *_):
        self._connection.socket.close()
        if self._client:
            self._client.socket.close()

    def __call__(self) -> Metrics:
        if self._client:
            self._client.request("GET", "/vault-redirector-health")
        return _metrics(self._connection.request("GET", "/metrics"))


def scrape(run: Redirector) -> Metrics:
    """Scrapes a run's admin listener over a new connection."""
    with Connection(run.admin_port) as connection:
        return _metrics(connection.request("GET", "/metrics", Connection="close"))


def _metrics(response: Response) -> Metrics:
    assert response.status == 200
    return Metrics(response.body.decode())


def wait_for_count(
    run: Redirector | Scraper, name: str, count: float, **labels: str
) -> Metrics:
    """Waits until a sum of counts is exactly `count`, and returns that scrape."""
    last = 0.0

    def reached() -> Metrics | None:
        nonlocal last
        metrics = run() if isinstance(run, Scraper) else scrape(run)
        last = metrics(name, **labels)
        return metrics if last == count else None

    try:
        return wait_until(f"{name}{labels} = {count}", reached, interval=0.05)
    except TimeoutError as error:
        raise AssertionError(f"{error}: it is {last}") from None


def wait_for_passthrough_closes(run: Redirector, **reasons: int) -> Metrics:
    """Waits until passthrough connections have been closed for exactly these reasons."""
    name = "passthrough_connections_closed_total"
    wait_until(f"closes for {reasons}", lambda: scrape(run)(name) >= sum(reasons.values()), 30)
    metrics = scrape(run)
    assert metrics.nonzero(name, "reason") == reasons, metrics.nonzero(name, "reason")
    return metrics

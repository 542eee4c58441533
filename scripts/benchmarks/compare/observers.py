"""Clients that record what a contender does, and the rules by which its answers are judged."""

import contextlib
import http.client
import math
import random
import threading
import time

from harness.certs import Certificates
from harness.clients import Answer, HvacClient, Ledger
from harness.polling import wait_until

PERIOD = 0.01  # seconds between two requests of an observer, on average
EARLY = 0.1  # seconds by which a contender may see a node's 200 before the prober does
TARGET = "/v1/secret/data/app?version=3"
REFUSED, BROKEN = -1, 0  # in place of a status


class Observer(threading.Thread):
    """Asks a contender again and again while its `with` block runs, and follows no redirect.

    `shown` says when each certificate (DER) was first seen.
    """

    def __init__(self, port: int, certificates: Certificates, keeps_alive: bool = True):
        super().__init__(daemon=True)
        self.answers: list[Answer] = []
        self.shown: dict[bytes, float] = {}
        self._keeps_alive, self._stopping = keeps_alive, threading.Event()
        self._connection = http.client.HTTPSConnection(
            "127.0.0.1", port, timeout=30, context=certificates.client_context())

    def __enter__(self) -> "Observer":
        self.start()
        return self

    def __exit__(self, *_):
        self._stopping.set()
        self.join()
        self._connection.close()

    def run(self):
        while not self._stopping.wait(PERIOD * random.uniform(0.5, 1.5)):
            asked = time.time()
            status, origin = self._ask()
            self.answers.append(Answer(asked, time.time(), status, origin))
            if status in (REFUSED, BROKEN) or not self._keeps_alive:
                self._connection.close()

    def between(self, begin: float, end: float = math.inf) -> list[Answer]:
        return [each for each in self.answers if begin <= each.answered < end]

    def first_redirect(self, origin: str, after: float, seconds: float = 30) -> float:
        """When it was first sent to that node. Raises TimeoutError if it never is."""
        found = lambda: [each.answered for each in self.between(after) if each.origin == origin]
        return wait_until(f"a redirect to {origin}", found, seconds, interval=0.1)[0]

    def _ask(self) -> tuple[int, str | None]:
        """The status, and the node that a 307 names with the whole target."""
        try:
            self._connection.request("GET", TARGET)
            self.shown.setdefault(self._connection.sock.getpeercert(True), time.time())
            response = self._connection.getresponse()
            response.read()
        except ConnectionRefusedError:
            return REFUSED, None
        except (OSError, http.client.HTTPException):
            return BROKEN, None
        location = response.getheader("Location", "")
        is_whole = response.status == 307 and location.endswith(TARGET)
        return response.status, location.removesuffix(TARGET) if is_whole else None


def wrong_redirects(answers: list[Answer], changes: list[tuple]) -> list[Answer]:
    """Redirects to a node that was not active at any time between request and answer.

    `changes` are those of a Prober: time, node and status.
    """

    def was_active(answer: Answer) -> bool:
        said = [(at, status) for at, node, status in changes if node.api == answer.origin]
        before = [status for at, status in said if at <= answer.asked]
        during = [status for at, status in said if answer.asked < at <= answer.answered + EARLY]
        return 200 in before[-1:] + during

    return [each for each in answers if each.status == 307 and not was_active(each)]


class Application(HvacClient):
    """hvac, which writes or reads its secret once a second, and tries nothing again.

    `phase` is the moment within each second. `calls` has the beginning, the end and the error of
    each call; the error is empty for a success.
    """

    def __init__(self, name: str, place, phase: float, writes: bool):
        super().__init__(name, place, Ledger())
        self.calls: list[tuple[float, float, str]] = []
        self._phase, self._writes = phase, writes
        self._client.session.trust_env = False  # or each call searches the environment for proxies
        self.write("first")

    def run(self):
        while not self.stopping.wait((self._phase - time.time()) % 1):
            began, problem = time.time(), ""
            try:
                self.write(str(began)) if self._writes else self.read()
            except Exception as error:  # Any exception is a failure for the client's user.
                problem = type(error).__name__
            self.calls.append((began, time.time(), problem))

    def errors(self, begin: float, end: float) -> list[str]:
        """Of all calls that were under way in this time. Waits until they have ended."""
        wait_until("a later call", lambda: self.calls and self.calls[-1][1] > end, 180)
        return [
            error for began, ended, error in self.calls if error and ended > begin and began < end]


@contextlib.contextmanager
def running(applications: list[Application]):
    """Starts them together, and stops them together."""
    for each in applications:
        each.start()
    try:
        yield
    finally:
        for each in applications:
            each.stopping.set()
        for each in applications:
            each.join()

"""A client that records where a contender redirects it."""

import http.client
import math
import random
import threading
import time

from harness.certs import Certificates
from harness.clients import Answer
from harness.polling import wait_until

PERIOD = 0.01  # seconds between two requests of an observer, on average
TARGET = "/v1/secret/data/app?version=3"
BROKEN = 0  # in place of a status


class Observer(threading.Thread):
    """Asks a contender again and again while its `with` block runs, and follows no redirect."""

    def __init__(self, port: int, certificates: Certificates):
        super().__init__(daemon=True)
        self.answers: list[Answer] = []
        self._stopping = threading.Event()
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
            if status == BROKEN:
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
            response = self._connection.getresponse()
            response.read()
        except (OSError, http.client.HTTPException):
            return BROKEN, None
        location = response.getheader("Location", "")
        is_whole = response.status == 307 and location.endswith(TARGET)
        return response.status, location.removesuffix(TARGET) if is_whole else None

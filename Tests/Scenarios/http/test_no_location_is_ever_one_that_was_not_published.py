"""Two nodes are active in turns, under load: every Location is one of theirs, and whole.

They change as fast as the redirector asks them.
"""

import collections
import contextlib
import functools
import os
import time

from harness.background import repeating
from harness.http import Connection
from harness.metrics import scrape
from harness.polling import wait_until
from harness.vault import StandInVault

CHANGES = 2000 if os.environ.get("REDIRECTOR_SLOW_TESTS") == "1" else 40
PIPELINED = 20
REQUESTS = b"".join(
    f"GET /v1/{number} HTTP/1.1\r\nHost: localhost\r\n\r\n".encode() for number in range(PIPELINED))


def pipeline(connection: Connection, answers: collections.Counter):
    """Sends REQUESTS, and counts the answers by status and origin."""
    connection.send(REQUESTS)
    for number in range(PIPELINED):
        response = connection.response()
        location = dict(response.fields).get("Location", "")
        suffix = f"/v1/{number}"
        assert not location or location.endswith(suffix), location
        answers[response.status, location.removesuffix(suffix)] += 1


def test_under_load(redirector, certificates):
    with contextlib.ExitStack() as stack:
        a, b = (stack.enter_context(StandInVault(certificates, status)) for status in (200, 503))
        run = redirector(
            "--bind", "127.0.0.1", "--admin", "127.0.0.1:0", "--vault-cacert", certificates.ca,
            "--vault-addr", a.origin, "--vault-addr", b.origin, "--probe-interval", "0.05",
            listeners=2)
        counts = [collections.Counter() for _ in range(4)]
        failed = stack.enter_context(repeating(*(
            functools.partial(pipeline, stack.enter_context(Connection(run.port)), count)
            for count in counts)))

        def take_turns() -> bool:
            for leaving, coming in ((a, b), (b, a)):
                leaving.status = 503
                time.sleep(0.01)
                coming.status = 200
                time.sleep(0.05)
            return failed.is_set() or scrape(run)("active_node_changes_total") >= CHANGES

        wait_until(f"{CHANGES} changes", take_turns, seconds=max(CHANGES, 120))

    answers = sum(counts, collections.Counter())
    assert set(answers) <= {(503, ""), (307, a.origin), (307, b.origin)}
    assert answers[307, a.origin] and answers[307, b.origin]

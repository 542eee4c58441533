"""If two nodes answer 200, the later active_time in /v1/sys/leader decides.

Without these times, the node that was chosen before stays.
"""

import time

import pytest

from harness.polling import wait_until
from harness.vault import StandInVault

EARLIER, LATER = "2026-11-22T01:00:00.999999999Z", "2026-11-22T02:00:01+00:00"


@pytest.fixture
def nodes(certificates):
    with StandInVault(certificates) as incumbent, StandInVault(certificates, 429) as newcomer:
        yield incumbent, newcomer


@pytest.fixture
def location(redirector, dial, certificates, nodes):
    words = [word for node in nodes for word in ("--vault-addr", node.origin)]
    run = redirector(
        "--bind", "127.0.0.1", "--vault-cacert", certificates.ca, "--probe-interval", "0.1", *words)
    with dial(run, seconds=60) as connection:
        yield lambda: dict(connection.request("GET", "/").fields).get("Location")


def was_late(node: StandInVault, since: float) -> bool:
    """Whether one of its answers may have taken 250 ms: it then yields to the other node."""
    times = [at for at, _ in node.answers if at > since - 1] + [time.monotonic()]
    return any(second - first >= 0.25 for first, second in zip(times, times[1:]))


@pytest.mark.parametrize("times, newcomer_wins", [
    ((EARLIER, LATER), True), ((LATER, EARLIER), False), ((None, None), False),
    ((EARLIER, None), False), ((None, LATER), False), ((LATER, LATER), False)])
def test_a_split(nodes, location, times, newcomer_wins):
    incumbent, newcomer = nodes
    incumbent.active_time, newcomer.active_time = times
    winner = newcomer if newcomer_wins else incumbent

    def is_right() -> bool:
        newcomer.status = 429
        wait_until("the incumbent", lambda: location() == incumbent.origin + "/")
        began = time.monotonic()
        newcomer.status = 200
        if newcomer_wins:
            wait_until("the newcomer", lambda: location() == newcomer.origin + "/")
        seen = newcomer.requests
        wait_until("more probes", lambda: newcomer.requests >= seen + 4)
        found = location()
        # Only a busy machine gets another try.
        assert found == winner.origin + "/" or was_late(winner, began)
        return found == winner.origin + "/"

    wait_until("the right one", is_right)

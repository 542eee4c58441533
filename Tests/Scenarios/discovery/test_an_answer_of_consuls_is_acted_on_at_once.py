"""Each change in Consul is followed through a blocking query, without waiting for a poll."""

import time

from harness.consul import entry
from harness.metrics import wait_for_count

ROUNDS = 12  # The token bucket lets more than this through at once, so none is delayed.


def test_without_a_pause(watch, consul):
    consul.set([entry("vault-0")])
    watching = watch("--poll-interval", 86400)
    watching.follow("vault-0")
    for number in range(1, ROUNDS + 1):
        consul.wait_for_requests(number + 1)  # The next query is blocked.
        consul.set([entry(f"vault-{number}")])
        watching.follow(f"vault-{number}")
    wait_for_count(watching.run, "active_node_changes_total", ROUNDS + 1)


def test_churn_is_slowed_down_and_still_followed(watch, consul):
    """Forty answers in a row: the token bucket limits the queries, and the last answer counts."""
    consul.set([entry("vault-0")])
    watching = watch()
    watching.follow("vault-0")
    began = time.monotonic()
    for number in range(40):
        consul.set([entry(f"vault-{number}")])
        time.sleep(0.02)
    watching.follow("vault-39")
    passed = time.monotonic() - began
    # Sixteen at once, then one a second. A slow machine raises this bound, and never lowers it.
    assert len(consul.requests) <= 16 + 2 + passed

"""A node whose rate-limit quota rejects probes stays the target, and is probed less often."""

import time

import pytest

from harness.discovery import assert_target_stays, wait_for_node, wait_for_reason, wait_for_target


@pytest.fixture(params=["--vault-addr", "--vault-seed"])
def limited(request, probing, fake_node):
    """A run, its active node and a standby. The test turns the quota on."""
    active = fake_node()
    active.leader = active.origin
    standby = fake_node(429, leader=active.origin)
    run = probing(request.param, f"{active.origin},{standby.origin}", "--probe-interval", "0.1")
    wait_for_target(run, active.origin)
    return run, active, standby


def test_probes_back_off_to_two_a_second(limited):
    run, active, _ = limited
    active.is_rate_limited = True
    wait_for_node(run, active.origin, "rate-limited")
    wait_for_reason(run, "rate limit quota exceeded")
    start, before = time.monotonic(), active.requests
    assert_target_stays(run, active.origin, active, count=5)
    # An upper bound on the rate, which a busy machine can only lower.
    assert active.requests - before <= 2 * (time.monotonic() - start) + 2
    active.is_rate_limited = False
    wait_for_node(run, active.origin, "active")


def test_retry_after_is_honoured_and_hides_no_failover(limited):
    run, active, standby = limited
    active.headers, active.is_rate_limited = {"Retry-After": "50"}, True
    wait_for_node(run, active.origin, "rate-limited")
    before = active.requests
    assert_target_stays(run, active.origin, standby, count=30)
    assert active.requests <= before + 1  # One may have been in flight.
    standby.status, standby.leader = 200, standby.origin
    wait_for_target(run, standby.origin)


@pytest.mark.parametrize("value", ["0", "-1", "soon"])
def test_a_useless_retry_after_does_not_speed_probes_up(probing, fake_node, value):
    node = fake_node(is_rate_limited=True, headers={"Retry-After": value})
    start = time.monotonic()
    run = probing("--vault-addr", node.origin)
    wait_for_node(run, node.origin, "rate-limited")
    # It never responded 200, so it is no target.
    assert_target_stays(run, None, node, count=3)
    assert node.requests <= 2 * (time.monotonic() - start) + 2

"""Waits and checks that tests of discovery share."""

from .polling import wait_until
from .redirector import event_of
from .vault import StandInVault
from .watching import Watching

REASON_EVENTS = {
    "active_node_changed", "discovery_failed", "discovery_warning", "no_active_node",
    "node_state_changed", "node_unusable", "target_refused"}


def wait_for_target(run: Watching, origin: str | None):
    """Waits until clients are redirected to `origin`, or get 503 for None."""
    wait_until(f"the redirect to {origin}", lambda: run.origin() == origin)


def assert_target_stays(run: Watching, origin: str | None, *probed: StandInVault, count: int = 6):
    """Checks the redirect until each of `probed` has had `count` more requests."""
    goals = {node: node.requests + count for node in probed}

    def is_done() -> bool:
        assert run.origin() == origin
        return all(node.requests >= goal for node, goal in goals.items())

    wait_until(f"{count} more probes", is_done)


def wait_for_node(run: Watching, origin: str, state: str | None = None, reason: str = "") -> dict:
    """Waits until /status lists the node in this state, with a reason that contains `reason`."""
    address = origin.partition("://")[2]

    def find() -> dict | None:
        return next((
            node for node in run.status()["nodes"]
            if node["address"] == address and state in (None, node["state"])
            and reason in (node["reason"] or "")), None)

    return wait_until(f"{address} with state {state} and reason {reason!r}", find)


def reasons(run: Watching) -> str:
    """The last discovery error and each node's reason from /status, as one text."""
    shown = run.status()
    return str([shown["discovery"]["last_error"], *(node["reason"] for node in shown["nodes"])])


def wait_for_reason(run: Watching, text: str):
    """Waits until both the log and /status give a reason that contains `text`."""
    wait_until(f"{text!r} in /status", lambda: text in reasons(run))
    run.run.wait_for_line(lambda line: event_of(line) in REASON_EVENTS and text in line)


def logged(run: Watching, event: str) -> list[str]:
    """The log lines so far with this event."""
    return [line for line in run.run.lines if event_of(line) == event]


def was_target(run: Watching, origin: str) -> bool:
    """Whether the log shows `origin` as the target at any time, however briefly."""
    return any(f"to={origin}" in line.split() for line in logged(run, "active_node_changed"))

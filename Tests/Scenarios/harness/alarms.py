"""What an operator would notice on a host that runs the package's units."""

import json
import subprocess

from .polling import wait_until
from .systemd import FOLLOW_SERVICE, FOLLOW_TIMER, Systemd

REFUSALS = "/run/vault-redirector.refusals"
ONE_NODE = "The leader is the only known node"


def run_tick(system: Systemd) -> None:
    """Follows the sources now, as the timer would within a minute."""
    # The first start may only join a run of the timer's, which has already read the sources.
    for _ in range(2):
        system.run("systemctl", "start", FOLLOW_SERVICE)
    # The unit ignores the exit code.
    status = system.run("systemctl", "show", "--value", "-p", "ExecMainStatus", FOLLOW_SERVICE)
    assert status == "0\n", system.run("journalctl", f"--unit={FOLLOW_SERVICE}")


def timer_state(system: Systemd) -> str:
    return system.run("systemctl", "is-active", FOLLOW_TIMER, check=False).strip()


def failed_units(system: Systemd) -> list[str]:
    """Only ours: some of the system's own units cannot run in a container."""
    lines = system.run(
        "systemctl", "list-units", "--failed", "--plain", "--no-legend", "vault-redirector*")
    return [line.split()[0] for line in lines.splitlines()]


def refusals(system: Systemd) -> str | None:
    """The text of the file; None if it is absent."""
    if not system.run("find", "/run", "-maxdepth", "1", "-path", REFUSALS):
        return None
    return system.run("cat", REFUSALS)


def problems(system: Systemd) -> list[str]:
    """Those of /status. This uses the machine's curl, since the container may have none."""
    body = subprocess.check_output([
        "nsenter", "--target", str(system.pid), "--net",
        "curl", "--silent", "--show-error", "--noproxy", "*", "http://127.0.0.1:9090/status"])
    return [problem["text"] for problem in json.loads(body)["problems"]]


def assert_no_alarm(system: Systemd, has_one_node: bool = False) -> None:
    """After a tick, nothing is refused, and the status, the diagnosis and the units are fine.

    With `has_one_node`, the status may warn that Vault has no other node.
    """
    def alarms() -> list[str]:
        return [each for each in problems(system) if not (has_one_node and ONE_NODE in each)]

    assert timer_state(system) == "active"
    run_tick(system)
    assert refusals(system) is None
    try:
        # The status lags behind a change of the nodes or the files.
        wait_until("a status without a problem", lambda: not alarms(), interval=0.3)
    except TimeoutError:
        raise AssertionError(alarms()) from None
    report = json.loads(system.run("sh", "-c", "vault-redirector-diagnose --json 2>/dev/null"))
    of_sources = [each for each in report["checks"] if each["check"] == "certificate_source"]
    assert [each for each in of_sources if each["status"] != "ok"] == [], of_sources
    assert failed_units(system) == []

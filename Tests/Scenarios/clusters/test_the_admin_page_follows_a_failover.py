"""Through the failover of a real cluster, --admin shows which node is active, and which was."""

from harness.polling import wait_until
from harness.status import Page, status


def test_from_one_node_to_the_next(redirector, cluster, certificates):
    addresses = [word for node in cluster.nodes for word in ("--vault-addr", node.api)]
    run = redirector(
        "--bind", "127.0.0.1", "--admin", "127.0.0.1:0", *addresses,
        "--vault-cacert", certificates.ca, listeners=2)
    first = cluster.wait_for_active()
    wait_until("the first node", lambda: status(run)["active_node"] == first.api)
    wait_until("all is well", lambda: status(run)["severity"] == "fine")
    assert {node["state"] for node in status(run)["nodes"]} == {"active", "standby"}

    cluster.kill(first)
    wait_until("it is lost", lambda: status(run)["active_node"] != first.api)
    second = cluster.wait_for_active(other_than=first)
    shown = wait_until("the second node", lambda: (
        found := status(run))["active_node"] == second.api and found)
    assert shown["changes"][0]["active_node"] == second.api
    assert shown["changes"][-1]["active_node"] in (None, first.api)
    state = lambda: {node["name"]: node["state"] for node in status(run)["nodes"]}[first.api]
    wait_until("the state of the first node", lambda: state() == "refusing")
    assert status(run)["severity"] == "warning"
    page = Page(run)
    assert f"Redirecting to {second.api}" in page.text
    assert f"{first.api.removeprefix('https://')} refuses connections" in page.text

    cluster.restart(first)
    wait_until("all is well again", lambda: status(run)["severity"] == "fine")

"""A real OpenBao fails over behind a redirector that has every default in place."""

import concurrent.futures

from harness.http import Connection
from harness.log import event
from harness.polling import wait_until


def test_a_request_waits_for_the_election(redirector, cluster, certificates):
    nodes = [word for node in cluster.nodes for word in ("--vault-addr", node.api)]
    run = redirector(
        "-c", certificates.chain, "-k", certificates.key, "--vault-cacert", certificates.ca,
        "--bind", "127.0.0.1", *nodes, holds=True)
    assert "--hold" not in run.settings
    run.wait_for_event("active_node_changed")

    def get(path):
        with Connection(run.port, tls=certificates.client_context()) as client:
            return client.request("GET", path)

    old = cluster.wait_for_active()
    wait_until("the first node", lambda: get("/v1/x")["Location"] == f"{old.api}/v1/x")
    seen = len(run.lines)
    cluster.kill(old)
    run.wait_for_line(event("active_node_changed", "to=none"), after=seen)
    with concurrent.futures.ThreadPoolExecutor() as pool:
        held = pool.submit(get, "/v1/x")
        assert get("/vault-redirector-health").status == 200  # --health-grace
        new = cluster.wait_for_active(other_than=old)
    assert (held.result().status, held.result()["Location"]) == (307, f"{new.api}/v1/x")

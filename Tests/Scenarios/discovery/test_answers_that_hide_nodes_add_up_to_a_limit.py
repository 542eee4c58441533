"""Nodes that Consul's later answers hide are remembered, but only up to a limit."""

from harness.consul import entry


def test_two_answers_with_other_nodes(watch, consul):
    watching = watch()
    for cluster in range(2):
        entries = [entry(f"vault-{cluster}-{number}", tags=("standby",)) for number in range(600)]
        watching.hear(consul.set, entries, X_Consul_Results_Filtered_By_ACLs="true")
    discovery = watching.health()[1]["discovery"]
    assert len(discovery["nodes"]) + discovery["nodes_left_out"] == 1000

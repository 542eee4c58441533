"""What Consul says of nodes is text on the page and in /status, however it is written or long."""

import json

import pytest

from harness.consul import entry
from harness.polling import wait_until
from harness.status import Page, ask, status

HOSTILE = "</style><script>alert('x')</script><img src=x onerror=\"alert(1)\">&quot;\u202e"


def test_markup_in_the_names_of_nodes(watch, consul):
    consul.set([
        entry("vault-a"),
        entry(HOSTILE, "127.0.0.2", tags=("standby",)),
        entry("b", "127.0.0.3", checks=((HOSTILE, "critical"),)),
        entry("c", "\"><script>", tags=("standby",)),
    ])
    run = watch().run
    run.wait_for_event("active_node_changed")
    shown = wait_until("the nodes", lambda: len((found := status(run))["nodes"]) == 4 and found)
    assert shown["active_node"] == "vault-a"
    page = Page(run)
    assert not {"script", "img"} & set(page.elements)
    assert "src" not in dict(page.attributes) and "onerror" not in dict(page.attributes)
    assert "<script>alert('x')</script>" in page.text


@pytest.mark.no_sanitizer("its input is too large for an instrumented build")
def test_more_nodes_than_fit(watch, consul):
    nodes = [entry(f"{number}" + 250 * '"', f"127.0.{number // 250}.{number % 250 + 1}",
                   tags=("standby",)) for number in range(1, 1000)]
    consul.set([*nodes, entry("the-active-one")])
    run = watch().run
    wait_until("the active node", lambda: status(run)["active_node"] == "the-active-one")
    for target in ("/", "/status"):
        response = ask(run, target)
        assert response.status == 200 and len(response.body) < 128 << 10
    shown = json.loads(response.body)
    assert shown["nodes"][0]["name"] == "the-active-one" and shown["nodes"][0]["active"]
    assert len(shown["nodes"]) + shown["nodes_left_out"] == 1000
    assert Page(run).text.count("more.") == 1

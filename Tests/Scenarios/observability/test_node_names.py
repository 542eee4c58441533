"""A node name that is not ASCII is displayed in full."""

import json

import pytest

from harness.consul import entry
from harness.status import Page, status

NAME = "vault-münchen-1"


@pytest.mark.parametrize("escapes", [True, False])
def test_in_the_log_and_the_status(watch, consul, escapes):
    consul.set(json.dumps([entry(NAME)], ensure_ascii=escapes).encode())
    run = watch("-I").run
    assert NAME in run.wait_for_event("active_node_changed")
    assert status(run)["active_node"] == NAME
    assert NAME in Page(run).text

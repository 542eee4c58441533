"""What a release has offered keeps working: its interface, and the data that it has stored."""

import base64
import hashlib
import json
import os
import re
import string
import time

import pytest

from harness import logkeys
from harness.discovery import wait_for_node, wait_for_target
from harness.interface import RECORD, add_to_record, interface, run
from harness.tls import fetch, versioned

RELEASED = json.loads(RECORD.read_text())
STATE_1 = string.Template("""{
  "version": 1, "options": "$options",
  "target": {"url": "https://$target", "name": "vault-a", "confirmed": $confirmed},
  "cluster": {"id": "ours", "addresses": ["$target"], "single": false, "beside": ["other"]},
  "leaders": ["https://$past", "https://$target"], "disowned": []
}""")


@pytest.fixture(scope="module")
def current(binary):
    return interface(binary)


@pytest.mark.parametrize(
    "kind", ["flags", "variables", "routes", "json", "metrics", "log keys", "setup flags"])
def test_nothing_released_is_gone(current, kind):
    assert RELEASED[kind]
    assert set(RELEASED[kind]) - set(current[kind]) == set()


def test_the_recorder_adds_and_never_removes(tmp_path):
    record = tmp_path / "record.json"
    record.write_text(json.dumps({"flags": ["--both", "--old"], "rare log keys": ["by_hand"]}))
    found = {"flags": ["--both", "--new"], "routes": ["GET /"]}
    assert add_to_record(found, record) == ["flags: --new", "routes: GET /"]
    assert add_to_record(found, record) == []
    assert json.loads(record.read_text()) == {
        "flags": ["--both", "--new", "--old"], "rare log keys": ["by_hand"], "routes": ["GET /"]}


@pytest.mark.parametrize("name", RELEASED["client variables"])
def test_a_released_client_variable_is_still_read(binary, name):
    source = ["--vault-addr", "https://vault:8200"] if name.startswith("VAULT_") else ["-S"]
    scheme = "" if name == "CONSUL_HTTP_SSL" else "https://"
    base = {"CONSUL_HTTP_ADDR": f"{scheme}consul:8501"}
    plain = run(binary, "--check-config", *source, environment=base)
    assert plain[0] == 0
    # The program either reports this value as a setting, or complains of it.
    assert run(binary, "--check-config", *source, environment=base | {name: "/no\nsuch"}) != plain


def test_log_keys_that_one_run_cannot_show_are_still_written():
    assert set(RELEASED["rare log keys"]) - logkeys.written(logkeys.source()) == set()


def test_a_renamed_log_key_is_missed_although_json_has_that_word():
    source = logkeys.source()
    renamed, count = re.subn(r'"gap_ms": "', '"gap": "', source)
    assert count > 0 and '"gap_ms"' in renamed
    assert logkeys.written(source) - logkeys.written(renamed) == {"gap_ms"}


@pytest.mark.parametrize("version", ["1.2", "1.3"])
@pytest.mark.parametrize("age", [0, 1, 2])
def test_a_ticket_state_file_of_version_1_resumes_sessions(
    serving, certificates, tmp_path, version, age
):
    def private(name, content):
        (tmp_path / name).touch(mode=0o600)
        (tmp_path / name).write_bytes(content)
        return tmp_path / name

    # A key is a name (16 bytes), an AES key (32) and an HMAC key (32). The ticket comes from a
    # process that is given the key by other means, so that the writer of the state has no part.
    keys = [os.urandom(80) for _ in range(3)]
    context = versioned(certificates.client_context(), version)
    shared = private("shared", 3 * (base64.b64encode(keys[age]) + b"\n"))
    _, session, _ = fetch(serving("--ticket-key-file", shared), context)

    state = b"vault-redirector ticket keys 1" + int(time.time() - 60).to_bytes(8, "big")
    state += b"".join(keys)
    state += hashlib.sha256(state).digest()
    server = serving("--ticket-key-state", private("state", state))
    response, _, is_resumed = fetch(server, context, session)
    assert (response.status, is_resumed) == (307, True)


def test_a_state_file_of_version_1_gives_target_cluster_and_leaders(probing, fake_node, tmp_path):
    seed, past, target = (fake_node(is_silent=True) for _ in range(3))
    option = f"--vault-seed={seed.origin}"
    digest = 0xCBF29CE484222325  # FNV-1a
    for byte in option.encode():
        digest = (digest ^ byte) * 0x100000001B3 % 2**64
    (tmp_path / "state.json").write_text(STATE_1.substitute(
        options=f"{digest:x}", confirmed=int(time.time()) - 5, past=f"127.0.0.1:{past.port}",
        target=f"127.0.0.1:{target.port}"))
    server = probing(
        option, "--probe-timeout", "0.5", environment={"STATE_DIRECTORY": str(tmp_path)})
    wait_for_target(server, target.origin)
    past.cluster_id, past.leader, past.is_silent = "other", past.origin, False
    wait_for_node(server, past.origin, reason="the last cluster had several")

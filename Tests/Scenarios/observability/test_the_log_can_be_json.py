"""--log-format json: each line is a JSON object, whatever clients and Consul send."""

import json
import os
import random
import re
import subprocess

import pytest

from harness.consul import StandInConsul, entry
from harness.http import Connection
from harness.logkeys import numeric_keys, rows
from harness.metrics import wait_for_count

JSON = ("--log-format", "json")


def entries(run) -> list[dict]:
    """The lines, which must be valid UTF-8 and have the keys that are documented, each once."""
    found = []
    for line in run.log.read_bytes().splitlines():
        pairs = json.loads(line.decode(), object_pairs_hook=list)
        found.append(dict(pairs))
        assert len(found[-1]) == len(pairs)
    keys, numbers = rows().keys(), numeric_keys()
    for one in found:
        assert re.fullmatch(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}Z", one["ts"])
        assert list(one)[:4] == ["ts", "level", "event", "msg"] and one.keys() <= keys
        for key, value in one.items():
            assert isinstance(value, int if key in numbers else str), one
    return found


def test_what_clients_send(serving, dial):
    run = serving("-v", "-v", "--access-log", "on", *JSON, tls=False)
    chooser = random.Random(16)
    paths = ['/v1/a"b\\c', "/v1/" + 5000 * '"', "/v1/\x7f", "/v1/%00%0a{}:,"]
    paths += [
        "/" + "".join(chr(chooser.randrange(0x21, 0x100)) for _ in range(20)) for _ in range(200)]
    served = []
    for path in paths:
        with dial(run) as client:
            status = client.request("GET", path).status
            served += [path] if status == 307 else []
    assert paths[0] in served
    wait_for_count(run, "connections_active", 1)
    assert run.stop() == 0
    found = entries(run)
    requests = [one for one in found if one["event"] == "access" and one.get("path") != "/metrics"]
    assert len(requests) == len(paths)
    shown = [one["path"] for one in requests if "path" in one]
    assert len(shown) == len(served)
    for path, written in zip(served, shown):
        whole = path.split("?")[0].encode("latin-1").decode(errors="replace")
        assert written == whole or written.endswith("...") and whole.startswith(written[:-3])
    assert {"starting", "connection_closed", "listening"} <= {one["event"] for one in found}


def test_what_consul_sends(redirector):
    with StandInConsul() as consul:
        consul.set([entry('va"u\\lt\n\u202e-ä', checks=(('se"rf\t', "passing"),))])
        run = redirector(f"127.0.0.1:{consul.port}", "-I", "-v", *JSON)
        run.wait_for_event("active_node_changed")
        assert run.stop() == 0
    [change] = [one for one in entries(run) if one["event"] == "active_node_changed"]
    assert change["to"] == "http://127.0.0.1:8200"


def test_the_journal_gets_priorities(binary, tmp_path):
    """systemd tells a service the device and the inode of the journal's socket."""
    log = tmp_path / "journal"
    with log.open("wb") as file:
        status = os.fstat(file.fileno())
        process = subprocess.Popen(
            [binary, "-P", "0", *JSON, "127.0.0.1:1"], stdin=subprocess.DEVNULL, stderr=file,
            env={"JOURNAL_STREAM": f"{status.st_dev}:{status.st_ino}"})
    try:
        from harness.polling import wait_until
        wait_until("a warning", lambda: "discovery_failed" in log.read_text())
    finally:
        process.kill()
        process.wait()
    levels = {"info": "<6>", "warning": "<4>"}
    for line in log.read_text().splitlines():
        assert line.startswith(levels[json.loads(line[3:])["level"]]), line


@pytest.mark.parametrize("format", ["logfmt", "json"])
def test_an_error_of_the_start_is_plain_text(binary, format):
    done = subprocess.run(
        [binary, "--log-format", format, "--bind", "192.0.2.1", "127.0.0.1:1"], capture_output=True,
        text=True, timeout=60)
    assert done.returncode == 71
    [line] = done.stderr.splitlines()
    assert line.startswith("vault-redirector: --bind")

"""--state-file: the target, the cluster and past leaders survive a restart."""

import json
import os
import resource
import subprocess
import time

import pytest

from harness.consul import entry
from harness.discovery import (
    assert_target_stays, logged, wait_for_reason, wait_for_target, was_target)
from harness.polling import wait_until

OURS, OTHER = "11111111-aaaa-4aaa-8aaa-111111111111", "22222222-bbbb-4bbb-8bbb-222222222222"
A, B = "https://vault-a:8200", "https://vault-b:8200"


@pytest.fixture
def file(tmp_path):
    (tmp_path / "state").mkdir()
    return tmp_path / "state/state.json"


@pytest.fixture
def saved(watch, consul, file):
    """`file`, as a run leaves it that had the target A."""
    consul.set([entry("vault-a")])
    run = watch("--state-file", file)
    wait_for_target(run, A)
    stop(run)
    return file


def stop(run):
    run.close()
    assert run.run.stop() == 0


def wait_for_saved(file, origin: str):
    def url() -> str | None:
        return json.loads(file.read_text()).get("target", {}).get("url")

    wait_until(f"{origin} in the file", lambda: file.exists() and url() == origin)


def assert_has_no_target(run):
    run.run.wait_for_event("discovery_failed")
    assert run.origin() is None and not logged(run, "active_node_changed")


def test_it_is_written_on_a_change_and_at_a_stop_without_secrets(watch, consul, file, tmp_path):
    consul.set([entry("vault-a")])
    run = watch(environment={
        "STATE_DIRECTORY": f"{file.parent}:{tmp_path}", "CONSUL_HTTP_TOKEN": "s3cret"})
    wait_for_saved(file, A)
    consul.set([entry("vault-b")])
    wait_for_saved(file, B)
    file.unlink()
    stop(run)
    assert os.listdir(file.parent) == [file.name]
    assert B in file.read_text() and "s3cret" not in file.read_text()
    assert not logged(run, "state_file_ignored")


def test_the_saved_target_waits_for_the_first_query(watch, consul, saved):
    consul.delay = 0.3
    consul.set([entry("vault-b")])
    run = watch("--state-file", saved)
    wait_for_target(run, B)
    assert not was_target(run, A)


def test_restarts_during_an_outage_keep_the_target_until_the_stale_limit(
    watch, consul, saved, clock
):
    consul.refuse()
    words = "--state-file", saved, "--stale-limit", "3600"
    for seconds in (1800, 3560):
        clock.skip_to(seconds)
        run = watch(*words, environment=clock.environment)
        wait_for_target(run, A)
        assert run.metrics()("discovery_confirmation_age_seconds") >= seconds
        if seconds == 1800:
            stop(run)
    clock.skip_to(3600)
    run.run.wait_for_event("discovery_expired")
    assert run.origin() is None
    stop(run)
    assert_has_no_target(watch(*words, environment=clock.environment))


@pytest.mark.parametrize("is_trusted", [True, False])
def test_an_unverified_target_has_to_pass_a_probe(
    watch, consul, fake_node, certificates, file, is_trusted
):
    node = fake_node()
    consul.set([entry("vault-a", port=node.port)])
    run = watch("-I", "--state-file", file)
    wait_for_target(run, node.origin)
    stop(run)
    consul.refuse()
    trust = ["--vault-cacert", certificates.ca] if is_trusted else []
    # Without our CA, each probe first loads the system's CAs, which takes a busy machine seconds.
    run = watch("-I", "--state-file", file, "--verify-target", "--probe-timeout", "60", *trust)
    if is_trusted:
        wait_for_target(run, node.origin)
    else:
        run.run.wait_for_line(lambda line: "node_unusable" in line or "active_node_changed" in line)
        assert_has_no_target(run)


def test_an_active_saved_node_serves_before_a_hanging_consul_has_failed(
    watch, consul, fake_node, certificates, file
):
    node = fake_node()
    consul.set([entry("vault-a", port=node.port)])
    options = ("-I", "--state-file", file, "--verify-target", "--vault-cacert", certificates.ca)
    run = watch(*options)
    wait_for_target(run, node.origin)
    stop(run)
    consul.hang()
    began = time.monotonic()
    run = watch(*options)
    wait_for_target(run, node.origin)
    print(f"start beside a hanging Consul: {time.monotonic() - began:.2f} s")
    assert not logged(run, "discovery_failed")


def test_allow_target_is_checked_again(watch, consul, saved):
    consul.refuse()
    assert_has_no_target(watch("--state-file", saved, "--allow-target", "vault-b"))


@pytest.mark.parametrize("flag", ["--vault-addr", "--vault-seed"])
@pytest.mark.parametrize(("arguments", "is_used"), [
    ([], True), (["--cluster-id", OURS], True), (["--cluster-id", OTHER], False),
    (["--allow-target", "vault.test"], False)], ids=["same", "our ID", "other ID", "not allowed"])
def test_the_saved_target_is_used_when_all_probes_fail(
    probing, fake_node, file, flag, arguments, is_used
):
    seed, leader = (fake_node(status, cluster_id=OURS) for status in (429, 200))
    seed.leader = leader.leader = leader.origin
    words = "--state-file", file, flag, f"{seed.origin},{leader.origin}"
    run = probing(*words)
    wait_for_target(run, leader.origin)
    stop(run)
    seed.is_silent = leader.is_silent = True
    run = probing(*words, *arguments, "--probe-timeout", "0.2")
    if is_used:
        wait_for_target(run, leader.origin)
    else:
        assert_has_no_target(run)


@pytest.mark.parametrize("flag", ["--vault-addr", "--vault-seed"])
def test_a_restart_keeps_the_cluster(probing, fake_node, file, flag):
    a, b, stray = nodes = [
        fake_node(status, cluster_id=name) for status, name in
        ((200, OURS), (429, OURS), (200, OTHER))]
    a.leader, b.leader, stray.leader = a.origin, a.origin, stray.origin
    words = "--state-file", file, "--probe-interval", "0.1"
    words += flag, ",".join(node.origin for node in nodes)
    run = probing(*words)
    wait_for_target(run, a.origin)
    assert_target_stays(run, a.origin, *nodes)
    stop(run)
    a.status = b.status = 503
    run = probing(*words)
    wait_for_reason(run, "the last cluster had several")
    assert_target_stays(run, None, stray)
    a.status = 200
    wait_for_target(run, a.origin)
    assert not was_target(run, stray.origin)


def test_a_restart_keeps_past_leaders_as_seeds(probing, fake_node, file):
    seed, old, new = (fake_node(status, cluster_id=OURS) for status in (429, 200, 429))
    seed.leader = old.leader = old.origin
    words = "--state-file", file, "--vault-seed", seed.origin
    run = probing(*words)
    wait_for_target(run, old.origin)
    stop(run)
    seed.status, old.status, new.status = 503, 429, 200
    old.leader = new.leader = new.origin
    run = probing(*words)
    wait_for_target(run, new.origin)
    assert not was_target(run, old.origin)


@pytest.mark.parametrize(("change", "arguments", "reason"), [
    (lambda text: text[:len(text) // 2], [], "damaged"),
    (lambda text: json.dumps({**json.loads(text), "version": 2}), [], "version 2"),
    pytest.param(
        lambda text: text + " " * (1 << 20), [], "too large",
        marks=pytest.mark.no_sanitizer("its input is too large for an instrumented build")),
    (str, ["--datacenter", "dc2"], "other discovery options"),
    (lambda text: "", [], "damaged"),
    (lambda text: text[:5], [], "damaged"),
    (lambda text: "\0" * len(text), [], "damaged"),
    (lambda text: "xxxx" + text[4:], [], "damaged"),
], ids=["damaged", "newer", "large", "other options", "empty", "short", "zeros", "bad start"])
def test_an_unusable_file_is_a_warning_and_is_replaced(
    watch, consul, saved, change, arguments, reason
):
    saved.write_text(change(saved.read_text()))
    consul.status(500)
    run = watch("--state-file", saved, *arguments)
    assert_has_no_target(run)
    [line] = logged(run, "state_file_ignored")
    assert "level=warn" in line and reason in line
    consul.set([entry("vault-b")])
    wait_for_target(run, B)
    stop(run)
    wait_for_saved(saved, B)


@pytest.mark.parametrize("text", [None, '{"version": 1}', '{"cluster": {"name": "a"}}'])
def test_another_file_is_never_replaced(watch, consul, certificates, file, text):
    text = text or certificates.key.read_text()
    file.write_text(text)
    consul.set([entry("vault-a")])
    run = watch("--state-file", file)
    wait_for_target(run, A)
    stop(run)
    assert file.read_text() == text
    [line] = logged(run, "state_file_failed")
    assert "other content" in line


def test_check_config_warns_about_a_wrong_path(binary, certificates, saved):
    for file, warns in ((saved, False), (certificates.key, True), (saved.parent / "no/file", True)):
        result = subprocess.run(
            [binary, "--check-config", "--state-file", file, "127.0.0.1:1"],
            capture_output=True, text=True, timeout=60, check=True)
        assert ("warning: --state-file" in result.stdout) == warns


@pytest.mark.parametrize("kind", ["no directory", "directory", "fifo"])
def test_an_unwritable_file_is_one_warning(watch, consul, file, kind):
    {"no directory": file.parent.rmdir, "directory": file.mkdir,
     "fifo": lambda: os.mkfifo(file)}[kind]()
    consul.set([entry("vault-a")])
    run = watch("--state-file", file)
    wait_for_target(run, A)
    stop(run)
    [line] = logged(run, "state_file_failed")
    assert "level=warn" in line and not file.is_file()


def test_a_former_target_is_removed_even_if_no_byte_can_be_written(watch, consul, saved):
    run = watch("--state-file", saved)
    wait_for_target(run, A)
    resource.prlimit(run.run.process.pid, resource.RLIMIT_FSIZE, (0, 0))
    consul.set([entry("vault-b")])
    wait_for_target(run, B)
    stop(run)
    assert saved.read_text() == ""
    consul.status(500)
    assert_has_no_target(watch("--state-file", saved))


@pytest.mark.parametrize("command", ["--diagnose", "--print-target", "--check-config"])
def test_commands_never_write_it(binary, consul, saved, fake_node, command):
    consul.set([entry("vault-b", port=fake_node(tls=False).port)])
    before = saved.read_bytes(), saved.stat().st_ino
    for file in (saved, saved.with_name("new.json")):
        result = subprocess.run(
            [binary, command, "--bind", "127.0.0.1", "-P", "0", "--state-file", file, "-I",
             consul.address], capture_output=True, text=True, timeout=60)
        assert result.returncode == 0, result.stdout + result.stderr
    assert (saved.read_bytes(), saved.stat().st_ino) == before
    assert os.listdir(saved.parent) == [saved.name]

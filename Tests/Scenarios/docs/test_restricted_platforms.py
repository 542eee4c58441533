"""The scenarios pass in the README's image and in an operator's shell. No skip hides a fault."""

import os
import pathlib
import re
import subprocess
import sys
import tempfile
from xml.etree import ElementTree

import pytest

from harness import rights
from harness.certs import REPOSITORY

SUITE = REPOSITORY / "Tests/Scenarios"
TOKEN = "the-reader-s-own-token"
OPERATOR_S_SHELL = {
    "VAULT_TOKEN": TOKEN, "BAO_TOKEN": TOKEN, "CONSUL_HTTP_TOKEN": TOKEN, "NOMAD_TOKEN": TOKEN,
    "AWS_SECRET_ACCESS_KEY": TOKEN, "https_proxy": f"http://reader:{TOKEN}@127.0.0.1:1",
    "CONSUL_HTTP_SSL": "true", "CDPATH": ".:/tmp", "LC_ALL": "C", "TZ": "JST-9"}
# Between them, these meet each right that such a container lacks.
SELECTION = [
    "cli/test_every_flag_is_read_from_the_environment.py",
    "cli/test_first_day_messages.py",
    "cli/test_it_listens_where_it_is_told.py",
    "cli/test_options_fail_closed.py::test_a_stop_during_the_start_ends_it",
    "cli/test_pause_command.py::test_a_standby_holds_nobody",
    "cli/test_the_backlog_is_the_kernels_unless_told.py",
    "cli/test_the_command_line_is_read_without_proc.py",
    "discovery/test_no_lookup_waits_for_tcp.py",
    "docs/test_metrics_are_described_in_one_place.py",
    "docs/test_restricted_platforms.py::test_the_probes_agree_with_the_daemon",
    "http/test_a_client_that_never_reads_is_bounded.py::test_it_is_closed[plain]",
    "http/test_nothing_of_a_client_is_left_in_memory.py",
    "lifecycle/test_its_own_user_cannot_look_into_it.py",
    "lifecycle/test_sockets_that_systemd_hands_over_are_served.py",
    "passthrough/test_passthrough_proxy_protocol.py::test_the_header_has_both_addresses",
    "tls/test_a_hello_holds_no_more_than_a_clients.py::test_names_of_cas_are_not_kept",
    "tls/test_clients_resume_after_a_restart.py::test_a_full_disk_stops_nothing"]
SHARED_FIXTURE = f"""
import subprocess
import pytest
from harness.environment import FOR_DOWNLOADS

@pytest.fixture(scope="session")
def inherited():
    return subprocess.check_output("umask; env", shell=True, text=True)

def test_it(inherited):
    assert inherited.startswith("0022") and "{TOKEN}" not in inherited
    assert "https_proxy" in FOR_DOWNLOADS
"""


def run_pytest(directory, *arguments, prefix=()):
    """Runs it in an operator's shell, requires success, and returns the report."""
    report = directory / "report.xml"
    # Below `directory`, the path of a Unix socket could exceed its limit of 107 bytes.
    with tempfile.TemporaryDirectory() as scratch:
        subprocess.run(
            [*prefix, sys.executable, "-m", "pytest", "-q", "-c", SUITE / "pytest.ini",
             "--basetemp", scratch, "--junitxml", report, *arguments],
            cwd=SUITE, env=os.environ | OPERATOR_S_SHELL, umask=0o077, check=True)
    return report


def closing_lines(*reports):
    arguments = [f"{report.stem}={report}" for report in reports]
    return subprocess.check_output(
        [sys.executable, REPOSITORY / "scripts/lib/count.py", *arguments], text=True)


@pytest.mark.slow
@pytest.mark.ci
@rights.NETWORK_SYSCTL.mark
def test_root_in_a_container_skips_only_what_it_cannot_do(tmp_path):
    report = run_pytest(tmp_path, *SELECTION, prefix=(sys.executable, "-m", "harness.container"))
    cases = list(ElementTree.parse(report).iter("testcase"))
    skipped = [case.get("name") for case in cases if case.find("skipped") is not None]
    passed = {case.get("name") for case in cases} - set(skipped)
    assert set(skipped) >= {
        "test_an_option_counts", "test_a_full_disk_stops_nothing",
        "test_no_other_program_would_get_them", "test_ipv6_any_alone_takes_no_ipv4",
        "test_names_of_cas_are_not_kept[answered]"}
    assert passed >= {
        "test_a_server_starts_from_variables_alone", "test_it_is_closed[plain]",
        "test_an_unreadable_key_names_the_command_that_fixes_it", "test_nothing_is_to_be_seen"}

    closing = closing_lines(report)
    counts = re.findall(r"(?m)^(\d+) skipped for lack of ", closing)
    assert len(counts) == 2 and sum(map(int, counts)) == len(skipped), closing
    assert "--privileged" in closing


def test_no_remedy_is_offered_for_a_test_that_another_step_ran(tmp_path):
    def report(step, **tests):
        path = tmp_path / f"{step}.xml"
        cases = [f"<testcase name='{name}'>{body}</testcase>" for name, body in tests.items()]
        path.write_text(f"<testsuite>{''.join(cases)}</testsuite>")
        return path

    skip = "<skipped message='platform lacks the right to make a container'/>"
    closing = closing_lines(
        report("as-root", runs_once="", never_runs=skip),
        report("without-root", runs_once=skip, never_runs=skip))
    assert re.findall(r"(?m)^(\d+) skipped for lack of rights", closing) == ["1"]
    assert closing.endswith("1 passed, 0 failed, 3 skipped\n")


@pytest.mark.parametrize("workers", ["0", "1"])
def test_a_shared_fixture_inherits_nothing_from_the_shell(tmp_path, workers):
    (tmp_path / "test_it.py").write_text(SHARED_FIXTURE)
    run_pytest(
        tmp_path, "-p", "xdist", "-n", workers, "--confcutdir", tmp_path, tmp_path / "test_it.py")


def is_permitted(action):
    try:
        action()
    except PermissionError:
        return False
    return True


def test_the_probes_agree_with_the_daemon(redirector):
    process = pathlib.Path(f"/proc/{redirector('--bind', '127.0.0.1', '127.0.0.1:1').pid}")
    assert rights.INSPECT.is_available == is_permitted(lambda: open(process / "mem").close())
    assert rights.COUNT_DESCRIPTORS.is_available == is_permitted(lambda: os.listdir(process / "fd"))


def test_a_missing_tool_is_no_reason_to_skip():
    """Not with `require`, whose skip would hide the fault."""
    right = rights.Right("a right", lambda: subprocess.run(["/no/such/tool"]))
    with pytest.raises(FileNotFoundError):
        _ = right.obstacle

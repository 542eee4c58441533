"""Flawed TLS files cause a warning with file and reason at the start, and are still served.

A flaw is what clients may refuse, or a key that other users can read.
"""

import datetime

import pytest

from harness.authority import Authority, join
from harness.log import event
from harness.tls import leaf, leaf_of, client_context

DAYS = datetime.timedelta(days=1)


@pytest.fixture(scope="module")
def pki(tmp_path_factory):
    directory = tmp_path_factory.mktemp("flaws")
    root = Authority(directory / "root")
    return root, Authority(directory / "between", "Between", issuer=root)


# The options of the leaf, the parts after it in the file, the mode of the key, and the words
# logged.
FLAWS = {
    "future": (
        {"start": DAYS, "end": 9 * DAYS}, ("between",), 0o600,
        "`CN=localhost` is not valid before "),
    "key": (
        {}, ("between",), 0o644,
        "every user can read or change this secret (mode 0644): "),
}


@pytest.mark.parametrize("flaw", FLAWS)
def test_a_flaw(serving, pki, tmp_path, flaw):
    options, parts, mode, words = FLAWS[flaw]
    root, between = pki
    files = {"between": between.certificate}
    pair = between.issue(**options)
    chain = join(tmp_path / "chain.pem", pair.certificate, *(files[part] for part in parts))
    pair.key.chmod(mode)
    run = serving("-c", chain, "-k", pair.key, tls=False)
    path = pair.key if flaw == "key" else chain
    line = run.wait_for_line(event("tls_file_warning", f"{path}: "))
    assert "level=warning" in line and words in line
    # No other line names these files.
    told = [line for line in run.lines if f"{tmp_path}" in line or f"{pair.key}" in line]
    assert told == [line]
    context = client_context(root.certificate)
    context.check_hostname = False
    context.verify_mode = 0
    assert leaf(run, context) == leaf_of(chain)


def test_files_without_a_flaw_are_no_warning(serving, pki, tmp_path):
    root, between = pki
    pair = between.issue()
    chain = join(tmp_path / "chain.pem", pair.certificate, between.certificate)
    run = serving("-c", chain, "-k", pair.key, tls=False)
    assert leaf(run, client_context(root.certificate)) == leaf_of(chain)
    run.stop()
    warnings = [line for line in run.lines if "level=warning" in line]
    assert warnings == []

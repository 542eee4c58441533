"""scripts/demo runs to its end."""

import os
import re
import subprocess

import pytest

from harness.certs import REPOSITORY


@pytest.mark.slow
def test_the_planned_stop_fails_no_write(binary):
    run = subprocess.run(
        [REPOSITORY / "scripts/demo"], env={**os.environ, "REDIRECTOR_BINARY": binary},
        stdin=subprocess.DEVNULL, capture_output=True, text=True)
    print(run.stdout, run.stderr)
    assert run.returncode == 0
    planned_stop, _crash = re.findall(r"\d+ writes, (\d+) failed", run.stdout)
    assert planned_stop == "0"

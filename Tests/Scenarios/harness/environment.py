"""A pytest plugin that gives every process of the tests the same environment, in any shell.

It keeps only the variables that are listed here, so the caller's tokens, proxies and settings for
Vault or Consul reach no test. It acts before a test file is imported, and so before any fixture.
"""

import os
import time

import pytest

KEPT_NAMES = frozenset({
    "HOME", "LOGNAME", "TMPDIR", "USER",
    # Where the tools are.
    "CONSUL_BIN", "GOROOT", "JAVA_HOME", "LD_LIBRARY_PATH", "PATH", "VAULT_BIN",
    # Settings for the tests.
    "ASAN_OPTIONS", "LSAN_OPTIONS", "STREAMS_SEED", "TSAN_OPTIONS"})
KEPT_PREFIXES = ("PYENV_", "PYTEST_", "PYTHON", "REDIRECTOR_", "SWIFTLY_")

# Only for a command that installs a tool: it may need the caller's proxy, mirror and CAs.
FOR_DOWNLOADS = dict(os.environ)


@pytest.hookimpl(tryfirst=True)
def pytest_collection() -> None:
    """Parallel workers have started by now, so each has its own `FOR_DOWNLOADS`."""
    for name in list(os.environ):
        if name not in KEPT_NAMES and not name.startswith(KEPT_PREFIXES):
            del os.environ[name]
    os.environ["LANG"] = "C.UTF-8"
    time.tzset()
    os.umask(0o022)

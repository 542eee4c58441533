"""In a chroot without /proc, Swift's runtime finds no arguments: TLS would be left out silently."""

import subprocess

import pytest

from harness import rights

pytestmark = pytest.mark.no_sanitizer("the sanitizer needs /proc")


@rights.BUBBLEWRAP.mark
def test_an_option_counts(binary):
    done = subprocess.run(
        ["bwrap", "--ro-bind", "/", "/", "--dev", "/dev", "--tmpfs", "/proc", binary,
         "-S", "-c", "/no/chain", "-k", "/no/key", "127.0.0.1:1"],
        capture_output=True, text=True, timeout=60)
    assert done.returncode == 66 and "/no/key" in done.stderr, done.stderr

"""Someone who has configured nothing yet gets the short help."""

import subprocess

import pytest


@pytest.mark.parametrize("arguments", [[], ["help"]])
def test_it_is_printed_with_the_exit_code_of_a_usage_error(binary, arguments):
    short_help = subprocess.check_output([binary, "-h"], text=True, timeout=60)
    result = subprocess.run([binary, *arguments], capture_output=True, text=True, timeout=60)
    assert result.returncode == 64
    assert short_help in result.stdout

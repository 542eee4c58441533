"""Runs the binary with conda-forge's glibc and libcurl in place of this host's."""

import pathlib
import re
import subprocess

from .certs import REPOSITORY


def tool(name):
    path = (REPOSITORY / ".tools" / name).resolve()
    assert path.is_dir(), f"no {path}: run scripts/test --tier packaging"
    return path


def prefix_with(libcurl, binary):
    """The command prefix that runs a program with glibc 2.34, and with none of this host's."""
    [glibc] = tool("glibc-2.34").glob("*/sysroot/lib64")
    [program] = glibc.glob("ld-linux*")
    directories = (glibc, tool(libcurl) / "lib")
    prefix = (str(program), "--inhibit-cache", "--library-path", ":".join(map(str, directories)))
    listed = subprocess.check_output([*prefix, "--list", binary], text=True)
    loaded = {pathlib.Path(path).resolve().parent for path in re.findall(r"=> (/\S+)", listed)}
    assert loaded == {directory.resolve() for directory in directories}
    return prefix

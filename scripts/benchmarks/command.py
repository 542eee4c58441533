"""What the command lines of scripts/bench and scripts/compare share."""

import argparse
import os
import pathlib
import subprocess
import sys
from collections.abc import Callable, Collection

BUILD = pathlib.Path(__file__).parents[1] / "build"


def names(known: Collection[str]) -> Callable[[str], list[str]]:
    """The type of an option that lists some of these names."""

    def parse(text: str) -> list[str]:
        if unknown := [name for name in text.split(",") if name not in known]:
            raise argparse.ArgumentTypeError(f"no {unknown[0]} here, only {','.join(known)}")
        return text.split(",")

    return parse


def executable(text: str) -> pathlib.Path:
    """The type of an option that names a program."""
    path = pathlib.Path(text).resolve()
    if not path.is_file() or not os.access(path, os.X_OK):
        raise argparse.ArgumentTypeError(f"{text} is not an executable file")
    return path


def build_ours() -> None:
    """Builds the release binary, unless REDIRECTOR_BINARY names one."""
    if not os.environ.get("REDIRECTOR_BINARY"):
        print("Building the release binary.", file=sys.stderr)
        built = subprocess.run([BUILD], stdout=subprocess.PIPE, text=True)
        if built.returncode:
            sys.exit(built.stdout + "the build failed")
        os.environ["REDIRECTOR_BINARY"] = built.stdout.splitlines()[-1]

"""The versions of this program."""

import fcntl
import re

from . import handbook

# The newest comes first.
IN_CHANGELOG = re.findall(r"(?m)^## (\d\S+) ", handbook.text("changelog"))
PREVIOUS = (handbook.REPOSITORY / "scripts/lib/previous-release").read_text().split()[0]
# scripts/test builds the previous release there, beside the tests that do not need it.
PREVIOUS_CHECKOUT = handbook.REPOSITORY / ".build/old-release"


def wait_for_previous_package() -> None:
    with PREVIOUS_CHECKOUT.with_suffix(".lock").open("a") as lock:
        fcntl.flock(lock, fcntl.LOCK_SH)

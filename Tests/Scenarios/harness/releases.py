"""The versions of this program."""

import re

from . import handbook

# The newest comes first.
IN_CHANGELOG = re.findall(r"(?m)^## (\d\S+) ", handbook.text("changelog"))
PREVIOUS = (handbook.REPOSITORY / "scripts/lib/previous-release").read_text().split()[0]

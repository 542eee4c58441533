"""Outside text is sanitized on its way to the log, and our own messages may travel with it."""

import re

from harness import handbook

# The status page is HTML, and the other two files only read such characters.
EXEMPT = {"StatusReport+Page.swift", "StatusReport+Style.swift", "Quantities.swift",
          "Environment.swift"}


def test_no_message_has_a_character_that_the_log_replaces():
    paths = [path for path in (handbook.REPOSITORY / "Sources").rglob("*.swift")
             if path.name not in EXEMPT]
    assert paths
    found = [f"{path.name}: {line.strip()}" for path in paths
             for line in path.read_text().splitlines()
             if not re.sub(r"(^|\s)//.*", "", line).isascii()]
    assert found == []

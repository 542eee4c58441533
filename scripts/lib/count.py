"""Adds up JUnit reports: prints a line for each, and then `N passed, N failed[, N skipped]`.

    count.py NAME=REPORT ...

A report that cannot be read counts as one failure. The exit code is 1 if a test failed, or if no
test ran. Without root, the line before the last says how many tests were skipped for that.
"""

import os
import re
import sys
import xml.etree.ElementTree


def count(report: str) -> tuple[int, int, int]:
    """The numbers of passed, failed and skipped tests in one report."""
    passed = failed = skipped = 0
    for case in xml.etree.ElementTree.parse(report).iter("testcase"):
        tags = {child.tag for child in case}
        if tags & {"failure", "error"}:
            failed += 1
        elif "skipped" in tags:
            skipped += 1
        else:
            passed += 1
    return passed, failed, skipped


def skipped_for_root(report: str) -> int:
    """Includes tests that need namespaces, which many systems allow only to root."""
    skips = xml.etree.ElementTree.parse(report).iter("skipped")
    reason = re.compile(r"platform lacks (root|(\w+ )?namespaces)")
    return sum(bool(reason.search(skip.get("message", ""))) for skip in skips)


def closing_line(passed: int, failed: int, skipped: int) -> str:
    return f"{passed} passed, {failed} failed" + (f", {skipped} skipped" if skipped else "")


def main() -> int:
    total, need_root = (0, 0, 0), 0
    for argument in sys.argv[1:]:
        name, report = argument.split("=", 1)
        try:
            counts = count(report)
            need_root += skipped_for_root(report)
        except (OSError, xml.etree.ElementTree.ParseError):
            print(f"{name}: no report: the build or the run failed")
            counts = (0, 1, 0)
        print(f"{name}: {closing_line(*counts)}")
        total = tuple(map(sum, zip(total, counts)))
    if need_root and os.geteuid() != 0:
        print(f"{need_root} skipped for lack of root; run as root to include them")
    print(closing_line(*total))
    return 1 if total[1] or not total[0] else 0


if __name__ == "__main__":
    sys.exit(main())

"""Adds up JUnit reports: prints a line for each, and then `N passed, N failed[, N skipped]`.

    count.py NAME=REPORT ...

A report that cannot be read counts as one failure. The exit code is 1 if a test failed, or if no
test ran. The lines before the last say how many tests were skipped for lack of rights or IPv6.
"""

import sys
import xml.etree.ElementTree

# By the reasons that Tests/Scenarios/harness/rights.py gives.
REMEDIES = {
    "platform lacks the right": (
        "rights; to include them, run as root, and start a container with --privileged"),
    "platform lacks IPv6": (
        "IPv6; to include them, enable ::1, in Docker with"
        " --sysctl net.ipv6.conf.all.disable_ipv6=0"),
}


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


def skip_reasons(report: str) -> list[str]:
    """pytest gives a reason as an attribute, and Swift Testing as text."""
    skips = xml.etree.ElementTree.parse(report).iter("skipped")
    return [skip.get("message") or skip.text or "" for skip in skips]


def closing_line(passed: int, failed: int, skipped: int) -> str:
    return f"{passed} passed, {failed} failed" + (f", {skipped} skipped" if skipped else "")


def main() -> int:
    total = (0, 0, 0)
    reasons: list[str] = []
    for argument in sys.argv[1:]:
        name, report = argument.split("=", 1)
        try:
            counts = count(report)
            reasons += skip_reasons(report)
        except (OSError, xml.etree.ElementTree.ParseError):
            print(f"{name}: no report: the build or the run failed")
            counts = (0, 1, 0)
        print(f"{name}: {closing_line(*counts)}")
        total = tuple(map(sum, zip(total, counts)))
    for cause, remedy in REMEDIES.items():
        if skipped := sum(cause in reason for reason in reasons):
            print(f"{skipped} skipped for lack of {remedy}")
    print(closing_line(*total))
    return 1 if total[1] or not total[0] else 0


if __name__ == "__main__":
    sys.exit(main())

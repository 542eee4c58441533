"""Adds up JUnit reports: prints a line for each, and then `N passed, N failed[, N skipped]`.

    count.py [--status STATUS] NAME=REPORT ...

A report that cannot be read counts as one failure. So does a run without a failed test, if no test
passed or if STATUS is not 0, as after a compile error. The exit code is 1 if there is a failure.
The lines before the last say how many tests ran in no report, for lack of rights or IPv6.
"""

import argparse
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


def skip_reasons(reports: list[str]) -> list[str]:
    """A reason for each test that ran in no report. CI repeats some tests with fewer rights."""
    ran: set[str] = set()
    reasons: dict[str, str] = {}
    for report in reports:
        for case in xml.etree.ElementTree.parse(report).iter("testcase"):
            test = f"{case.get('classname')}.{case.get('name')}"
            skip = case.find("skipped")
            if skip is None:
                ran.add(test)
            else:
                # pytest gives a reason as an attribute, and Swift Testing as text.
                reasons[test] = skip.get("message") or skip.text or ""
    return [reason for test, reason in reasons.items() if test not in ran]


def closing_line(passed: int, failed: int, skipped: int) -> str:
    return f"{passed} passed, {failed} failed" + (f", {skipped} skipped" if skipped else "")


def main() -> int:
    parser = argparse.ArgumentParser()
    parser.add_argument("--status", type=int, default=0)
    parser.add_argument("reports", nargs="*")
    arguments = parser.parse_args()
    total = (0, 0, 0)
    readable: list[str] = []
    for argument in arguments.reports:
        name, report = argument.split("=", 1)
        try:
            counts = count(report)
            readable.append(report)
        except (OSError, xml.etree.ElementTree.ParseError):
            print(f"{name}: no report: the build or the run failed")
            counts = (0, 1, 0)
        print(f"{name}: {closing_line(*counts)}")
        total = tuple(map(sum, zip(total, counts)))
    reasons = skip_reasons(readable)
    for cause, remedy in REMEDIES.items():
        if skipped := sum(cause in reason for reason in reasons):
            print(f"{skipped} skipped for lack of {remedy}")
    passed, failed, skipped = total
    if not failed and (arguments.status or not passed):
        print("a step failed outside the tests: see above" if arguments.status else "no test ran")
        failed = 1
    print(closing_line(passed, failed, skipped))
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())

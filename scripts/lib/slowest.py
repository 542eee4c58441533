"""Prints the ten test files whose tests took longest, with their fixtures.

    slowest.py DIRECTORY    which has JUnit reports

Unit tests are left out. Swift Testing starts all of them at once, so their times are mostly waits.
"""

import collections
import pathlib
import sys
import xml.etree.ElementTree


def main() -> None:
    seconds: dict[str, float] = collections.defaultdict(float)
    for report in pathlib.Path(sys.argv[1]).glob("*.xml"):
        try:
            suites = xml.etree.ElementTree.parse(report)
        except xml.etree.ElementTree.ParseError:
            continue  # count.py reports that.
        for case in suites.findall("testsuite[@name='pytest']/testcase"):
            path = case.get("classname", "").replace(".", "/")
            seconds[f"{path}.py"] += float(case.get("time", 0))
    if seconds:
        print("The slowest test files:")
    for path in sorted(seconds, key=seconds.__getitem__, reverse=True)[:10]:
        print(f"{seconds[path]:5.0f} s  {path}")


if __name__ == "__main__":
    main()

"""A message that names a section of the manual names one that exists."""

import re

from harness import handbook


def test_each_cited_section_exists():
    cited = set()
    for path in (handbook.REPOSITORY / "Sources").rglob("*.swift"):
        source = re.sub(r'"\s+\+ "', "", path.read_text())
        for titles, page in re.findall(r'((?:\\"[^"\n]+\\"(?: and )?)+) in ([\w-]+)\.md', source):
            cited |= {(page, title) for title in re.findall(r'\\"([^"]+)\\"', titles)}
    assert ("prepare", "Add a registration block") in cited
    assert [(page, title) for page, title in cited if title not in handbook.sections(page)] == []

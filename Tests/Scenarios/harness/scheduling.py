"""A pytest plugin that spreads the tier packaging over the workers, with `--dist loadgroup`.

The tests of a file stay together and in order, unless the file has a site for each parameter, or
is marked `independent`. The longest files start first, so that the workers end together.
"""

import pytest

LONGEST_FIRST = (
    "test_aws_", "test_production_setup.py", "test_guide_", "test_classic_deployment.py",
    "test_ansible.py")


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    # xdist sets this option in its workers, and reads the marks in its own hook.
    if not config.getoption("loadgroup", False):
        return
    items.sort(key=rank)
    for item in items:
        if not item.get_closest_marker("independent"):
            item.add_marker(pytest.mark.xdist_group(group_of(item)))


def rank(item: pytest.Item) -> int:
    matches = [item.path.name.startswith(prefix) for prefix in LONGEST_FIRST]
    return [*matches, True].index(True)


def group_of(item: pytest.Item) -> str:
    parameters = item.callspec.params if hasattr(item, "callspec") else {}
    return f"{item.path.stem}-{parameters['site']}" if "site" in parameters else item.path.stem

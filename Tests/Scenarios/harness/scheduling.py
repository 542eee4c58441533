"""A pytest plugin that spreads the tier packaging over the workers, with `--dist loadgroup`.

The tests of a file stay together and in order, unless the file has a site for each parameter, or
is marked `independent`. The longest files start first, so that the workers end together.
"""

import os

import pytest

LONGEST_FIRST = (
    "test_aws_", "test_production_setup.py", "test_guide_", "test_classic_deployment.py",
    "test_ansible.py")


def is_grouping_worker(config: pytest.Config) -> bool:
    """xdist sets this option only in its workers."""
    return bool(config.getoption("loadgroup", False))


def pytest_configure(config: pytest.Config) -> None:
    """Linux shares the CPU among sessions first, and each container has its own. In one session,
    the clients of all tests would share as much as one container gets, and their calls be late."""
    if is_grouping_worker(config):
        os.setsid()


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """It comes before xdist's hook, which reads the marks."""
    if not is_grouping_worker(config):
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

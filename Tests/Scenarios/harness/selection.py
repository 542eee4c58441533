"""A pytest plugin that chooses the scenarios, and tells scripts/test what they need.

Without `-m`, a test of a tier runs only if its file is named. A path may be relative to
Tests/Scenarios. With `--sanitized`, tests that are marked `no_sanitizer` are left out.
"""

import pathlib

import pytest

TIERS = frozenset({"vault", "systemd", "slow", "clients", "packaging", "rivals"})


def pytest_addoption(parser: pytest.Parser) -> None:
    group = parser.getgroup("vault-redirector")
    group.addoption("--sanitized", action="store_true", help="the binary has a sanitizer")
    group.addoption(
        "--write-needs", type=pathlib.Path, metavar="FILE",
        help="list the tiers that the selected tests need, `release` if they need that binary, and "
        "`everything` if there is no selection")


def pytest_configure(config: pytest.Config) -> None:
    if has_paths(config):
        config.args = [locate(config, argument) for argument in config.args]
    else:
        config.args = [str(config.rootpath)]


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    named = named_paths(config)

    def is_selected(item: pytest.Item) -> bool:
        if config.option.sanitized and item.get_closest_marker("no_sanitizer"):
            return False
        return bool(config.option.markexpr) or not tiers_of(item) or item.path.resolve() in named

    config.hook.pytest_deselected(items=[item for item in items if not is_selected(item)])
    items[:] = filter(is_selected, items)


def pytest_collection_finish(session: pytest.Session) -> None:
    config = session.config
    if not config.option.write_needs:
        return
    tiers = set().union(*map(tools_of, session.items))
    is_everything = not (has_paths(config) or config.option.keyword or config.option.markexpr)
    packaging = config.rootpath.resolve() / "packaging"
    names_packaging = any(path.is_relative_to(packaging) for path in named_paths(config))
    needs = sorted(tiers)
    # The debug binary needs the toolchain's libraries, which a test's container may lack.
    has_container = "systemd" in tiers
    if is_everything or names_packaging or has_container or (config.option.markexpr and tiers):
        needs.append("release")
    if is_everything:
        needs.append("everything")
    config.option.write_needs.write_text("".join(f"{need}\n" for need in needs))


def has_paths(config: pytest.Config) -> bool:
    return config.args_source is pytest.Config.ArgsSource.ARGS


def locate(config: pytest.Config, argument: str) -> str:
    """Returns a path that does not exist unchanged, for pytest to report."""
    path = argument.partition("::")[0]
    if not pathlib.Path(path).exists() and (config.rootpath / path).exists():
        return f"{config.rootpath}/{argument}"
    return argument


def named_paths(config: pytest.Config) -> set[pathlib.Path]:
    return {pathlib.Path(argument.partition("::")[0]).resolve() for argument in config.args}


def tiers_of(item: pytest.Item) -> set[str]:
    return {marker.name for marker in item.iter_markers()} & TIERS


def tools_of(item: pytest.Item) -> set[str]:
    """The tiers whose tools the test needs."""
    if item.get_closest_marker("ci"):
        return {"vault"} | (tiers_of(item) & {"systemd"})
    # A test of these tiers that is also slow needs only more time.
    return tiers_of(item) - {"slow"} if tiers_of(item) & {"vault", "systemd"} else tiers_of(item)

"""A pytest plugin that gives each parallel worker a network namespace of its own.

Port 0 alone does not keep tests apart. The kernel hands out a port again while another test's
daemon still probes it, and it hands out one number for different addresses at the same time.
"""

import contextlib
from collections.abc import Iterator

import pytest

from . import rights
from .network import private_network


@pytest.fixture(scope="session", autouse=True)
def network_of_the_worker(pytestconfig: pytest.Config) -> Iterator[None]:
    """Without the right to create a namespace, the workers share the machine's network.

    So do those of the tier packaging, whose tests download, and make networks of their own.
    """
    is_worker = hasattr(pytestconfig, "workerinput")
    is_packaging = pytestconfig.getoption("markexpr") == "packaging"
    with contextlib.ExitStack() as stack:
        if is_worker and not is_packaging and rights.NETWORK_NAMESPACE.is_available:
            stack.enter_context(private_network())
        yield

"""Fixtures for tests of the repository's unit under a real systemd. A test file imports them."""

import pathlib
import ssl
from collections.abc import Iterator

import pytest

from .certs import Certificates
from .consul import StandInConsul, entry
from .systemd import Systemd, obstacle

pytestmark = [
    pytest.mark.systemd, pytest.mark.skipif(obstacle() is not None, reason=str(obstacle()))]


@pytest.fixture
def systemd(
    request: pytest.FixtureRequest, binary: str, certificates: Certificates, tmp_path: pathlib.Path
) -> Iterator[Systemd]:
    """systemd with the unit, which is not started, and the Consul that the unit asks."""
    newest = getattr(request, "param", "") == "newest"
    with Systemd(tmp_path, binary, certificates, newest) as systemd:
        consul = StandInConsul()
        consul.port = 8500  # Nobody else has it in this network.
        with consul:
            consul.set([entry("vault-a", address="192.0.2.1")])
            yield systemd


@pytest.fixture
def tls(certificates: Certificates) -> ssl.SSLContext:
    return certificates.client_context()

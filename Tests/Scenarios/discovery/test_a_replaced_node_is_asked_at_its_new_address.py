"""With --verify-target, a node that was replaced is asked at the address that its name has now."""

import pytest

from harness.certs import Certificates
from harness.consul import entry
from harness.hosts import NAME
from harness.polling import wait_until
from harness.ports import Port
from harness.vault import StandInVault

A, B = "127.0.1.12", "127.0.1.13"


@pytest.fixture(scope="module")
def named(tmp_path_factory) -> Certificates:
    return Certificates.make(tmp_path_factory.mktemp("named"), NAME)


def test_it_is_found(watch, consul, hosts, named):
    port = Port(A, B)
    hosts.say(A)
    consul.set([entry(NAME, address=A, port=port.number)])
    run = watch("--verify-target", "--vault-cacert", named.ca, prefix=hosts.prefix)
    with StandInVault(named, host=A, port=port.number) as old:
        run.follow(NAME)
        old.keeps_alive = False
    hosts.say(B)
    with StandInVault(named, host=B, port=port.number) as new:
        consul.set([entry(NAME, address=B, port=port.number, modify_index=20)])
        # libcurl would remember the old address for a minute.
        wait_until("a question at the new address", lambda: new.requests, seconds=40)
        run.follow(NAME)
    port.close()


def test_the_old_host_no_longer_speaks_for_it(watch, consul, hosts, named):
    port = Port(A, B)
    hosts.say(A)
    consul.set([entry(NAME, address=A, port=port.number)])
    run = watch("--verify-target", "--vault-cacert", named.ca, prefix=hosts.prefix)
    with StandInVault(named, host=A, port=port.number), \
            StandInVault(named, host=B, port=port.number, status=503) as new:
        run.follow(NAME)
        hosts.say(B)
        consul.set([entry(NAME, address=B, port=port.number, modify_index=20)])
        # The connection to the old host would stay in use for a minute.
        wait_until("a question at the new address", lambda: new.requests, seconds=40)
        run.follow(None)
    port.close()

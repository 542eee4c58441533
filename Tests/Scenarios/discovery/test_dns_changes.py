"""A name with one address at a time is one node, unless it keeps rotating."""

import contextlib
import signal

from harness.certs import Certificates
from harness.discovery import assert_target_stays, wait_for_target, was_target
from harness.hosts import NAME
from harness.polling import wait_until
from harness.ports import Port
from harness.vault import StandInVault

A, B = "127.0.1.32", "127.0.1.33"


def test_only_a_third_change_makes_it_several_nodes(probing, hosts, tmp_path):
    named = Certificates.make(tmp_path / "named", NAME)
    with (
        contextlib.closing(Port(A, B)) as port,
        StandInVault(named, host=A, port=port.number) as a,
        StandInVault(named, 429, host=B, port=port.number) as b,
    ):
        url = f"https://{NAME}:{port.number}"
        hosts.say(A)
        run = probing("--vault-addr", url, "--vault-cacert", named.ca, prefix=hosts.prefix)
        wait_for_target(run, url)

        def point_to(address: str):
            hosts.say(address)
            run.run.signal(signal.SIGHUP)

        point_to(B)
        wait_for_target(run, None)
        point_to(A)
        assert wait_until("a redirect", run.origin) == url
        assert_target_stays(run, url, a)
        assert not was_target(run, a.origin)

        point_to(B)
        wait_for_target(run, a.origin)
        a.status, b.status = 429, 200
        wait_for_target(run, b.origin)

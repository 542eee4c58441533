"""If Consul lists another cluster than before, clients go there, also with --verify-target."""

from harness.consul import entry
from harness.polling import wait_until
from harness.vault import StandInVault


def test_the_old_cluster_says_that_it_became_active_later(watch, consul, certificates):
    with StandInVault(certificates) as old, StandInVault(certificates) as new:
        old.active_time, new.active_time = "2026-11-22T02:00:00Z", "2026-11-22T01:00:00Z"
        consul.set([entry("old", port=old.port)])
        watching = watch(
            "-I", "--verify-target", "--vault-cacert", certificates.ca, "--vanish-grace", "0.05")
        wait_until("the old cluster", lambda: watching.origin() == old.origin)
        consul.set([entry("new", port=new.port)])
        wait_until("the new cluster", lambda: watching.origin() == new.origin)
        # The old one is not asked any more, so it cannot take the clients back.
        asked, seen = old.requests, new.requests
        wait_until("more probes", lambda: new.requests >= seen + 20)
        assert watching.origin() == new.origin
        # The questions for its health and for its active time may have been on their way.
        assert old.requests <= asked + 2

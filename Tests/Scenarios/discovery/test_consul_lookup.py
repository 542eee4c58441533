"""Consul's name is resolved outside libcurl, whose older versions block on a hanging lookup."""

from harness.consul import entry
from harness.discovery import wait_for_target
from harness.hosts import NAME
from harness.preload import Hold

LOOKUPS = r"""
int getaddrinfo(const char *name, const char *service, const void *hints, void *found) {
    if (name && strcmp(name, "vault.test") == 0) hold();
    int (*next)(const char *, const char *, const void *, void *) = dlsym(RTLD_NEXT, "getaddrinfo");
    return next(name, service, hints, found);
}
"""


def test_a_hanging_lookup_stops_neither_probes_nor_queries(
    probing, consul, fake_node, hosts, tmp_path
):
    a, b, c = fake_node(200), fake_node(429), fake_node(429)
    consul.set([entry("a", port=a.port), entry("b", port=b.port, tags=("standby",))])
    hosts.say("127.0.0.1")
    hold = Hold(tmp_path, LOOKUPS)
    run = probing(
        "-IS", "--verify-target", f"{NAME}:{consul.port}", environment=hold.environment,
        prefix=hosts.prefix)
    wait_for_target(run, a.origin)
    hold.begin()
    consul.refuse()
    hold.wait()
    a.status, b.status = 429, 200
    wait_for_target(run, b.origin)
    # The new connection goes to the address from before.
    b.status, c.status = 429, 200
    consul.set([entry("c", port=c.port)])
    consul.start()
    wait_for_target(run, c.origin)

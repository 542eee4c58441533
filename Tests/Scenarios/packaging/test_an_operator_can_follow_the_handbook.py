"""The commands of docs/install.md, load-balancers.md and runbook.md work, and the traps are real.

They are typed into a fresh Debian, with a real apt, systemd and OpenBao. scripts/test-in builds the
package, makes the system, and runs this. Each test begins where "Without Consul" ends.

    namespace client     namespace nlb (also the router)      the container
    198.51.100.7         198.51.100.1 | 192.0.2.1             192.0.2.10: redirector and vault-a
"""

import os

import pytest

from harness import handbook, openbao
from harness.systemd import FreshSystem, fill_apt_cache, obstacle
from harness.terminal import Terminal, steps

PACKAGE, SYSTEM = os.environ.get("REDIRECTOR_PACKAGE"), os.environ.get("REDIRECTOR_SYSTEM")
BALANCERS, RUNBOOK = steps("load-balancers"), steps("runbook")
del RUNBOOK["Forget the saved state"]  # test_guide_emergencies.py runs it.
(HAPROXY,) = handbook.blocks("load-balancers", language="haproxy")
SETTINGS, KEY = "/etc/default/vault-redirector", "/etc/vault-redirector/key.pem"
CA = "/etc/vault-redirector/ca.pem"
UNITS = "vault-redirector.socket vault-redirector.service"
URL = "https://vault.example.com"
CLIENT = "ip netns exec client"
STATUS = "curl -sSL -o /dev/null -w '%{http_code}' --connect-timeout 3"
JOURNAL = "journalctl -u vault-redirector -o cat"
CHECKS = "journalctl -u nlb -o cat | grep 'Server [^ ]*/a is' | tail -n 1"
TOOLS = "ca-certificates curl dbus haproxy iproute2 jq nftables"

# Only vault-a runs, and the seed resolves to it. The other two nodes refuse connections.
LAB = """
ip netns add client
ip netns add nlb
ip link add lab type veth peer name targets netns nlb
ip -n client link add lab type veth peer name clients netns nlb

ip -n nlb address add 192.0.2.1/24 dev targets
ip -n nlb address add 198.51.100.1/24 dev clients
ip -n nlb link set targets up
ip -n nlb link set clients up
ip netns exec nlb sh -c 'echo 1 >/proc/sys/net/ipv4/ip_forward'

ip -n client address add 198.51.100.7/24 dev lab
ip -n client link set lab up
ip -n client route add default via 198.51.100.1

for host in 10 11 12; do ip address add 192.0.2.$host/24 dev lab; done
ip link set lab up
ip route add 198.51.100.0/24 via 192.0.2.1
printf '%s %s.example.com\\n' 198.51.100.1 vault 192.0.2.10 vault-nodes \
  192.0.2.10 vault-a 192.0.2.11 vault-b 192.0.2.12 vault-c >>/etc/hosts

certificate() {
  openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -subj /CN=$1 \
    -addext $2 -addext basicConstraints=CA:FALSE -out $3 -keyout $4 -days ${5:-30}
}
certificate vault.example.com subjectAltName=DNS:vault.example.com chain.pem key.pem
certificate vault-a.example.com \
  subjectAltName=DNS:vault-a.example.com,DNS:vault-nodes.example.com node.crt node.key 60
certificate app extendedKeyUsage=clientAuth app.crt app.key
cat chain.pem node.crt >ca.pem
cp chain.pem /usr/local/share/ca-certificates/redirector.crt
cp node.crt /usr/local/share/ca-certificates
update-ca-certificates

cat >bao.hcl <<END
ui = true
api_addr = "https://vault-a.example.com:8200"
listener "tcp" {
  address       = "192.0.2.10:8200"
  tls_cert_file = "/root/node.crt"
  tls_key_file  = "/root/node.key"
}
audit "file" "lab" {
  options { file_path = "/root/audit.log" }
}
END
systemd-run --unit bao --service-type notify \
  bao server -dev -dev-ha -dev-root-token-id root -dev-no-store-token -config /root/bao.hcl
"""
# With client IP preservation, an NLB changes only the destination of each packet.
PRESERVE = """ip netns exec nlb nft 'table ip preserve { chain arriving {
  type nat hook prerouting priority dstnat
  ip daddr 198.51.100.1 tcp dport 443 dnat to 192.0.2.10:8080; }; }'"""
# The drain delay would only make each restart slow.
SETUP = """#!/bin/sh
export VAULT_REDIRECTOR_DRAIN_DELAY=0 VAULT_REDIRECTOR_ACCESS_LOG=on
exec /usr/bin/vault-redirector-setup "$@"
"""
(PROXY_V2,) = BALANCERS["PROXY protocol"]
CLASSIC = PROXY_V2._replace(typed=PROXY_V2.typed.replace("v2", "v1"))


def set_up_with(difference, balancer: str = "nlb") -> str:
    """The command of install.md, with the flags of another step."""
    command = steps("install")["Without Consul"][0].typed.strip()
    return f"{command.replace('nlb', balancer)} {difference.typed}"


# For each layout: the redirector's set-up, and HAProxy in the balancer's role.
LAYOUTS = {
    "haproxy": (
        set_up_with(PROXY_V2, "haproxy"), HAPROXY.replace("fall 2", "fall 2 send-proxy-v2")),
    "nlb": (
        set_up_with(PROXY_V2),
        HAPROXY.replace("port 8081", "check-ssl verify none check-send-proxy send-proxy-v2")),
    "classic": (
        set_up_with(CLASSIC, "classic-elb"), HAPROXY.replace("fall 2", "fall 2 send-proxy"))}

pytestmark = pytest.mark.packaging


@pytest.fixture(scope="module")
def installed():
    """A terminal after the steps of install.md."""
    assert obstacle() is None
    fill_apt_cache(SYSTEM, TOOLS)
    with FreshSystem(SYSTEM) as system:
        system.put(PACKAGE, "/root/vault-redirector_1.deb")
        system.put(openbao.binary(), "/usr/local/bin/bao")
        # `ip netns exec` replaces /sys. A container may mount a sysfs only while it sees another.
        system.run("mount", "-t", "sysfs", "sysfs", "/mnt")
        terminal = Terminal(system)
        terminal.type(f"apt-get install -y ./vault-redirector_1.deb {TOOLS}")
        terminal.type(LAB)
        terminal.type("systemctl start dbus")  # As a boot does.
        terminal.type(f"install /dev/stdin /usr/local/bin/vault-redirector-setup <<<'{SETUP}'")
        terminal.follow(steps("install")["Without Consul"])
        # OpenBao's development server is a new cluster after each restart.
        terminal.type(f"""
            sed -i /^VAULT_REDIRECTOR_CLUSTER_ID=/d {SETTINGS}
            tar -cPf installed.tar {SETTINGS} /etc/vault-redirector /root/bao.hcl""")
        yield terminal


@pytest.fixture
def terminal(installed):
    """Undoes what the test before has done, and empties the journal."""
    installed.type("systemctl stop nlb", check=False)
    installed.type(f"""
        systemctl stop {UNITS}
        tar -xPf installed.tar
        ip netns exec nlb nft flush ruleset
        journalctl --rotate --vacuum-time 1us
        systemctl reset-failed
        systemctl restart bao
        systemctl start {UNITS}""")
    installed.expect("curl -s http://127.0.0.1:9090/status | jq .ready", "true")
    return installed


def balance(terminal, layout: str):
    setup, configuration = LAYOUTS[layout]
    terminal.type(f"rm {SETTINGS}\n{setup}")
    terminal.type(f"""echo '{configuration.replace("inter 5s", "inter 500ms")}' >nlb.cfg
        systemd-run --unit nlb --service-type notify \
          ip netns exec nlb haproxy -Ws -f /root/nlb.cfg""")
    terminal.expect(f"{CLIENT} {STATUS} {URL}/v1/sys/health", "200")


@pytest.mark.parametrize("page", ["README", "deploy", "certificates", "setup", "runbook"])
def test_the_package_has_the_page(installed, page):
    assert installed.type(f"cat /usr/share/doc/vault-redirector/docs/{page}.md").startswith("# ")


@pytest.mark.parametrize("layout", LAYOUTS)
def test_the_redirector_and_vault_see_the_client_s_address(terminal, layout):
    balance(terminal, layout)
    terminal.type(f"BAO_ADDR={URL} BAO_TOKEN=root {CLIENT} bao write sys/tools/hash input=aGVsbG8=")
    terminal.expect(JOURNAL, "… client=198.51.100.7:… lb=192.0.2.1:… status=307 …")
    terminal.expect("tail -n 1 audit.log | jq -r .request.remote_address", "198.51.100.7")


@pytest.mark.parametrize("layout", LAYOUTS)
def test_the_balancer_s_checks_see_a_drain_and_its_end(terminal, layout):
    balance(terminal, layout)
    terminal.type("systemctl kill -s RTMIN+1 vault-redirector")
    terminal.expect(CHECKS, "… is DOWN…")
    # The backup server.
    terminal.expect(f"{CLIENT} {STATUS} {URL}/v1/sys/health", "200")
    terminal.type("systemctl kill -s RTMIN+2 vault-redirector")
    terminal.expect(CHECKS, "… is UP…")
    terminal.expect(f"{CLIENT} {STATUS} {URL}/v1/sys/health", "200")


def test_preserved_addresses_arrive_but_a_target_cannot_reach_itself(terminal):
    terminal.type(PRESERVE)
    terminal.expect(f"{CLIENT} {STATUS} {URL}/v1/sys/health", "200")
    terminal.expect(JOURNAL, "… client=198.51.100.7:… status=307 …")
    terminal.expect(f"{STATUS} {URL}/v1/sys/health", "curl: (28) …")
    terminal.type("ip netns exec nlb nft flush ruleset")
    balance(terminal, "nlb")
    terminal.expect(f"{STATUS} {URL}/v1/sys/health", "200")


def test_preserved_addresses_are_rejected_with_proxy_protocol(terminal):
    balance(terminal, "nlb")
    terminal.type(PRESERVE)
    terminal.expect(
        f"{CLIENT} curl -s {URL} || {JOURNAL}", "…--proxy-protocol-from… peer=198.51.100.7:…")


def test_a_host_can_be_tested_locally_with_proxy_protocol(terminal):
    balance(terminal, "nlb")
    terminal.expect(steps("install")["Without Consul"][-1].typed, "curl: (35) …")
    status, flags, request = BALANCERS["Test one host"]
    terminal.follow([status, (set_up_with(flags), ""), request])
    terminal.expect(f"{CLIENT} {STATUS} {URL}/v1/sys/health", "200")


def test_the_socket_moves_to_port_443(terminal):
    request = f"{CLIENT} {STATUS} {URL}/v1/sys/health --connect-to vault.example.com:443:192.0.2.10"
    try:
        terminal.type(f"rm {SETTINGS}")
        terminal.follow(steps("install")["Without Consul"][:1])
        terminal.follow(steps("install")["Change the client port"])
        terminal.expect(f"{request}:443", "200")
        terminal.expect(f"{request}:8080", "curl: (7) …")
        terminal.type("vault-redirector-diagnose")
    finally:
        terminal.type("""
            rm -rf /etc/systemd/system/vault-redirector.socket.d
            systemctl daemon-reload""")


def test_the_set_up_by_hand_gets_no_advice(terminal):
    (step,) = steps("setup")["By hand"]
    cluster = "$(curl -s https://vault-a.example.com:8200/v1/sys/health | jq -r .cluster_id)"
    drop_in = "/etc/systemd/system/vault-redirector.service.d/sockets.conf"
    terminal.type(f"systemctl disable --now {UNITS}; mv {drop_in} sockets.conf")
    terminal.type("rm /etc/vault-redirector/setup.sha256")  # Set-up has never run on such a host.
    try:
        assert "ADVICE" not in terminal.type(step.typed.replace("=CLUSTER_ID", f"={cluster}"))
        terminal.follow(steps("install")["Without Consul"][1:])
    finally:
        terminal.type(f"mv sockets.conf {drop_in}; systemctl daemon-reload")
        terminal.type("systemctl kill -s KILL vault-redirector")


@pytest.mark.parametrize(("authorized", "answer"), [
    ("198.51.100.0/24", '…"common_name":"app"…'), ("192.0.2.1/32", '{"errors":…')])
def test_a_header_replaces_the_key_for_authorized_addresses(terminal, authorized, answer):
    for setting in (
        f'authorized_addrs = "{authorized}"', "reject_not_present = false",
        'client_cert_header = "X-Tls-Client-Cert"',
    ):
        terminal.type(f"sed -i '/^listener/a x_forwarded_for_{setting}' bao.hcl")
    terminal.type("systemctl restart bao")
    balance(terminal, "nlb")
    terminal.type(f"""
        export BAO_ADDR={URL} BAO_TOKEN=root
        bao auth enable cert
        bao write auth/cert/certs/app certificate=@app.crt token_bound_cidrs=198.51.100.7""")
    login = f"{CLIENT} curl -sSL -X POST {URL}/v1/auth/cert/login"
    terminal.expect(f"{login} --cert app.crt --key app.key", '…"common_name":"app"…')
    terminal.expect(f"""
        certificate=$(openssl x509 -in app.crt -outform der | base64 -w 0)
        {login} -H "X-Tls-Client-Cert: $certificate" -H 'X-Forwarded-For: 198.51.100.7'""", answer)


@pytest.mark.parametrize(("status", "setting"), [
    ("64", "HOLT=1"), ("66", "KEY_PATH=/root/key.pem"), ("71", "ADMIN=127.0.0.1:8200"),
    ("78", "CERT_PATH=/usr/local/share/ca-certificates/node.crt")])
def test_the_journal_says_why_it_does_not_start(terminal, status, setting):
    terminal.type(f"echo VAULT_REDIRECTOR_{setting} >>{SETTINGS}")
    terminal.type("systemctl restart vault-redirector", check=False)
    terminal.expect(f"{JOURNAL}; systemctl show -p ExecMainStatus vault-redirector",
                    f"vault-redirector: …\nExecMainStatus={status}")


@pytest.mark.parametrize("key", ["key.pem", "unused.pem"], ids=["matching", "old key"])
def test_rotation_by_restart(terminal, key):
    (restart,) = steps("renewals")["Install a certificate by hand"]
    (confirm,) = steps("certificates")["Confirm the rotation"]
    confirm = confirm.typed.replace("/root/next", "/root").replace("8443", "8080")
    undo, _ = steps("certificates")["Go back"]
    process = "systemctl show -p MainPID vault-redirector"
    before = terminal.type(process)
    terminal.type(f"""
        tar -cPf old.tar /root/{{chain,key,ca}}.pem /etc/vault-redirector/{{chain,ca}}.pem
        openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -subj /CN=new \
          -addext subjectAltName=DNS:vault.example.com -out chain.pem -keyout {key}
        cat chain.pem >>/etc/vault-redirector/ca.pem""")
    try:
        if key == "key.pem":
            terminal.follow([restart])
            served, new = terminal.type(confirm).split()
            assert served == new
            assert terminal.type(process) != before
            terminal.follow([undo])
        else:
            assert "error:" in terminal.type(restart.typed, check=False)
            assert terminal.type(process) == before
            served, new = terminal.type(confirm).split()
            assert served != new
            terminal.type("systemctl restart vault-redirector")
    finally:
        terminal.type("tar -xPf old.tar")


def restart_with(*settings: str) -> str:
    """Commands that add settings. Of two with one name, the later one wins."""
    lines = "\n".join(settings)
    unset = f"sed -i /VAULT_SEED/d {SETTINGS}; " if "OPTIONS=" in lines else ""
    return f"{unset}echo '{lines}' >>{SETTINGS}; systemctl restart vault-redirector"


SEAL = "BAO_TOKEN=root bao operator seal -address https://vault-a.example.com:8200"
DRAIN = "systemctl kill -s RTMIN+1 vault-redirector"
# What causes the trouble of an entry. The commands of the other entries run while all is well.
CAUSES = {
    # With one node only: the status page names a single sealed node, but counts several.
    "Read the status":
        restart_with("OPTIONS=--vault-addr https://vault-a.example.com:8200") + f"; {SEAL}",
    "After a failover": f"""
        {SEAL}
        timeout 60 sh -c 'until {JOURNAL} | grep to=none; do sleep 0.1; done'
        systemctl restart bao""",
    "VaultRedirectorNoActiveNode": SEAL,
    "VaultRedirectorDiscoveryStale":
        f"sed -i /VAULT_CACERT/d {SETTINGS}; " + restart_with("OPTIONS=-S 127.0.0.1:8500"),
    "VaultRedirectorNodeUntrusted":
        f"cp chain.pem ca.pem; cp chain.pem {CA}; systemctl reload vault-redirector",
    "VaultRedirectorRedirectsLoop":
        f"{STATUS} -H 'Host: vault-a.example.com:8200' {URL} | grep 508",
    "VaultRedirectorSeveralActiveNodes": restart_with(
        "OPTIONS=--vault-addr https://vault-a.example.com:8200 --vault-addr http://127.0.0.1:8200"
        " --allow-downgrade"),
    "VaultRedirectorActiveNodeUnstable": SEAL,
    "VaultRedirectorDown": f"systemctl stop {UNITS}",
    "VaultRedirectorRestartsOften": "systemctl kill -s KILL vault-redirector",
    "VaultRedirectorDrains": DRAIN,
    "VaultRedirectorReloadFails": f"cp node.key {KEY}",
    "VaultRedirectorHandshakesFail": f"! {STATUS} --cacert node.crt --capath /srv {URL}",
    "It does not start": f"chmod 600 {KEY}; ! systemctl restart vault-redirector",
    "The balancer has no healthy target": DRAIN,
    "Clients get 503": SEAL,
    "Clients get TLS errors":
        restart_with("VAULT_REDIRECTOR_TARGET_TEMPLATE=https://{ip}:{port}"),
    "Clients time out":
        "ip netns exec nlb nft 'table ip firewall { chain routed {"
        " type filter hook forward priority 0; policy drop; }; }'",
}


@pytest.mark.parametrize("entry", RUNBOOK | CAUSES)
def test_the_runbook(terminal, entry):
    """The first step shows the trouble. Further ones work only when its cause is fixed."""
    (typed, shown), *remedies = RUNBOOK[entry]
    balance(terminal, "nlb")
    terminal.type(f"sed -i /^VAULT_REDIRECTOR_CLUSTER_ID=/d {SETTINGS}")
    terminal.type("systemctl restart vault-redirector")
    terminal.expect(f"{CLIENT} {STATUS} {URL}/v1/sys/health", "200")
    terminal.type(f"tar -cPf working.tar {SETTINGS} {KEY} /root/ca.pem")
    terminal.type(CAUSES.get(entry, ""))
    terminal.expect(f"{CLIENT} {typed}" if entry.startswith("Clients") else typed, shown)
    for remedy in remedies:
        with pytest.raises(AssertionError):
            terminal.follow([remedy])
        terminal.type("tar -xPf working.tar")
        terminal.follow([remedy])
        terminal.expect(f"{CLIENT} {STATUS} {URL}/v1/sys/health", "200")


def test_the_remedy_starts_no_socket_that_is_not_in_use(terminal):
    """With the socket, a service that has a port of its own would not start."""
    _, remedy = RUNBOOK["It does not start"]
    terminal.type(f"sed -i 's/^OPTIONS=/&--port 8443 /' {SETTINGS}")
    terminal.type("systemctl disable vault-redirector.socket")
    try:
        terminal.follow([remedy])
    finally:
        terminal.type("systemctl enable vault-redirector.socket")


def test_the_remedy_starts_every_enabled_socket(terminal):
    _, remedy = RUNBOOK["It does not start"]
    second = "vault-redirector-passthrough.socket"
    terminal.type(f"""
        cp /usr/share/doc/vault-redirector/examples/{second} /etc/systemd/system
        systemctl stop {UNITS}
        systemctl enable {second}""")
    try:
        terminal.follow([remedy])
        assert terminal.type(f"systemctl is-active {second} {UNITS}").split() == 3 * ["active"]
    finally:
        terminal.type(f"systemctl disable --now {second}; rm /etc/systemd/system/{second}")

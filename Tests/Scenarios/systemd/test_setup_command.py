"""vault-redirector-setup under systemd. OperatorTests has its decisions, and the simulation."""

import concurrent.futures
import json
import pathlib
import re
import socket
import types

import pytest

from harness import handbook, rights, tarball
from harness.authority import Authority
from harness.consul import StandInConsul, entry
from harness.http import Connection
from harness.polling import wait_until
from harness.service import serves
from harness.sources import command_after
from harness.systemd import UNIT, obstacle
from harness.tarball import ENVIRONMENT, RELAY, command, contents, set_up, shell, snapshot
from harness.tls import fetch
from harness.vault import StandInVault

pytestmark = [
    pytest.mark.systemd, pytest.mark.skipif(obstacle() is not None, reason=str(obstacle()))]

host, vault = tarball.host, tarball.vault


def test_service_runs_and_later_runs_change_only_what_they_may(host, vault, certificates):
    before = snapshot(host)
    text, code = set_up(host, vault, "--dry-run")
    assert code == 0 and "    VAULT_REDIRECTOR_CLUSTER_ID=blue\n" in text, text
    assert set_up(host, vault, "--vault-cacert chain.pem.missing")[1] == 66
    assert snapshot(host) == before

    text, code = set_up(host, vault)
    assert code == 0 and "OK    active_node" in text, text
    assert "WARN  service" not in text and "will wait" not in text, text
    assert fetch(host, certificates.client_context())[0]["Location"].startswith(vault.origin)
    assert host.systemctl("is-enabled", "vault-redirector.socket").split() == 2 * ["enabled"]
    before = snapshot(host)
    assert set_up(host, vault)[1] == 0
    assert snapshot(host) == before

    host.run("sh", "-c", f"echo VAULT_REDIRECTOR_HOLD=7 >>{ENVIRONMENT}")
    before = snapshot(host)
    assert set_up(host, vault, "--port 443")[1] == 78
    assert snapshot(host) == before
    text, code = set_up(host, vault, "--port 443 --force")
    assert code == 0, text
    assert "HOLD=7" in host.run("cat", f"{ENVIRONMENT}~")
    host.port = 443
    assert fetch(host, certificates.client_context())[0].status == 307


@pytest.mark.slow
def test_port_that_an_update_has_added_stays_until_it_is_unset(host, vault, certificates):
    assert set_up(host, vault)[1] == 0
    for flags in (RELAY, "--hold 7"):
        text, code = shell(host, f"vault-redirector-setup --update {flags}")
        assert code == 0 and "replaces or drops" not in text, text
    host.port = 8082
    assert fetch(host, certificates.client_context())[0].status == 200
    before = snapshot(host)
    text, code = shell(host, "vault-redirector-setup --update")
    assert code == 0 and text.splitlines()[-1].startswith("unchanged"), text
    assert snapshot(host) == before

    for flags in ("--dry-run", ""):
        text, code = set_up(host, vault, flags)
        assert code == 78 and "--passthrough-listen" in text and "--hold" in text, text
        assert "--update" not in text, text
    assert snapshot(host) == before
    assert fetch(host, certificates.client_context())[0].status == 200

    text, code = set_up(host, vault, command_after("To remove", text))
    assert code == 0 and "warning" not in text, text
    with pytest.raises(ConnectionRefusedError):
        fetch(host, certificates.client_context())
    assert serves(host, certificates)
    text, code = set_up(host, vault)
    assert code == 0 and text.splitlines()[-1].startswith("unchanged"), text


@pytest.mark.slow
def test_printed_command_pins_a_cluster_that_replaces_the_first(host, vault, certificates):
    text, code = set_up(host, vault)
    assert code == 0, text
    vault.cluster_id = "green"
    text, code = shell(host, command_after("If you replace it", text).replace("NEW_ID", "green"))
    assert code == 0 and "Only the cluster green gets clients" in text, text
    assert serves(host, certificates)


@pytest.mark.parametrize(("name", "exit_code"), [("start", 78), ("vault-redirector", 71)])
@pytest.mark.slow
def test_a_drop_in_that_runs_another_program_is_named(host, vault, name, exit_code):
    """The program rejects our arguments, as the Python program does."""
    drop_in = f"/etc/systemd/system/{UNIT}.d/old.conf"
    host.run("sh", "-ec", f"""
        mkdir -p /etc/old $(dirname {drop_in})
        ln -s /bin/false /etc/old/{name}
        printf '[Service]\\nExecStart=\\nExecStart=/etc/old/{name}\\n' >{drop_in}
        systemctl daemon-reload""")
    text, code = set_up(host, vault, "2>&1")
    assert code == exit_code and f"{drop_in}: ExecStart= " in text, text
    assert "remove the ExecStart= lines from that file" in text and "--diagnose" not in text

    host.run("sh", "-ec", f"sed -i /^ExecStart=/d {drop_in}; systemctl daemon-reload")
    text, code = set_up(host, vault)
    assert code == 0, text


def test_a_client_pair_is_used_in_place_and_its_renewal_too(host, certificates, tmp_path):
    authority = Authority(tmp_path / "clients")

    def renew(key_access):
        pair = authority.issue()
        host.run("sh", "-ec", f"""
            echo '{pair.certificate.read_text()}' | install -m 644 /dev/stdin /etc/client.pem
            echo '{pair.key.read_text()}' | install {key_access} /dev/stdin /etc/client-key.pem""")

    with StandInVault(certificates, client_ca=authority.certificate) as vault:
        vault.leader = vault.origin
        vault.cluster_id = "blue"
        line = "VAULT_CLIENT_CERT=/etc/client.pem VAULT_CLIENT_KEY=/etc/client-key.pem "
        line += command(vault)
        renew("-m 600")
        text, code = shell(host, line)
        assert code == 66 and "setup: VAULT_CLIENT_KEY comes from your environment" in text, text
        assert text.endswith("unchanged: rolled back to the previous settings"), text

        renew("-g ssl-cert -m 640")
        text, code = shell(host, line)
        assert code == 0, text
        assert "client" not in host.run("ls", "/etc/vault-redirector")
        renew("-g ssl-cert -m 640")
        host.systemctl("restart")
        assert shell(host, "vault-redirector-diagnose")[1] == 0
        assert serves(host, certificates)


def test_exit_code_is_75_until_vault_is_up_and_pinned(host, vault, certificates):
    vault.status = 503
    assert set_up(host, vault, "--dry-run")[1] == 0
    for summary in ("changed", "unchanged"):
        text, code = set_up(host, vault)
        assert code == 75 and text.splitlines()[-1].startswith(summary), text
        assert host.show("ActiveState") == ["active"]

    vault.status = 200
    text, code = set_up(host, vault)
    assert code == 0 and "CLUSTER_ID=blue" in host.run("cat", ENVIRONMENT), text
    assert serves(host, certificates)


@pytest.mark.slow
def test_nlb_s_drain_outlasts_a_daemon_reload(host, vault):
    """The reload discards the time that the process has asked for, so the unit's must suffice."""
    with_default_drain = command(vault).replace("--drain-delay 0", "")
    text, code = shell(host, with_default_drain.replace("--balancer haproxy", "--balancer nlb"))
    assert code == 0, text
    host.systemctl("stop", "--no-block")
    wait_until("the drain", lambda: host.show("StatusText")[0].startswith("draining: "))
    host.run("systemctl", "daemon-reload")
    host.systemctl("stop")
    assert host.show("ActiveState", "Result", "ExecMainStatus") == ["inactive", "success", "0"]


@pytest.mark.slow
def test_vault_pauses_before_its_own_failing_stop_command(host, vault):
    def advice():
        report = json.loads(host.run("vault-redirector-diagnose", "--json"))
        return {each["check"]: each["remedy"] for each in report["advice"]}

    assert set_up(host, vault)[1] == 0
    remedies = advice()
    assert list(remedies) == ["drain_delay", "pause"]
    text, code = shell(host, command_after("run", remedies["pause"]).replace("NAME", "127.0.0.1"))
    assert code == 0, text
    assert list(advice()) == ["drain_delay"]
    host.run("systemctl", "start", "vault")
    host.run("systemctl", "stop", "vault")
    host.wait_for_event("pause_started")
    assert host.run("cat", "/run/own-stop") == "stopping\n"


def test_failed_pause_does_not_fail_a_stop(host):
    """Without the drop-in's minus, only systemd's variable tells the command where it runs."""
    host.run("sh", "-ec", """
        printf '%s\\n' [Service] 'ExecStart=sleep infinity' \
          'ExecStop=vault-redirector-pause 127.0.0.1:1' 'ExecStop=touch /run/own-stop' \
          >/etc/systemd/system/vault.service
        systemctl daemon-reload; systemctl start vault; systemctl stop vault
        test -e /run/own-stop""")
    assert shell(host, "vault-redirector-pause 127.0.0.1:1")[1] == 1


@pytest.mark.slow
def test_only_the_diagnosis_asks_for_the_storage(host, vault):
    vault.storage_type = "dynamodb"
    text, code = set_up(host, vault, "--dry-run")
    assert (code, vault.seal_status_requests) == (0, 0) and "ADVICE" not in text, text
    text, code = set_up(host, vault)
    assert (code, vault.seal_status_requests) == (0, 1) and "ADVICE  dynamodb: " in text, text

    text, code = shell(host, f"""
        vault-redirector-install-certificate chain.pem key.pem && systemctl restart {UNIT} &&
        vault-redirector --diagnose --bind 127.0.0.1 --vault-cacert ca.pem \
          --vault-seed {vault.origin}""")
    assert (code, vault.seal_status_requests) == (0, 1) and "ADVICE" not in text, text

    report = json.loads(host.run("vault-redirector-diagnose", "--json"))
    assert vault.seal_status_requests == 2
    assert "dynamodb" in [each["check"] for each in report["advice"]]


def test_port_of_another_program_changes_nothing(host, vault):
    before = snapshot(host)
    with socket.create_server(("127.0.0.1", 9090)):
        text, code = set_up(host, vault)
    assert code == 71 and "another program listens on port 9090" in text, text
    assert snapshot(host) == before


@pytest.mark.parametrize("flags", ["--health-listen :80", "--admin unix:/run/x.sock"])
@pytest.mark.slow
def test_what_only_root_may_do_is_rolled_back_without_a_restart(host, vault, certificates, flags):
    assert set_up(host, vault)[1] == 0
    before = contents(host), host.show("MainPID")
    text, code = set_up(host, vault, flags)
    assert code in (71, 78) and flags.split()[0] in text, text
    assert text.splitlines()[-1].startswith("unchanged: rolled back"), text
    assert (contents(host), host.show("MainPID")) == before
    assert set_up(host, vault)[1] == 0


def test_service_that_does_not_start_is_rolled_back(host, vault, certificates):
    assert set_up(host, vault)[1] == 0
    shell(host, f"""mkdir -p /etc/systemd/system/{UNIT}.d
        printf '[Service]\\nExecStartPre=/bin/test x${{VAULT_REDIRECTOR_HOLD}} != x13' \\
          >/etc/systemd/system/{UNIT}.d/gate.conf""")
    before = contents(host)
    text, code = set_up(host, vault, "--hold 13 --port 443")
    assert code == 71 and "rolled back" in text, text
    assert contents(host) == before
    assert serves(host, certificates)


@pytest.mark.slow
def test_full_disk_changes_nothing(host, vault):
    host.run("sh", "-ec", """
        mkdir /run/small; mount -t tmpfs -o size=2m tmpfs /run/small
        cp -a /etc /run/small; mount --bind /run/small/etc /etc""")
    assert set_up(host, vault)[1] == 0
    shell(host, "cat /dev/zero >/run/small/filler; truncate --size -8K /run/small/filler")
    before = contents(host), host.show("MainPID")
    text, code = set_up(host, vault, "--port 443")
    assert code == 71 and "No space left" in text, text
    assert (contents(host), host.show("MainPID")) == before


@pytest.fixture
def draining(host, vault):
    """A run with `--port 443` that waits for the service's stop, until the test opens the gate."""
    assert set_up(host, vault)[1] == 0
    shell(host, f"""mkdir -p /etc/systemd/system/{UNIT}.d; touch /run/gate
        printf '[Service]\\nExecStop=/bin/sh -c "while test -e /run/gate; do sleep 0.05; done"' \\
          >/etc/systemd/system/{UNIT}.d/gate.conf""")
    with concurrent.futures.ThreadPoolExecutor() as pool:
        session = f"echo $$ >/run/pid; exec {command(vault, '--port 443')}"
        first = pool.submit(shell, host, f"setsid --wait sh -c '{session}'")
        wait_until("the stop", lambda: host.show("ActiveState") == ["deactivating"])
        yield pool, first
        host.run("rm", "-f", "/run/gate")


@pytest.mark.parametrize("signal", ["INT", "HUP"])
def test_signal_lets_it_finish(host, certificates, draining, signal):
    _, first = draining
    shell(host, f"/bin/kill -{signal} -- -$(cat /run/pid); rm /run/gate")
    assert first.result()[1] == 0, first.result()
    assert serves(host, certificates, 443)


def test_run_after_a_kill_repairs_the_host(host, vault, certificates, draining):
    shell(host, "/bin/kill -KILL -- -$(cat /run/pid); rm /run/gate")
    draining[1].result()
    text, code = set_up(host, vault)
    assert code == 0 and "interrupted" in text, text
    assert serves(host, certificates)
    assert host.run("find", "/etc", "-name", "*~", "-o", "-name", "transaction*") == ""


@pytest.mark.slow
def test_second_run_and_a_renewal_wait_for_the_first(host, vault, certificates, draining):
    pool, first = draining
    lines = [command(vault, "--port 443"), "vault-redirector-install-certificate chain.pem key.pem"]
    others = [pool.submit(shell, host, f"{line} >/run/output-{n}") for n, line in enumerate(lines)]
    wait_until("both", lambda: shell(host, "cat /run/output-*")[0].count("for another") == 2)
    host.run("rm", "/run/gate")
    assert [run.result()[1] for run in (first, *others)] == [0, 0, 0]
    assert shell(host, "tail -n 1 /run/output-0")[0].startswith("unchanged")
    assert serves(host, certificates, 443)


@pytest.mark.slow
def test_directory_keeps_its_mode_and_a_pin_in_a_drop_in_is_kept(host, vault):
    shell(host, f"""install -d -m 750 -g ssl-cert /etc/vault-redirector
        mkdir -p /etc/systemd/system/{UNIT}.d
        printf '[Service]\\nEnvironment="OPTIONS=--cluster-id green"' \\
          >/etc/systemd/system/{UNIT}.d/pin.conf
        systemctl daemon-reload""")
    text, code = set_up(host, vault, "--force")
    assert code == 69 and "pinned green" in text, text
    assert set_up(host, vault, "--cluster-id blue")[1] == 0
    assert host.run("stat", "--format=%a", "/etc/vault-redirector") == "750\n"


@pytest.mark.slow
def test_later_socket_drop_in_is_named(host, vault):
    shell(host, """cd /etc/systemd/system; mkdir vault-redirector.socket.d
        printf '[Socket]\\nListenStream=\\nListenStream=8443' >vault-redirector.socket.d/z.conf""")
    text, code = set_up(host, vault)
    assert code == 78 and "a later drop-in" in text, text


@rights.IPV6.mark
@pytest.mark.parametrize("addresses", ["::", "0.0.0.0,::"])
def test_bind_means_what_it_means_to_the_daemon(host, vault, addresses):
    text, _ = shell(host, command(vault).replace("--bind 127.0.0.1", f"--bind {addresses}"))
    assert text.splitlines()[-1].startswith("changed"), text
    with Connection(8080, "::1"), socket.socket() as ipv4:
        assert (ipv4.connect_ex(("127.0.0.1", 8080)) == 0) == ("0.0.0.0" in addresses)


@rights.IPV6.mark
@pytest.mark.slow
def test_both_ports_take_both_families_despite_bindv6only(host, vault, certificates):
    pathlib.Path("/proc/sys/net/ipv6/bindv6only").write_text("1")  # In the container's network.
    on_all_addresses = command(vault).replace(
        "--bind 127.0.0.1", "--passthrough-listen :8082 --passthrough-proxy-protocol off")
    text, _ = shell(host, on_all_addresses)  # The diagnosis objects to a node on loopback.
    assert text.splitlines()[-1].startswith("changed"), text
    for address in ("127.0.0.1", "::1"):
        for port, status in ((8080, 307), (8082, 200)):
            with Connection(port, address, tls=certificates.client_context()) as connection:
                assert connection.request("GET", "/v1/sys/health").status == status
    before = snapshot(host)
    assert "unchanged: nothing" in shell(host, on_all_addresses)[0]
    assert snapshot(host) == before


@pytest.mark.slow
def test_stop_command_that_awaits_a_reload_follows_the_pause(host, vault):
    shell(host, """cd /etc/systemd/system; systemctl start vault; mkdir vault.service.d
        printf '[Service]\\nExecStop=/bin/echo new' >vault.service.d/override.conf""")
    assert set_up(host, vault, "--pause 127.0.0.1")[1] == 0
    assert "/bin/echo new" in host.run("systemctl", "show", "--property=ExecStop", "vault")


@pytest.mark.slow
def test_stop_command_that_is_added_after_set_up_runs(host, vault):
    unit = "/etc/systemd/system/vault.service"
    host.run("sh", "-ec", f"""
        printf '[Service]\\nExecStart=sleep infinity\\n' >{unit}; systemctl daemon-reload""")
    assert set_up(host, vault, "--pause 127.0.0.1")[1] == 0
    host.run("sh", "-ec", f"""
        echo 'ExecStop=touch /run/own-stop' >>{unit}
        systemctl daemon-reload; systemctl start vault; systemctl stop vault
        test -e /run/own-stop""")
    host.wait_for_event("pause_started")


def test_wrong_scheme_or_token_is_no_vault_that_is_down(host):
    with StandInVault(None, status=400) as node:
        node.body = b"Client sent an HTTP request to an HTTPS server."  # Go's response.
        text, code = shell(
            host, f"vault-redirector-setup --balancer nlb --vault-seed {node.origin}")
    assert code == 69 and "use https://" in text, text
    with StandInConsul() as consul:
        consul.status(403)
        text, code = shell(host, f"vault-redirector-setup --balancer nlb {consul.address}")
    assert code == 69 and "CONSUL_HTTP_TOKEN" in text, text


def test_empty_list_from_an_agent_that_allows_is_incomplete_and_names_the_token(host):
    with StandInConsul() as consul:
        consul.set([], X_Consul_Default_ACL_Policy="allow")
        text, code = shell(host, f"vault-redirector-setup --balancer nlb {consul.address}")
    assert code == 75 and re.search("No active node was found: .*CONSUL_HTTP_TOKEN", text), text


def test_shared_certificate_with_the_passthrough_port_is_a_warning(host, tmp_path):
    authority = Authority(tmp_path / "nodes")
    pair = authority.issue(extensions="subjectAltName=DNS:vault.example.com")
    shell(host, f"echo '{authority.certificate.read_text()}' >ca.pem")
    with StandInVault(types.SimpleNamespace(chain=pair.certificate, key=pair.key)) as vault:
        vault.leader = vault.origin
        text, code = shell(host, "VAULT_TLS_SERVER_NAME=vault.example.com "
                           + command(vault, RELAY))
    assert code == 0 and "clients need the passthrough port" in text, text


@pytest.mark.parametrize("units", [
    f"vault-redirector.socket {UNIT}", "'vault-redirector*'",
    # One command queues two jobs too, and systemd often begins the first before it has the second.
    f"vault-redirector.socket; systemctl restart {UNIT}"])
def test_restart_of_service_and_sockets_keeps_every_port(host, vault, certificates, units):
    assert set_up(host, vault, f"--port 8443 {RELAY}")[1] == 0
    # systemd refuses the socket's own start while the service runs, and reports that.
    shell(host, f"systemctl restart {units}")
    wait_until("the start", lambda: host.show("ActiveState") == ["active"])
    assert serves(host, certificates, 8443)
    assert shell(host, "vault-redirector-diagnose")[1] == 0


@pytest.mark.slow
def test_port_that_changed_at_a_reload_is_never_healthy(host, vault, certificates):
    assert set_up(host, vault, "--port 8443")[1] == 0
    shell(host, """sed -i s/8443/8444/ /etc/systemd/system/vault-redirector.socket.d/port.conf
        systemctl daemon-reload""")
    text, code = shell(host, "SYSTEMD_COLORS=1 SYSTEMD_OFFLINE=1 vault-redirector-diagnose")
    assert code == 69 and "does not listen on port 8444" in text, text
    remedy = re.search(r"to restart: (systemctl .*)", text)[1]

    assert shell(host, f"systemctl restart {UNIT}")[1] != 0
    assert host.show("ExecMainStatus") == ["71"]
    host.wait_for_line("this restart is a plain stop and start")
    host.wait_for_line("systemd has passed no socket")
    check = re.search("check that `(.*)` has the clients' port", host.journal())[1]
    assert ":8444 " in shell(host, check)[0]
    assert shell(host, remedy)[1] == 0
    assert serves(host, certificates, 8444)


@pytest.mark.parametrize("repair", ["set-up", "restore"])
@pytest.mark.slow
def test_remedy_for_a_removed_port_names_the_next_port(host, vault, certificates, repair):
    drop_in = "/etc/systemd/system/vault-redirector.socket.d/port.conf"
    assert set_up(host, vault, "--port 8443")[1] == 0
    shell(host, f"mv {drop_in} . && systemctl daemon-reload")
    text, code = shell(host, "vault-redirector-diagnose")
    assert code == 69 and "will listen on port 8080; if clients use another" in text, text
    assert serves(host, certificates, 8443)

    if repair == "set-up":
        text, code = shell(host, command_after("if clients use another port, run", text))
    else:
        reload, restart = re.search("settings and run `(.*)`; to restart: (.*)", text).groups()
        text, code = shell(host, f"mv port.conf {drop_in} && {reload} && {restart}")
    assert code == 0, text
    assert shell(host, "vault-redirector-diagnose")[1] == 0
    host.systemctl("restart")
    assert serves(host, certificates, 8443)


@pytest.mark.slow
def test_rollback_after_a_lost_drop_in_names_the_closed_port(host, vault, certificates):
    failing = "--port 8443 --health-listen :80"
    assert set_up(host, vault, "--port 8443")[1] == 0
    text, code = set_up(host, vault, failing)
    assert code == 71 and "rolled back" in text and "no longer listens" not in text, text

    shell(host, """rm /etc/systemd/system/vault-redirector.socket.d/port.conf
        systemctl daemon-reload""")
    text, code = set_up(host, vault, failing)
    assert code == 71 and text.endswith("unchanged: rolled back to the previous settings"), text
    assert re.findall(r"no longer listens on port (\d+).* at once", text) == ["8443"], text
    with pytest.raises(ConnectionRefusedError):
        serves(host, certificates, 8443)

    assert set_up(host, vault, "--port 8443")[1] == 0
    assert serves(host, certificates, 8443)


@pytest.mark.slow
def test_port_of_a_hand_written_socket_is_refused(host, vault, certificates):
    flags = "--port 8443"
    assert set_up(host, vault)[1] == 0
    host.run("sh", "-ec", rf"""
        printf '%s\n' [Socket] ListenStream=127.0.0.1:8443 FileDescriptorName=https \
          Service={UNIT} [Install] WantedBy=sockets.target >/etc/systemd/system/own.socket
        systemctl stop {UNIT}
        systemctl enable --now own.socket
        systemctl start {UNIT}""")
    before = snapshot(host)
    text, code = set_up(host, vault, flags)
    assert code == 71 and text.endswith("unchanged: nothing was changed"), text
    assert "own.socket listens on port 8443; stop and disable it" in text
    assert snapshot(host) == before
    assert set_up(host, vault)[1] == 0

    host.run("systemctl", "disable", "--now", "own.socket")
    text, code = set_up(host, vault, flags)
    assert code == 0, text
    assert serves(host, certificates, 8443)


def test_a_node_that_takes_no_proxy_header_gets_both_remedies(host, vault):
    text, code = set_up(host, vault, "--passthrough-listen 127.0.0.1:8082")
    assert code == 69 and "proxy_protocol_behavior" in text, text
    assert "--passthrough-proxy-protocol off" in text, text
    assert set_up(host, vault, RELAY)[1] == 0


@pytest.mark.slow
def test_rollback_reopens_the_passthrough_port_that_was_to_be_removed(host, vault, certificates):
    assert set_up(host, vault, RELAY)[1] == 0
    unset = "--unset passthrough-listen,passthrough-proxy-protocol"
    text, code = set_up(host, vault, f"{unset} --health-listen :80")
    assert code == 71 and "rolled back" in text, text
    host.port = 8082
    assert fetch(host, certificates.client_context())[0].status == 200


@pytest.mark.slow
def test_renewal_before_each_start_does_not_wait_for_set_up(host, vault, certificates):
    hook = "/usr/local/bin/vault-redirector-install-certificate /root/chain.pem /root/key.pem"
    shell(host, f"""mkdir -p /etc/systemd/system/{UNIT}.d
        printf '[Service]\\nExecStartPre=+{hook}' >/etc/systemd/system/{UNIT}.d/renew.conf""")
    text, code = set_up(host, vault)
    assert code == 0, text
    host.wait_for_line("skipped /root/chain.pem")
    host.systemctl("restart")
    host.wait_for_line("already installed")
    assert serves(host, certificates)


@pytest.mark.parametrize("mode", ["--vault-addr", "--vault-seed", "consul"])
def test_ca_that_a_standby_still_needs_is_not_removed(host, vault, tmp_path, mode):
    old = Authority(tmp_path / "old")
    pair = old.issue()
    shell(host, f"cp ca.pem new.pem; echo '{old.certificate.read_text()}' >>ca.pem")
    files = types.SimpleNamespace(chain=pair.certificate, key=pair.key)
    with StandInVault(files, 429) as standby, StandInConsul() as consul:
        standby.leader, standby.cluster_id = vault.origin, "blue"
        consul.set([
            entry("a", address="127.0.0.1", port=vault.port),
            entry("b", address="127.0.0.1", port=standby.port, tags=["standby"])])
        nodes = f"{mode} {vault.origin} {mode} {standby.origin}"
        if mode == "consul":
            nodes = f"-S --target service {consul.address}"
        line = command(vault).replace(f"--vault-seed {vault.origin}", nodes)
        assert shell(host, line)[1] == 0
        before = contents(host)
        text, code = shell(host, f"cp new.pem ca.pem; {line}")
        assert code == 69 and "which the present ones accept" in text, text
        assert contents(host) == before
        assert shell(host, f"{line} --force")[1] == 0


@pytest.fixture
def agent(vault):
    with StandInConsul() as consul:
        consul.set([entry("vault-a", port=vault.port)])
        yield consul


def consul_command(vault, address, flags="--target service"):
    return command(vault, flags).replace(f"--vault-seed {vault.origin}", f"-S {address}")


def test_an_unusable_node_name_offers_target_service(host, tmp_path):
    authority = Authority(tmp_path / "nodes")
    pair = authority.issue(extensions="subjectAltName=IP:127.0.0.1")
    shell(host, f"echo '{authority.certificate.read_text()}' >ca.pem")
    files = types.SimpleNamespace(chain=pair.certificate, key=pair.key)
    with StandInVault(files) as vault, StandInConsul() as consul:
        consul.set([entry("vault-a", port=vault.port)])
        text, code = shell(host, consul_command(vault, consul.address, ""))
        assert code == 75 and "use --target service" in text and "sealed" not in text, text

        # The name now resolves, but the certificate lacks it.
        shell(host, "echo 127.0.0.1 vault-a >>/etc/hosts")
        text, code = shell(host, consul_command(vault, consul.address, ""))
        assert code == 69 and "use --target service" in text, text
        assert shell(host, consul_command(vault, consul.address))[1] == 0


@pytest.mark.slow
def test_consul_s_socket_needs_a_group(host, vault, agent, certificates):
    host.run("sh", "-ec", f"""
        echo consul-socket:x:870: >>/etc/group
        cd /etc/systemd/system
        printf '%s\\n' [Socket] ListenStream=/run/consul.sock SocketGroup=consul-socket \\
          SocketMode=0660 >agent.socket
        printf '%s\\n' [Service] 'ExecStart=/lib/systemd/systemd-socket-proxyd {agent.address}' \\
          >agent.service
        systemctl start agent.socket""")
    line = consul_command(vault, "unix:///run/consul.sock")
    text, code = shell(host, line)
    assert code == 69 and "/run/consul.sock: Permission denied" in text, text
    assert re.search("remedy: .*SupplementaryGroups=", text), text
    assert "Permission denied; the service needs a group just for the socket" in text, text
    assert "Clients are redirected" not in text and "port 80 " not in text, text

    (drop_in,) = handbook.blocks("security", "Consul's Unix socket", language="ini")
    shell(host, f"""echo '{drop_in}' >/etc/systemd/system/{UNIT}.d/override.conf
        systemctl daemon-reload && systemctl restart {UNIT}""")
    text, code = shell(host, line)
    assert code == 0 and "Clients are redirected" in text, text
    assert serves(host, certificates)


@pytest.mark.slow
def test_a_restart_that_waits_for_consul_s_unit_is_announced(host, vault, agent):
    line = consul_command(vault, agent.address)
    assert shell(host, line)[1] == 0
    host.run("sh", "-ec", """
        printf '%s\\n' [Service] Type=notify TimeoutStartSec=infinity 'ExecStart=sleep infinity' \\
          >/etc/systemd/system/consul.service
        systemctl daemon-reload
        systemctl start --no-block consul""")
    with concurrent.futures.ThreadPoolExecutor() as pool:
        result = pool.submit(shell, host, f"{line} --hold 50 >/run/output")
        try:
            wait_until("the stop", lambda: host.show("ActiveState") == ["inactive"])
            text = host.run("cat", "/run/output")
            diagnosis, _ = shell(host, "vault-redirector-diagnose")
        finally:
            host.run("systemctl", "stop", "consul")
    assert "will wait for consul.service" in text and "takes a few seconds" not in text, text
    assert "its start waits for consul.service" in diagnosis, diagnosis
    assert result.result()[1] == 0


@pytest.mark.parametrize("late", ["multi-user.target", "cloud-final.service", r"a\x2db.service"])
@pytest.mark.slow
def test_an_ordering_cycle_is_named_until_it_is_removed(host, vault, agent, late):
    line = consul_command(vault, agent.address)
    text, code = shell(host, line)
    assert code == 0 and "ordering_cycle" not in text, text
    host.run("sh", "-ec", rf"""
        cd /etc/systemd/system
        printf '%s\n' [Unit] After=multi-user.target [Service] Type=oneshot ExecStart=true |
          tee cloud-final.service 'a\x2db.service'
        printf '%s\n' [Unit] After=network-online.target 'After={late}' 'Wants={late}' \
          [Service] 'ExecStart=sleep infinity' [Install] WantedBy=multi-user.target >consul.service
        systemctl enable consul""")

    def systemd_finds_a_cycle():
        return "ordering cycle" in shell(host, "systemd-analyze verify multi-user.target")[0]

    assert systemd_finds_a_cycle()
    units = [UNIT, "consul.service", *{late} - {"multi-user.target"}, "multi-user.target", UNIT]
    for each in (line, "vault-redirector-diagnose"):
        text, code = shell(host, each)
        assert code == 0 and "WARN  ordering_cycle: a boot can lose" in text, text
        assert f": {' after '.join(units)}\n" in text and "After=multi-user" not in text, text

    reload = re.search("remedy: remove the After= that makes Consul.*? run `(.*?)`", text)[1]
    shell(host, f"sed -i 3d /etc/systemd/system/consul.service && {reload}")
    assert not systemd_finds_a_cycle()
    text, code = shell(host, line)
    assert code == 0 and "ordering_cycle" not in text, text

"""The setup command on a host with a masked socket unit, or with a dead name server."""

import socket
import threading

import pytest

from harness import tarball
from harness.certs import Certificates
from harness.hosts import NAME
from harness.service import serves
from harness.systemd import obstacle
from harness.tarball import ENVIRONMENT, RELAY, command, contents, set_up, shell

pytestmark = [
    pytest.mark.systemd, pytest.mark.slow,
    pytest.mark.skipif(obstacle() is not None, reason=str(obstacle()))]

host, vault = tarball.host, tarball.vault

UPDATE = "vault-redirector-setup --update"
PASSTHROUGH = "vault-redirector-passthrough.socket"
DEAD_SERVER, LIVE_SERVER = "127.0.0.2", "127.0.0.3"


@pytest.fixture(scope="module")
def certificates(tmp_path_factory):
    return Certificates.make(tmp_path_factory.mktemp("named") / "certificates", NAME)


def test_masked_passthrough_socket_fails_only_a_command_that_needs_it(host, vault, certificates):
    host.run("systemctl", "mask", PASSTHROUGH)
    text, code = set_up(host, vault)
    assert code == 0, text
    text, code = set_up(host, vault)
    assert code == 0 and text.endswith("unchanged: nothing was changed"), text

    before = contents(host), host.show("MainPID")
    for flags in (RELAY, f"{RELAY} --force"):
        text, code = shell(host, f"{UPDATE} {flags}")
        assert code != 0 and PASSTHROUGH in text, text
        assert host.run("readlink", f"/etc/systemd/system/{PASSTHROUGH}") == "/dev/null\n"
        assert (contents(host), host.show("MainPID")) == before, text
    assert serves(host, certificates)


def response_to(query):
    """Every name has the address 127.0.0.1, and no other record."""
    end = query.index(0, 12) + 5
    is_for_ipv4 = query[end - 4:end - 2] == b"\0\1"
    record = b"\xc0\x0c\0\1\0\1\0\0\0\0\0\4" + socket.inet_aton("127.0.0.1")
    counts = bytes([0, 1, 0, is_for_ipv4, 0, 0, 0, 0])
    return query[:2] + b"\x81\x80" + counts + query[12:end] + (record if is_for_ipv4 else b"")


@pytest.fixture
def dead_server(host):
    """Runs both name servers in the host's network, and yields the socket that nobody reads.

    The resolver waits 5 s for that one. It would skip a closed port at once.
    """
    def serve():
        while True:
            query, client = live.recvfrom(512)
            if not query:
                return
            live.sendto(response_to(query), client)

    with (socket.socket(type=socket.SOCK_DGRAM) as dead,
          socket.socket(type=socket.SOCK_DGRAM) as live):
        dead.bind((DEAD_SERVER, 53))
        live.bind((LIVE_SERVER, 53))
        thread = threading.Thread(target=serve, daemon=True)
        thread.start()
        yield dead
        dead.sendto(b"", (LIVE_SERVER, 53))  # Ends the thread.
        thread.join()


def use_name_servers(host, *addresses):
    lines = "".join(f"nameserver {address}\n" for address in addresses)
    host.run("sh", "-c", 'printf %s "$0" >/etc/resolv.conf; chmod 644 /etc/resolv.conf', lines)


def test_change_succeeds_although_the_first_name_server_is_dead(
    host, vault, certificates, dead_server
):
    vault.leader = f"https://{NAME}:{vault.port}"
    use_name_servers(host, LIVE_SERVER)
    text, code = shell(host, command(vault).replace(vault.origin, vault.leader))
    assert code == 0, text

    use_name_servers(host, DEAD_SERVER, LIVE_SERVER)
    text, code = shell(host, f"{UPDATE} --hold 7")
    assert code == 0, text
    assert "trying the new settings as the service: up to 15 s\n" in text
    assert "VAULT_REDIRECTOR_HOLD=7\n" in host.run("cat", ENVIRONMENT)
    assert dead_server.recv(512, socket.MSG_DONTWAIT)
    assert serves(host, certificates)

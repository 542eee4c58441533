"""What a service under systemd serves, and what its diagnosis says."""

from .http import Connection
from .polling import wait_until
from .tls import client_context, fetch


def serves(host, certificates, port=8080):
    host.port = port
    return fetch(host, certificates.client_context())[0].status == 307


def serial_with_redirect(systemd, authority):
    """With `Type=simple`, a restart returns before the port is open."""
    def request():
        try:
            with Connection(systemd.port, tls=client_context(authority.certificate)) as connection:
                serial = connection.socket.getpeercert()["serialNumber"]
                return connection.request("GET", "/v1/sys/health").status == 307 and serial
        except ConnectionRefusedError:
            assert systemd.show("SubState") != ["auto-restart"], systemd.journal()
            return None

    return wait_until("a redirect", request)


def diagnose(systemd, flag=""):
    """The output and the exit code."""
    output = systemd.run("sh", "-c", f"vault-redirector-diagnose {flag}; echo $?")
    text, _, code = output.rstrip().rpartition("\n")
    assert "diagnose" not in systemd.run("ls", "/run", "/run/systemd/system")
    assert "diagnose" not in systemd.run("systemctl", "list-units", "--all")
    return text, int(code)

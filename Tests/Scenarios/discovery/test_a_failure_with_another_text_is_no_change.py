"""The log has a line when a node's state changes, and none when only the failure's text does."""

import contextlib
import socket
import struct

from harness.log import event
from harness.polling import wait_until
from harness.ports import Port
from harness.vault import StandInVault


def test_a_node_that_resets_and_then_refuses(redirector, certificates):
    with StandInVault(certificates, status=429) as standby, contextlib.closing(Port()) as port:
        with socket.create_server(("127.0.0.1", port.number)) as listener:
            # No probe may time out before it is reset: that would be another state.
            run = redirector(
                "--bind", "127.0.0.1", "--vault-cacert", certificates.ca, "--probe-timeout", "60",
                "--vault-addr", f"http://127.0.0.1:{port.number}", "--vault-addr", standby.origin)
            connection, _ = listener.accept()
            connection.recv(4096)
            connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            connection.close()  # With a reset.
            run.wait_for_line(event("node_state_changed", 'to="refusing: '))
        # From now on the port refuses connections.
        seen = standby.requests
        wait_until("more probes", lambda: standby.requests >= seen + 10)
        assert not [line for line in run.lines if "from=refusing" in line]

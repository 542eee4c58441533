"""5,000 idle connections, or 1,000 with TLS, take little memory, and all are still served.

An idle TLS connection keeps no record buffers.
"""

import pytest

from harness.metrics import wait_for_count
from harness.openssl import VERSION

# A bare session of OpenSSL 3.5 has 7.2 KiB more than one of 3.0. Record buffers would add 21.
TLS_BYTES = (18 if VERSION == (3, 0) else 26) << 10


@pytest.mark.parametrize(("tls", "count", "bytes_each"), [
    (False, 5000, 2 << 10), (True, 1000, TLS_BYTES)])
def test_idle(serving, dial, many_descriptors, tls, count, bytes_each):
    # Each worker keeps the buffers of its last sessions, and the kernel chooses who accepts.
    run = serving("--workers", "1", "--keep-alive-timeout", "600", tls=tls)
    with dial(run) as warm:
        warm.request("GET", "/", Connection="close")
    before = run.memory()["Anonymous"]
    idle = []
    for _ in range(count):
        idle.append(dial(run, seconds=60))
        assert idle[-1].request("GET", "/").status == 307
    metrics = wait_for_count(run, "connections_active", count + 1)
    assert metrics("connections_rejected_total") == 0
    assert run.memory()["Anonymous"] - before < count * bytes_each + (2 << 20)
    for number, connection in enumerate(idle):
        response = connection.request("GET", f"/{number}")
        assert response["Location"].endswith(f"/{number}")
        connection.socket.close()
    wait_for_count(run, "connections_active", 1)

"""300 clients that send a byte at a time delay no other client."""

from harness.metrics import scrape

CLIENTS = 300  # More than the events that a worker takes at once.
HEAD = b"GET /v1/x HTTP/1.1\r\nHost: x\r\nX-Long: " + 1000 * b"x"


def test_others_are_served_before_any_of_them_ends(serving, dial, many_descriptors, transport):
    run = serving("--head-timeout", "86400", "--workers", "1", tls=transport == "tls")
    slow = [dial(run) for _ in range(CLIENTS)]
    with dial(run) as good:
        for byte in HEAD[:20]:
            for connection in slow:
                connection.send(bytes([byte]))
            assert good.request("GET", "/v1/x").status == 307
    assert scrape(run)("connections_active", listener="public") >= CLIENTS
    for connection in slow:
        connection.socket.close()

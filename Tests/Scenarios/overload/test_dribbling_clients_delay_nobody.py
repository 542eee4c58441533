"""300 clients that send a byte a second end at --head-timeout, and delay no other client."""

import threading

from harness.metrics import scrape, wait_for_count

CLIENTS = 300  # More than the events that a worker takes at once.
HEAD = b"GET /v1/x HTTP/1.1\r\nHost: x\r\nX-Long: " + 1000 * b"x"


def dribble(connections, stopping):
    """Sends one more byte of a head on each connection, once a second, until all are closed."""
    left = {connection: iter(HEAD[1:]) for connection in connections}
    while left and not stopping.wait(1):
        for connection in list(left):
            try:
                connection.send(bytes([next(left[connection])]))
            except OSError:
                del left[connection]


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


def test_they_end_at_the_deadline(serving, dial, many_descriptors, transport):
    run = serving("--head-timeout", "6", tls=transport == "tls")
    slow = []
    for _ in range(CLIENTS):
        slow.append(dial(run, seconds=60))
        slow[-1].send(HEAD[:1])
    stopping = threading.Event()
    thread = threading.Thread(target=dribble, args=(slow, stopping), daemon=True)
    thread.start()
    wait_for_count(run, "http_requests_total", CLIENTS, code="408")
    stopping.set()
    thread.join()
    # Clients that read their answer find it whole.
    for connection in slow[:50]:
        assert connection.response().status == 408
    for connection in slow:
        connection.socket.close()
    wait_for_count(run, "connections_closed_total", CLIENTS, reason="head_timeout")

"""A client that pipelines and never reads takes little memory, until --write-timeout ends it."""

from harness.late import Narrow, server_end
from harness.metrics import wait_for_count
from harness.polling import wait_until

REQUESTS = 500 * (b"GET /" + 900 * b"x" + b" HTTP/1.1\r\nHost: x\r\n\r\n")


def send_until_nobody_takes(run, client):
    """Sends until the server reads no more, or has closed the connection.

    The server reads no more when the client has blocked for a second, while the server has answers
    that it cannot send and requests that it has not read.
    """
    client.settimeout(1)
    left = memoryview(REQUESTS)
    while True:
        try:
            left = left[client.send(left):] or memoryview(REQUESTS)
        except TimeoutError:
            end = server_end(run, client)
            if end.unsent and end.unread or end.state is None:
                return
        except OSError:
            return


def test_it_is_closed(serving, dial, transport, memory_growth):
    run = serving("--write-timeout", "3", tls=transport == "tls")
    with dial(run) as warm:
        warm.request("GET", "/", Connection="close")
    growth = memory_growth(run, "Rss")
    greedy = [dial(run) for _ in range(4)]
    for connection in greedy:
        send_until_nobody_takes(run, connection.socket)
    # Other clients are served meanwhile.
    with dial(run) as other:
        assert other.request("GET", "/").status == 307
    growth.assert_below_if_measured(6 << 20)
    wait_for_count(run, "connections_closed_total", len(greedy), reason="write_timeout")
    for connection in greedy:
        connection.socket.close()
    growth.assert_below_if_measured(6 << 20)


def test_one_that_reads_slowly_is_served_whole(serving, certificates, transport):
    """The requests of a round fit into the server's socket, and their answers into no socket."""
    run = serving("--write-timeout", "600", "--head-timeout", "600", tls=transport == "tls")
    tls = certificates.client_context() if transport == "tls" else None
    with Narrow(run, tls, receive_buffer=16 << 10, segment=1460) as connection:
        for _ in range(10):
            connection.send(
                b"".join(b"GET /%d HTTP/1.1\r\nHost: x\r\n\r\n" % n for n in range(1000)))
            wait_until("answers to wait", lambda: server_end(run, connection.socket).unsent)
            for number in range(1000):
                assert connection.response()["Location"].endswith(f"/{number}")

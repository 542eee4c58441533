"""A stop at --max-connections takes no new clients, and serves those that wait in the kernel."""

import contextlib
import signal

import pytest

from harness.http import Connection
from harness.metrics import scrape
from harness.polling import wait_until

REQUEST = b"GET /v1/x HTTP/1.1\r\nHost: a\r\n\r\n"


@pytest.mark.parametrize("workers", [1, 4])
def test_nobody_is_reset(serving, workers):
    run = serving(
        "--workers", workers, "--max-connections", "2", "--shutdown-timeout", "120", tls=False)

    def is_kept_out() -> bool:
        try:
            late = stack.enter_context(Connection(run.port, seconds=0.5, source="127.0.2.1"))
        except (TimeoutError, ConnectionRefusedError, ConnectionResetError):
            # Closing the port resets a late connection that is still in the backlog.
            return True
        late.socket.close()
        return False

    with contextlib.ExitStack() as stack:
        def connect(number: int) -> Connection:
            return stack.enter_context(Connection(run.port, seconds=60, source=f"127.0.1.{number}"))

        # Each of these has its place for a second.
        for number in range(1, 9):
            connect(number).send(REQUEST[:1])
        waiting = [connect(number) for number in range(9, 21)]
        for client in waiting:
            client.send(REQUEST)
        wait_until("the limit", lambda: scrape(run)("accept_pauses_total") > 0)
        run.signal(signal.SIGTERM)
        wait_until("the port to be closed", is_kept_out)
        for client in waiting:
            assert client.response().status == 307
            client.socket.close()
    assert run.wait() == 0

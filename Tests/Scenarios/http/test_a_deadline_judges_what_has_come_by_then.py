"""A process that was stopped for longer than its deadlines answers all requests it received."""

import datetime
import select

from harness.late import Narrow, server_end, standing_still, wait_for_delivery
from harness.polling import wait_until

# Longer than a client waits, and shorter than --stale-limit. Only the moved clock gets there.
SECONDS = 100
FIRST = b"GET /v1/first HTTP/1.1\r\nHost: x\r\n\r\n"


def pass_deadlines(clock):
    clock.move(datetime.timedelta(), passed=datetime.timedelta(seconds=SECONDS + 1))


def test_more_records_than_a_turn_reads(serving, dial, clock):
    run = serving(
        "--workers", "1", "--head-timeout", SECONDS, "--body-timeout", SECONDS,
        environment=clock.environment)
    count, size = 40, 500
    with dial(run) as head, dial(run) as body:
        head.send(b"GET /v1/head HTTP/1.1\r\n")
        body.send(b"PUT /v1/x HTTP/1.1\r\nHost: x\r\nContent-Length: %d\r\n\r\n" % (count * size))
        assert body.response().status == 307
        with standing_still(run):
            for number in range(count):
                head.send(b"X-%d: y\r\n" % number)
                body.send(size * b"x")
            head.send(b"Host: x\r\n\r\n")
            body.send(b"GET /v1/next HTTP/1.1\r\nHost: x\r\n\r\n")
            wait_for_delivery(run, head.socket)
            wait_for_delivery(run, body.socket)
            pass_deadlines(clock)
        assert head.response().status == 307
        assert body.response()["Location"].endswith("/v1/next")


def test_answers_that_clients_have_made_room_for(serving, clock, many_descriptors):
    run = serving(
        "--workers", "1", "--write-timeout", SECONDS, tls=False, environment=clock.environment)
    count = 1500
    clients = [Narrow(run, receive_buffer=8192) for _ in range(10)]
    for client in clients:
        client.send(count * FIRST)
    wait_until("answers to wait", lambda: all(server_end(run, c.socket).unsent for c in clients))
    with standing_still(run):
        for client in clients:
            while server_end(run, client.socket).unsent:
                while select.select([client.socket], [], [], 0.02)[0]:
                    client.leftover += client.socket.recv(1 << 20)
        pass_deadlines(clock)
    for client in clients:
        assert [client.response().status for _ in range(count)] == count * [307]

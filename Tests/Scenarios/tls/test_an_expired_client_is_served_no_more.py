"""A connected client is refused soon after its certificate has expired.

So it is after the revocation list of its issuer has expired. A client is judged again at its next
request if the last time was more than a minute ago.
"""

import datetime

import pytest

from harness.authority import CLIENT, Authority
from harness.http import Connection
from harness.metrics import wait_for_count
from harness.tls import client_context

DAY = datetime.timedelta(days=1)
MINUTE = datetime.timedelta(minutes=1)


# After how many days the certificate and the list expire, and the status after two days.
@pytest.mark.parametrize(
    ("certificate", "list_", "status"), [(1, 9, 403), (9, 1, 403), (9, 9, 307)],
    ids=["certificate", "list", "neither"])
def test_after_two_days(serving, certificates, clock, tmp_path, certificate, list_, status):
    staff = Authority(tmp_path / "staff", "Staff")
    pair = staff.issue("staff", extensions=CLIENT, end=certificate * DAY)
    # The connection must outlive the minute.
    run = serving(
        "--client-ca", staff.certificate, "--client-crl", staff.revocation_list(end=list_ * DAY),
        "--keep-alive-timeout", "600", environment=clock.environment)
    context = client_context(certificates.ca, pair.certificate, pair.key)
    with Connection(run.port, tls=context, seconds=60) as connection:
        assert connection.request("GET", "/v1/first").status == 307
        clock.move(2 * DAY, passed=MINUTE)
        assert connection.request("GET", "/v1/second").status == status
        if status == 403:
            assert connection.read_to_end() == b""
    wait_for_count(
        run, "connections_closed_total", int(status == 403), reason="client_certificate")

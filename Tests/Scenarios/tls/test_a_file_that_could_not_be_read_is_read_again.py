"""A replaced TLS file that could not be read is read again, although it does not change any more.

Otherwise a client would be served although the list that revokes it is there.
"""

import resource
import shutil

from harness.authority import CLIENT, Authority
from harness.http import Connection
from harness.metrics import Scraper, wait_for_count
from harness.tls import client_context


def test_a_revocation_list_without_a_descriptor_to_read_it(serving, certificates, tmp_path):
    staff = Authority(tmp_path / "staff", "Staff")
    leaving = staff.issue("leaving", extensions=CLIENT)
    (tmp_path / "live").mkdir()
    revoked = shutil.copy(staff.revocation_list(), tmp_path / "live" / "crl.pem")
    run = serving("--client-ca", staff.certificate, "--client-crl", revoked)
    context = client_context(certificates.ca, leaving.certificate, leaving.key)

    def look_again(name: str):
        # Any change in the directory makes it look at its files at once, and not after ten seconds.
        (tmp_path / "live" / name).write_text("other")

    with Connection(run.port, tls=context, seconds=60) as connection, Scraper(run) as metrics:
        assert connection.request("GET", "/v1/first").status == 307
        metrics()
        staff.revoke(leaving)
        new = staff.revocation_list()
        run.wait_for_start()
        soft, hard = resource.prlimit(run.pid, resource.RLIMIT_NOFILE)
        # It keeps its open descriptors, and gets no new one.
        resource.prlimit(run.pid, resource.RLIMIT_NOFILE, (3, hard))
        shutil.copy(new, revoked)
        wait_for_count(metrics, "tls_reloads_total", 1, result="failure")
        for number in range(20):
            look_again(f"{number}")
        assert connection.request("GET", "/v1/second").status == 307
        resource.prlimit(run.pid, resource.RLIMIT_NOFILE, (soft, hard))
        look_again("last")
        wait_for_count(metrics, "tls_reloads_total", 1, result="success")
        assert connection.request("GET", "/v1/third").status == 403
    # When this line is there, all earlier lines are there, too.
    run.wait_for_event("certificate_unchanged")
    [line] = [line for line in run.lines if f"{revoked}: cannot be read" in line]
    assert "Too many open files" in line

"""A certificate that is not valid yet at SIGHUP is served once it is, also if no file is
watched."""

import datetime
import os
import signal

from harness.authority import Authority
from harness.log import event

HOUR = datetime.timedelta(hours=1)


def test_without_another_signal(serving, clock, tmp_path):
    root = Authority(tmp_path / "root")
    old, new = root.issue(), root.issue(start=HOUR)
    run = serving(
        "-c", old.certificate, "-k", old.key, "--cert-watch", "off", tls=False,
        environment=clock.environment)
    os.replace(new.certificate, old.certificate)
    os.replace(new.key, old.key)
    run.signal(signal.SIGHUP)
    run.wait_for_line(event("tls_file_warning", "until the new one is valid"))
    clock.move(2 * HOUR)
    run.wait_for_event("certificate_reloaded")

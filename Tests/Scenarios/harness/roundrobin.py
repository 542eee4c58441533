"""A real HAProxy that passes each TCP connection to the next of some ports on loopback."""

import contextlib
import os
import signal
import socket
import subprocess

CONFIGURATION = """\
global
  nbthread 1
  maxconn 200

listen nodes
  mode tcp
  bind fd@{listener}
  balance roundrobin
  timeout connect 60s
  timeout client 1h
  timeout server 1h
"""


class RoundRobin:
    """Takes connections on `port` at once, and until the end of its `with` block.

    With an `http_request` rule, such as `deny`, it proxies plain HTTP instead of TCP.
    `settings` are further lines for its `listen` section, such as a health check.
    """

    def __init__(self, scratch, ports: list[int], http_request: str = "", settings: str = ""):
        with socket.create_server(("127.0.0.1", 0)) as listener:
            self.port = listener.getsockname()[1]
            path = scratch / f"haproxy-{self.port}.cfg"
            path.write_text(
                CONFIGURATION.format(listener=listener.fileno()) + settings
                + (f"  mode http\n  http-request {http_request}\n" if http_request else "")
                + "".join(f"  server n{port} 127.0.0.1:{port}\n" for port in ports))
            self._process = subprocess.Popen(
                ["haproxy", "-db", "-f", path], pass_fds=[listener.fileno()])

    def __enter__(self) -> "RoundRobin":
        return self

    def __exit__(self, *_):
        self._process.kill()
        self._process.wait()

    @contextlib.contextmanager
    def stalled(self):
        """Passes nothing on during this block. Connections stay open, and no byte is lost."""
        self._process.send_signal(signal.SIGSTOP)
        os.waitid(os.P_PID, self._process.pid, os.WSTOPPED)
        try:
            yield
        finally:
            self._process.send_signal(signal.SIGCONT)

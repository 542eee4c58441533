"""A slow backend for Vault's Consul secrets engine: a long request with an effect to count."""

import contextlib
import http.server
import json
import threading
import time
import uuid
from collections.abc import Iterator


class SlowIssuer(http.server.ThreadingHTTPServer):
    """Adds a token to `tokens` as soon as a request arrives, and responds after `seconds`."""

    def __init__(self, seconds: float) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.seconds = seconds
        self.tokens: list[str] = []
        self.address = f"127.0.0.1:{self.server_port}"


class _Handler(http.server.BaseHTTPRequestHandler):
    server: SlowIssuer

    def do_PUT(self) -> None:
        self.rfile.read(int(self.headers["Content-Length"]))
        token = str(uuid.uuid4())
        self.server.tokens.append(token)
        time.sleep(self.server.seconds)
        body = json.dumps({"AccessorID": str(uuid.uuid4()), "SecretID": token})
        # Vault hangs up if its own client is cut.
        with contextlib.suppress(ConnectionError):
            self.send_response(200)
            self.end_headers()
            self.wfile.write(body.encode())


@contextlib.contextmanager
def slow_issuer(seconds: float) -> Iterator[SlowIssuer]:
    with SlowIssuer(seconds) as issuer:
        threading.Thread(target=issuer.serve_forever, daemon=True).start()
        try:
            yield issuer
        finally:
            issuer.shutdown()

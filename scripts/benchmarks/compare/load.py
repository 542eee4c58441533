"""An open-loop load: new clients arrive at a fixed rate, write once and never retry."""

import asyncio
import dataclasses
import http.client
import io
import itertools
import ssl
import time
import urllib.parse
import uuid

RATE = 50  # new clients per second
TIMEOUT = 30.0  # seconds per request, as in hvac
MAX_REQUESTS = 5  # per call, redirects included
BODY = '{"data":{"key":"value"}}'
OWN_503 = "503 from the contender"


@dataclasses.dataclass(frozen=True)
class Call:
    seconds: float
    error: str  # empty for a success


@dataclasses.dataclass(frozen=True)
class Load:
    """The clients of the contender at `origin`."""

    origin: str
    token: str
    context: ssl.SSLContext
    timeout: float = TIMEOUT

    async def offer(self, stop: asyncio.Event) -> list[asyncio.Task[Call]]:
        """Starts calls until `stop` is set, however many are still waiting."""
        calls, began = [], time.monotonic()
        for number in itertools.count():
            await asyncio.sleep(began + number / RATE - time.monotonic())
            if stop.is_set():
                break
            calls.append(asyncio.create_task(self.call()))
        return calls

    async def call(self) -> Call:
        began = time.monotonic()
        try:
            error = await self._write()
        except (OSError, EOFError) as failure:  # TimeoutError is an OSError.
            error = type(failure).__name__
        return Call(time.monotonic() - began, error)

    async def _write(self) -> str:
        url = f"{self.origin}/v1/secret/data/{uuid.uuid4()}"
        for redirects in range(MAX_REQUESTS):
            async with asyncio.timeout(self.timeout):
                status, url = await self._put(urllib.parse.urlsplit(url))
            if status == 503 and not redirects:
                return OWN_503
            if status != 307:
                return "" if status == 200 else f"status {status}"
        return "too many redirects"

    async def _put(self, url: urllib.parse.SplitResult) -> tuple[int, str]:
        """Returns the status and `Location` of one request on a new TLS connection."""
        reader, writer = await asyncio.open_connection(url.hostname, url.port, ssl=self.context)
        try:
            writer.write(
                f"PUT {url.path} HTTP/1.1\r\nHost: {url.netloc}\r\nX-Vault-Token: {self.token}\r\n"
                f"Content-Length: {len(BODY)}\r\n\r\n{BODY}".encode())
            head = io.BytesIO(await reader.readuntil(b"\r\n\r\n"))
        finally:
            writer.transport.abort()  # A TLS shutdown would wait for a frozen peer.
        status = int(head.readline().split()[1])
        return status, http.client.parse_headers(head).get("Location", "")

"""POST requests from the event loop to a URL that an operator has configured, limited in time and response size."""

import asyncio
import socket
from collections.abc import Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import partial
from typing import Final

from wire.http_client import HttpClient, HttpError, Response

RESPONSE_BYTES_MAX: Final = 6 * 1024 * 1024
CONNECT_S_MAX: Final = 5.0
# Exploration recognizes a delivery to a server in the test's own process by its user agent.
JSON_HEADERS: Final = {"Content-Type": "application/json", "User-Agent": "trizone-trigger"}


class Endpoint:
    """A URL with its own thread pool, so that a hanging server delays no other. The threads exit with the object."""

    def __init__(self, url: str, *, concurrency: int = 8, timeout_s: float = 30.0) -> None:
        self._client = HttpClient(url, timeout_s, connect_timeout_s=CONNECT_S_MAX, bytes_max=RESPONSE_BYTES_MAX)
        self._timeout_s = timeout_s
        self._slots = asyncio.Semaphore(concurrency)
        self._threads = ThreadPoolExecutor(concurrency, "http")

    async def post(self, body: bytes, headers: Mapping[str, str] = JSON_HEADERS) -> Response:
        """Send one request on a new connection. The timeout starts once it is connected. Raises HttpError."""
        loop = asyncio.get_running_loop()
        async with self._slots:
            connection = await loop.run_in_executor(self._threads, self._client.connect)
            sock = connection.sock
            send = partial(self._client.request, "POST", "", body, headers, connection=connection)
            try:
                async with asyncio.timeout(self._timeout_s):
                    return await loop.run_in_executor(self._threads, send)
            except TimeoutError:
                raise HttpError(f"timed out after {self._timeout_s:g} s") from None
            finally:
                # Frees the thread after a timeout or a cancellation.
                with suppress(OSError):
                    sock.shutdown(socket.SHUT_RDWR)

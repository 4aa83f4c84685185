"""An in-memory S3 server on a free local port, with the operations that services.archive.s3_store uses.

Within `with LocalS3("backups") as s3`, `s3.settings` is the `s3` section of a cluster's settings. The server keeps its
port while it is switched off. It checks the access key id of a request, but not the signature.
"""

import hashlib
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import NamedTuple, Self
from urllib.parse import parse_qsl, quote, unquote

from testbed.harness.settings import HOST

ACCESS_KEY_ID = "harness"
# Small, so that every test of listings covers several pages.
PAGE_KEYS = 3


class Response(NamedTuple):
    """An HTTP response."""

    status: int
    body: bytes = b""
    headers: tuple[tuple[str, str], ...] = ()


def error_response(status: int, code: str) -> Response:
    """An error response in S3's format."""
    return Response(status, f"<Error><Code>{code}</Code><Message>refused</Message></Error>".encode())


class LocalS3(ThreadingHTTPServer):
    """Tests may read and set its attributes at any time."""

    request_queue_size = 128

    def __init__(self, *buckets: str) -> None:
        super().__init__((HOST, 0), _Handler)
        self.settings = {"endpoint": f"http://{HOST}:{self.server_port}", "access_key_id": ACCESS_KEY_ID}
        self.buckets: dict[str, dict[str, bytes]] = {name: {} for name in buckets}
        # While this is false, the server closes every connection without a response.
        self.is_on = True
        self.forced_response: Response | None = None
        # The server closes the connection after this many bytes of a response body.
        self.sent_bytes_max: int | None = None
        # The headers of the latest request of each method.
        self.last_headers: dict[str, dict[str, str]] = {}
        self.held: tuple[str, threading.Event, threading.Event] | None = None

    @contextmanager
    def hanging(self, path: str) -> Iterator[threading.Event]:
        """Within the block, hold requests whose `bucket/key` begins with `path`. Yields an event set by the first."""
        has_request, released = threading.Event(), threading.Event()
        self.held = f"/{path}", has_request, released
        try:
            yield has_request
        finally:
            self.held = None
            released.set()

    def __enter__(self) -> Self:
        threading.Thread(target=self.serve_forever, args=(0.02,), name="s3", daemon=True).start()
        return self

    def __exit__(self, *_: object) -> None:
        self.is_on = False
        self.shutdown()
        self.server_close()


class _Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    server: LocalS3

    def handle(self) -> None:
        with suppress(ConnectionError):
            super().handle()

    def log_message(self, *_: object, **__: object) -> None:
        pass

    def _serve(self) -> None:
        size_bytes = int(self.headers.get("Content-Length", 0))
        data = self.rfile.read(size_bytes)
        self.close_connection = True
        if not self.server.is_on or len(data) < size_bytes:
            return
        if (held := self.server.held) and self.path.startswith(held[0]):
            held[1].set()
            held[2].wait()
        self.server.last_headers[self.command] = {name.lower(): value for name, value in self.headers.items()}
        response = self.server.forced_response or self._response(data)
        sent = response.body[: self.server.sent_bytes_max]
        self.send_response(response.status)
        for name, value in (*response.headers, ("Content-Length", str(len(response.body))), ("Connection", "close")):
            self.send_header(name, value)
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(sent)

    do_GET = do_HEAD = do_PUT = do_DELETE = _serve

    def _response(self, data: bytes) -> Response:
        if f"Credential={ACCESS_KEY_ID}/" not in self.headers.get("Authorization", ""):
            return error_response(403, "InvalidAccessKeyId")
        path, _, query = self.path.partition("?")
        bucket, _, key = unquote(path[1:]).partition("/")
        objects = self.server.buckets.get(bucket)
        if objects is None:
            return error_response(404, "NoSuchBucket")
        if not key:
            return _listing(objects.copy(), dict(parse_qsl(query)))
        if self.command == "PUT":
            objects[key] = data
            encryption = [(name, value) for name, value in self.headers.items() if "server-side-encryption" in name]
            return Response(200, headers=(_etag(data), *encryption))
        if self.command == "DELETE":
            objects.pop(key, None)
            return Response(204)
        found = objects.get(key)
        return error_response(404, "NoSuchKey") if found is None else _content(found, self.headers.get("Range"))


def _etag(data: bytes) -> tuple[str, str]:
    return "ETag", f'"{hashlib.md5(data).hexdigest()}"'


def _content(data: bytes, byte_range: str | None) -> Response:
    etag = _etag(data)
    if byte_range is None:
        return Response(200, data, (etag,))
    begin = int(byte_range.removeprefix("bytes=").removesuffix("-"))
    return Response(206, data[begin:], (etag, ("Content-Range", f"bytes {begin}-{len(data) - 1}/{len(data)}")))


def _listing(objects: dict[str, bytes], query: dict[str, str]) -> Response:
    after = unquote(query.get("continuation-token", ""))
    keys = sorted(key for key in objects if key.startswith(query.get("prefix", "")) and key > after)
    page, has_more = keys[:PAGE_KEYS], len(keys) > PAGE_KEYS
    text = f"<EncodingType>url</EncodingType><IsTruncated>{str(has_more).lower()}</IsTruncated>"
    text += "".join(f"<Contents><Key>{quote(key)}</Key><Size>{len(objects[key])}</Size></Contents>" for key in page)
    if has_more:
        text += f"<NextContinuationToken>{quote(page[-1])}</NextContinuationToken>"
    return Response(200, f"<ListBucketResult>{text}</ListBucketResult>".encode())

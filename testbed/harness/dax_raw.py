"""A DAX client on a plain socket, for requests that AWS's clients never send. It shares no code with dax/."""

import socket
import ssl
from hashlib import sha256
from typing import Any, NamedTuple, Self

import cbor2

from access.signing import Credentials, signature_of, timestamp
from runtime.clock import SystemClock

AUTHORIZE_CONNECTION = 1489122155
ENDPOINTS = 455855874
DEFINE_KEY_SCHEMA = -742646399
DEFINE_ATTRIBUTE_LIST_ID = -1230579644
DEFINE_ATTRIBUTE_LIST = 670678385
GET_ITEM = 263244906
PUT_ITEM = -2106490455
DELETE_ITEM = 1013539361
BATCH_WRITE_ITEM = 116217951
TRANSACT_GET_ITEMS = 1866287579
TRANSACT_WRITE_ITEMS = -1160037738

AUTHORIZE_AGAIN = [4, 23, 31, 33]
# The options that the Python client sends with a plain getItem.
PLAIN_OPTIONS = bytes.fromhex("bf0300ff")
ANY_KEY = Credentials("local", "local")
TIMEOUT_S = 20.0


def items(*values: Any) -> bytes:
    """CBOR items, back to back."""
    return b"".join(cbor2.dumps(value) for value in values)


def hello(user_agent: str = "DaxTestClient") -> bytes:
    return items("J7yne5G", 0, None, {"UserAgent": user_agent}, 0)


def request(method: int, *arguments: Any) -> bytes:
    return items(1, method, *arguments)


def get_item(table: str, key: bytes, options: bytes = PLAIN_OPTIONS) -> bytes:
    return request(GET_ITEM, table.encode(), key) + options


def put_item(table: str, key: bytes, list_id: int, *values: Any) -> bytes:
    return request(PUT_ITEM, table.encode(), key, items(list_id, *values), None)


def signed_arguments(
    credentials: Credentials = ANY_KEY,
    *,
    region: str = "us-east-1",
    service: str = "dax",
    host: str = "dax.amazonaws.com",
    now_ms: int | None = None,
) -> tuple[str, str, bytes, str | None, str | None]:
    """The arguments of authorizeConnection."""
    stamp = timestamp(SystemClock.wall_ms() if now_ms is None else now_ms)
    scope = f"{stamp[:8]}/{region}/{service}/aws4_request"
    canonical = f"POST\n/\n\nhost:{host}\nx-amz-date:{stamp}\n\nhost;x-amz-date\n{sha256().hexdigest()}"
    to_sign = f"AWS4-HMAC-SHA256\n{stamp}\n{scope}\n{sha256(canonical.encode()).hexdigest()}"
    signature = signature_of(credentials.secret, scope, stamp, canonical)
    return credentials.access_key, signature, to_sign.encode(), credentials.token or None, None


def authorization(credentials: Credentials = ANY_KEY, **options: Any) -> bytes:
    """An authorizeConnection, with the options of `signed_arguments`."""
    return request(AUTHORIZE_CONNECTION, *signed_arguments(credentials, **options))


class Failure(NamedTuple):
    """An error reply."""

    codes: list[int]
    message: str
    name: str | None


class RawClient:
    """One connection. It sends `opening` first, which by default is hello and an authorization."""

    def __init__(self, host: str, port: int, *, opening: bytes | None = None, ca_file: object = None) -> None:
        self.socket = socket.create_connection((host, port), TIMEOUT_S)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if ca_file:
            context = ssl.create_default_context(cafile=str(ca_file))
            self.socket = context.wrap_socket(self.socket, server_hostname=host)
        self._file = self.socket.makefile("rb")
        self.send(hello() + authorization() if opening is None else opening)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        self._file.close()
        self.socket.close()

    def send(self, data: bytes) -> None:
        self.socket.sendall(data)

    def read_item(self) -> Any:
        """The next CBOR item, such as the second part of a batch's result."""
        return cbor2.load(self._file)

    def read_reply(self) -> Any:
        """The first item of the next result, or a Failure."""
        if not (codes := self.read_item()):
            return self.read_item()
        message, details = self.read_item(), self.read_item()
        return Failure(codes, message, details[1] if details else None)

    def call(self, data: bytes) -> Any:
        self.send(data)
        return self.read_reply()

    def read_to_end(self) -> bytes:
        """What arrives until the server closes the connection. Raises ConnectionResetError after a reset."""
        return self._file.read()

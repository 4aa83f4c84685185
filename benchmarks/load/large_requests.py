"""Requests that are built when they are sent, for tables whose requests would not fit into memory. Pure."""

import random
from base64 import b64encode
from collections.abc import Sequence
from functools import cache
from typing import Any

from benchmarks.load.etcd_messages import message
from benchmarks.load.requests import ETCD_GRPC, TABLE, Operation, headers, key_name

_POOL_BYTES = 8 * 1024 * 1024
# A prime, so that consecutive items start far apart and no two of the first eight million start at the same place.
_STRIDE = 1_299_709
# A batch of such values still fits into the window of a gRPC connection (connections.py).
VALUE_BYTES_MAX = 1800
_TABLE = TABLE.encode()
_ITEM = b'{"pk":{"S":"%b"},"value":{"S":"%b"}}'


@cache
def _pool() -> bytes:
    return b64encode(random.Random(1).randbytes(_POOL_BYTES))


def value_of(number: int, size: int) -> bytes:
    """The value of an item. It is random text, because compressible data would favour the store."""
    start = number * _STRIDE % _POOL_BYTES
    return _pool()[start : start + size]


def _dynamodb_body(operation: Operation, items: Sequence[tuple[bytes, bytes]]) -> bytes:
    if operation.name == "batch":
        puts = b",".join([b'{"PutRequest":{"Item":%b}}' % (_ITEM % item) for item in items])
        return b'{"RequestItems":{"%b":[%b]}}' % (_TABLE, puts)
    if operation.name == "put":
        return b'{"TableName":"%b","Item":%b}' % (_TABLE, _ITEM % items[0])
    strong = b',"ConsistentRead":true' if operation.name == "strong" else b""
    return b'{"TableName":"%b","Key":{"pk":{"S":"%b"}}%b}' % (_TABLE, items[0][0], strong)


class LargeRequests(Sequence[bytes]):
    """One `put`, `strong`, `eventual` or `batch` for each of `count` items: HTTP requests, or messages for etcd."""

    def __init__(self, operation: Operation, count: int, value_bytes: int, host: str, dialect: str) -> None:
        self._operation = operation
        self._count = count
        self._value_bytes = value_bytes
        self._is_for_etcd = dialect == ETCD_GRPC
        lines = "".join(f"{name}: {value}\r\n" for name, value in headers(operation.target).items())
        self._head = f"POST / HTTP/1.1\r\nHost: {host}\r\n{lines}Content-Length: ".encode("ascii")
        _pool()

    def __len__(self) -> int:
        return -(-self._count // self._operation.items)

    def __getitem__(self, position: Any) -> Any:
        first = position * self._operation.items
        numbers = range(first, min(first + self._operation.items, self._count))
        if not numbers:
            raise IndexError(position)
        items = [(key_name(number).encode(), value_of(number, self._value_bytes)) for number in numbers]
        if self._is_for_etcd:
            return message(self._operation.name, items)
        body = _dynamodb_body(self._operation, items)
        return b"%b%d\r\n\r\n%b" % (self._head, len(body), body)

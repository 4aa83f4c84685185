"""etcd's gRPC requests, encoded by hand so that the benchmarks need no stubs for them. Pure."""

from __future__ import annotations

from collections.abc import Sequence

PUT, RANGE, TXN = "/etcdserverpb.KV/Put", "/etcdserverpb.KV/Range", "/etcdserverpb.KV/Txn"
PATHS = {"put": PUT, "strong": RANGE, "eventual": RANGE, "batch": TXN, "transact": TXN, "transact-get": TXN}
_KEY, _VALUE, _SERIALIZABLE = 0x0A, 0x12, 0x38
# The operations of a Txn without conditions, which always succeeds, and their two kinds.
_SUCCESS, _REQUEST_RANGE, _REQUEST_PUT = 0x12, 0x0A, 0x12


def _field(tag: int, data: bytes) -> bytes:
    head, length = bytearray([tag]), len(data)
    while length >= 0x80:
        head.append(length & 0x7F | 0x80)
        length >>= 7
    head.append(length)
    return bytes(head) + data


def message(operation: str, items: Sequence[tuple[bytes, bytes]]) -> bytes:
    """The gRPC message for an operation on these keys and values. Reads ignore the values.

    `strong` is a linearizable read and `eventual` a serializable one. Several items are put or read in one Txn.
    """
    if operation not in PATHS:
        raise ValueError(f"etcd has no {operation!r}")
    is_write = operation in ("put", "batch", "transact")
    parts = [_field(_KEY, key) + (_field(_VALUE, value) if is_write else b"") for key, value in items]
    if PATHS[operation] == TXN:
        body = b"".join(_field(_SUCCESS, _field(_REQUEST_PUT if is_write else _REQUEST_RANGE, part)) for part in parts)
    else:
        body = parts[0] + (bytes((_SERIALIZABLE, 1)) if operation == "eventual" else b"")
    return b"\0" + len(body).to_bytes(4, "big") + body

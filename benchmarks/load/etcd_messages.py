"""etcd's gRPC requests, encoded by hand so that the benchmarks need no stubs for them. Pure."""

from collections.abc import Sequence

from wire.fields import framed

PUT, RANGE, TXN = "/etcdserverpb.KV/Put", "/etcdserverpb.KV/Range", "/etcdserverpb.KV/Txn"
WRITES = {"put": PUT, "batch": TXN, "transact": TXN, "transact-local": TXN}
PATHS = WRITES | {"strong": RANGE, "eventual": RANGE, "transact-get": TXN}
# Field numbers.
_KEY, _VALUE = 1, 2
# The operations of a Txn without conditions, which always succeeds, and their two kinds.
_SUCCESS, _REQUEST_RANGE, _REQUEST_PUT = 2, 1, 2
# The whole field `serializable = true` of a RangeRequest.
_SERIALIZABLE = b"\x38\x01"


def message(operation: str, items: Sequence[tuple[bytes, bytes]]) -> bytes:
    """The gRPC message for an operation on these keys and values. Reads ignore the values.

    `strong` is a linearizable read and `eventual` a serializable one. Several items are put or read in one Txn.
    """
    if operation not in PATHS:
        raise ValueError(f"etcd has no {operation!r}")
    is_write = operation in WRITES
    parts = [framed(_KEY, key) + (framed(_VALUE, value) if is_write else b"") for key, value in items]
    if PATHS[operation] == TXN:
        body = b"".join(framed(_SUCCESS, framed(_REQUEST_PUT if is_write else _REQUEST_RANGE, part)) for part in parts)
    else:
        body = parts[0] + (_SERIALIZABLE if operation == "eventual" else b"")
    return b"\0" + len(body).to_bytes(4, "big") + body

"""What every object store promises, and how it fails.

Kept by services.archive.folder_store and services.archive.s3_store. Invariants: an object is there whole or not at all;
a store that cannot be asked is never taken for one that lacks the object.
"""

from __future__ import annotations

import io
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager
from typing import TYPE_CHECKING, BinaryIO, Final, NamedTuple, Protocol

if TYPE_CHECKING:
    from _typeshed import WriteableBuffer

NAME_BYTES_MAX: Final = 1024
_READ_BYTES: Final = 64 * 1024


class StoreUnavailable(Exception):
    """The store cannot be used right now, for example because it is down, full or slow. The text is for people."""


class StoreRefused(StoreUnavailable):
    """The store rejected the request, and will keep doing so until somebody changes a permission or a setting.

    Jobs that a user can simply start again fail at once. Backups and recovery keep waiting, so that nothing is lost.
    """

    def __init__(self, code: str, message: str) -> None:
        """`code` is S3's error code, such as AccessDenied."""
        super().__init__(message)
        self.code = code


class ObjectMissing(Exception):
    """The store answers, and has no such object."""


class BucketMissing(Exception):
    """There is no such bucket."""


class BadName(ValueError):
    """A name that would lead out of the store, or that it cannot hold."""


class ObjectInfo(NamedTuple):
    """One line of a listing."""

    name: str
    size_bytes: int


class BucketOptions(NamedTuple):
    """What a request says about a bucket besides its name. An S3 server receives these; a folder ignores them."""

    owner: str = ""
    # S3's name for it: AES256 or aws:kms.
    encryption: str = ""
    kms_key_id: str = ""


NO_OPTIONS: Final = BucketOptions()


class ObjectStore(Protocol):
    """Blocking and thread-safe; making one does no I/O. Every method may raise StoreUnavailable and BadName."""

    def put(self, name: str, data: bytes) -> None:
        """Make or replace an object: atomic, and durable on return."""

    def get(self, name: str) -> bytes:
        """A whole object. Raises ObjectMissing."""

    def open(self, name: str) -> BinaryIO:
        """An object as a stream that cannot seek, whose reads may raise StoreUnavailable. Raises ObjectMissing."""

    def list(self, prefix: str) -> Iterator[ObjectInfo]:
        """The objects whose names begin with this text, in any order: not every S3 server sorts them."""

    def delete(self, name: str) -> None:
        """Remove an object if it is there."""


class Stores(Protocol):
    """The stores of one cluster."""

    @property
    def archive(self) -> ObjectStore:
        """Where backups and recorded changes lie."""

    def bucket(self, name: str, options: BucketOptions = NO_OPTIONS, *, create: bool = False) -> ObjectStore:
        """What a request calls S3Bucket; only a folder is created. Blocking. Raises BucketMissing and BadName."""


def check_prefix(prefix: str) -> None:
    """Raises BadName unless names may begin so."""
    try:
        size_bytes = len(prefix.encode())
    except UnicodeEncodeError:
        raise BadName(f"{prefix!r} is not valid Unicode") from None
    if size_bytes > NAME_BYTES_MAX:
        raise BadName(f"an object name must have at most {NAME_BYTES_MAX} bytes, not {size_bytes}")
    # Also for S3: a proxy in front of it may resolve dots, and so reach another bucket.
    if "\0" in prefix or {".", ".."} & set(prefix.split("/")[:-1]):
        raise BadName(f"{prefix!r} must not contain NUL, or . or .. as a directory name")


def check_name(name: str) -> None:
    """Raises BadName unless an object may be called so."""
    check_prefix(name)
    if name.rpartition("/")[2] in ("", ".", ".."):
        raise BadName(f"{name!r} is not a valid object name")


class Source(Protocol):
    """The bytes of an object as a store has them."""

    def read(self, size: int, /) -> bytes:
        """At most so many; none at the end."""

    def close(self) -> None:
        """Give up the rest."""


def stream_of(source: Source, translated: Callable[[], AbstractContextManager[None]]) -> BinaryIO:
    """What ObjectStore.open returns. Every read is within `translated`, which turns foreign errors into ours."""
    return io.BufferedReader(_RawStream(source, translated), _READ_BYTES)


class _RawStream(io.RawIOBase):
    def __init__(self, source: Source, translated: Callable[[], AbstractContextManager[None]]) -> None:
        self._source = source
        self._translated = translated

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: WriteableBuffer) -> int:
        view = memoryview(buffer)
        with self._translated():
            data = self._source.read(len(view))
        view[: len(data)] = data
        return len(data)

    def close(self) -> None:
        self._source.close()
        super().close()

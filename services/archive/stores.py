"""The interface of object stores, and their errors.

Invariants: an object is either complete or absent. An unreachable store is never mistaken for a missing object.
"""

import io
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager
from typing import TYPE_CHECKING, BinaryIO, Final, NamedTuple, Protocol

if TYPE_CHECKING:
    from _typeshed import WriteableBuffer

NAME_BYTES_MAX: Final = 1024
_READ_BYTES: Final = 64 * 1024
# In Kubernetes, the default directories are mounted read-only until the routers share a volume.
READ_ONLY_ADVICE: Final = (
    "With Helm, set archive.volume.enabled or archive.s3.url. With Kustomize, add the component `objects`"
)


class StoreUnavailable(Exception):
    """The store cannot be used right now, for example because it is down, full or slow. Users see the message."""


class StoreRefused(StoreUnavailable):
    """The store rejected the request, and will keep doing so until a permission or a setting is changed.

    Jobs that a user can simply start again fail at once. Backups and recovery keep waiting, so that nothing is lost.
    """

    def __init__(self, code: str, message: str) -> None:
        """`code` is S3's error code, such as AccessDenied."""
        super().__init__(message)
        self.code = code


class ObjectMissing(Exception):
    """The store is reachable, but the object does not exist."""


class BucketMissing(Exception):
    """The bucket does not exist."""


class BadName(ValueError):
    """An object name would escape the store, or the store cannot represent it."""


class ObjectInfo(NamedTuple):
    name: str
    size_bytes: int


class BucketOptions(NamedTuple):
    """The bucket options of a request. They are sent to an S3 server. A directory has no owner and cannot encrypt."""

    owner: str = ""
    # The server-side encryption algorithm as S3 names it: AES256 or aws:kms.
    encryption: str = ""
    kms_key_id: str = ""


NO_OPTIONS: Final = BucketOptions()
DIRECTORY_CANNOT_ENCRYPT: Final = (
    "S3SseAlgorithm and S3SseKmsKeyId cannot be used, because this cluster's buckets are directories, whose files are "
    "not encrypted. Omit them, or set s3.endpoint to an S3 server"
)


class ObjectStore(Protocol):
    """A blocking, thread-safe store. Creating one does no I/O. Every method may raise StoreUnavailable and BadName."""

    def put(self, name: str, data: bytes) -> None:
        """Create or replace an object atomically. The object is durable when this returns."""

    def get(self, name: str) -> bytes:
        """Return the content of an object. Raises ObjectMissing."""

    def open(self, name: str) -> BinaryIO:
        """Open an object as a non-seekable stream, whose reads may raise StoreUnavailable. Raises ObjectMissing."""

    def list(self, prefix: str) -> Iterator[ObjectInfo]:
        """List the objects whose names start with `prefix`, in any order, because not every S3 server sorts them."""

    def delete(self, name: str) -> None:
        """Delete an object if it exists."""


class Stores(Protocol):
    """The archive and the buckets of one cluster."""

    # False if `archive.url` is not set and the default directory is mounted read-only.
    has_archive: bool

    @property
    def archive(self) -> ObjectStore:
        """The store for backups and recorded changes."""

    def bucket(self, name: str, options: BucketOptions = NO_OPTIONS, *, create: bool = False) -> ObjectStore:
        """Open a request's S3Bucket. `create` applies only to directories. Blocks. Raises BucketMissing and BadName."""


def check_prefix(prefix: str) -> None:
    """Raise BadName if `prefix` is not a valid start of an object name."""
    try:
        size_bytes = len(prefix.encode())
    except UnicodeEncodeError:
        raise BadName(f"{prefix!r} is not valid Unicode") from None
    if size_bytes > NAME_BYTES_MAX:
        raise BadName(f"an object name must have at most {NAME_BYTES_MAX} bytes, not {size_bytes}")
    # This also applies to S3, because a proxy in front of it may resolve the dots and reach another bucket.
    if "\0" in prefix or {".", ".."} & set(prefix.split("/")[:-1]):
        raise BadName(f"{prefix!r} must not contain NUL, or . or .. as a directory name")


def check_name(name: str) -> None:
    check_prefix(name)
    if name.rpartition("/")[2] in ("", ".", ".."):
        raise BadName(f"{name!r} is not a valid object name")


class Source(Protocol):
    """A store's raw byte stream of one object."""

    def read(self, size: int, /) -> bytes:
        """Read at most `size` bytes. Returns b"" at the end."""

    def close(self) -> None:
        """Close the stream, discarding any unread bytes."""


def stream_of(source: Source, translated: Callable[[], AbstractContextManager[None]]) -> BinaryIO:
    """Wrap `source` in a buffered stream. Each read runs inside `translated`, which converts the source's errors."""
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

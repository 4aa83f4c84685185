"""The in-memory object store of a simulated cluster.

simulation.cluster.jobs can make it unavailable or make it lose responses. A stored object stays intact until it is
deleted.
"""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from io import BytesIO
from typing import BinaryIO

from services.archive.stores import (
    NO_OPTIONS,
    BucketMissing,
    BucketOptions,
    ObjectInfo,
    ObjectMissing,
    ObjectStore,
    StoreUnavailable,
    stream_of,
)
from simulation.base.world import World

_LOSS_PROBABILITY = 0.3


class MemoryObjectStore:
    """Implements services.archive.stores.ObjectStore, and also Stores for a cluster that has no buckets."""

    def __init__(self, world: World) -> None:
        self.has_archive = True
        self.unavailable_until_s = 0.0
        self.lossy_until_s = 0.0
        self._world = world
        self._randomness = world.random_stream("objects")
        self.stored: dict[str, bytes] = {}
        self.on_put: Callable[[str, bytes], None] = lambda _name, _data: None

    @property
    def archive(self) -> ObjectStore:
        return self

    def bucket(self, name: str, options: BucketOptions = NO_OPTIONS, *, create: bool = False) -> ObjectStore:  # noqa: ARG002
        raise BucketMissing(name)

    def put(self, name: str, data: bytes) -> None:
        with self._request():
            self._world.trace_event(f"the archive stores {name}")
            self._world.add_to_digest(data)
            self.on_put(name, data)
            self.stored[name] = data

    def get(self, name: str) -> bytes:
        with self._request():
            if name not in self.stored:
                raise ObjectMissing(name)
            return self.stored[name]

    def open(self, name: str) -> BinaryIO:
        return stream_of(BytesIO(self.get(name)), self._request)

    def list(self, prefix: str) -> Iterator[ObjectInfo]:
        with self._request():
            found = [ObjectInfo(name, len(data)) for name, data in self.stored.items() if name.startswith(prefix)]
        yield from sorted(found)

    def delete(self, name: str) -> None:
        with self._request():
            self._world.trace_event(f"the archive deletes {name}")
            self.stored.pop(name, None)

    @contextmanager
    def _request(self) -> Iterator[None]:
        if self._world.now < self.unavailable_until_s:
            raise StoreUnavailable("the archive is away")
        yield
        if self._world.now < self.lossy_until_s and self._randomness.random() < _LOSS_PROBABILITY:
            raise StoreUnavailable("the archive did not answer")

"""Maps the settings and bucket names to object stores.

Invariant: a request supplies only a bucket name. Directories, addresses and credentials come from cluster.yaml.
"""

import os
import shutil
import zlib
from pathlib import Path

from runtime.files import is_mounted_read_only
from services.archive.folder_store import DiskUsage, FolderStore
from services.archive.s3_store import S3Server, S3Store
from services.archive.stores import (
    DIRECTORY_CANNOT_ENCRYPT,
    NO_OPTIONS,
    BadName,
    BucketMissing,
    BucketOptions,
    ObjectStore,
    StoreRefused,
    Stores,
)
from topology.settings.archive import BUCKET_NAME, S3_SCHEME, S3Settings, is_store_url
from topology.settings.cluster import ClusterSettings


def stores_of(settings: ClusterSettings, data_folder: Path, disk_usage: DiskUsage = shutil.disk_usage) -> Stores:
    """Return the archive and the buckets of a cluster. Does no I/O outside `data_folder`."""
    return _ClusterStores(settings, data_folder, disk_usage)


def open_store(url: str, s3: S3Settings, base_folder: Path) -> ObjectStore:
    """Return the store at `s3://bucket/prefix` or in a directory relative to `base_folder`. No I/O. Raises BadName."""
    return _store_at(url, S3Server(s3), base_folder)


def with_absolute_folders(settings: ClusterSettings, base_folder: Path) -> ClusterSettings:
    """Resolve the directories in the settings against `base_folder`, so that the settings can be saved elsewhere."""

    def absolute(url: str) -> str:
        return url if not url or url.startswith(S3_SCHEME) else str(_folder_at(url, base_folder))

    archive = settings.archive.model_copy(update={"url": absolute(settings.archive.url)})
    s3 = settings.s3.model_copy(update={"buckets_folder": absolute(settings.s3.buckets_folder)})
    return settings.model_copy(update={"archive": archive, "s3": s3})


def _folder_at(path: str, base_folder: Path) -> Path:
    return base_folder.absolute() / os.path.expanduser(path)


def _store_at(
    url: str, server: S3Server, base_folder: Path, seen_file: Path | None = None, disk_usage: DiskUsage | None = None
) -> ObjectStore:
    if not is_store_url(url):
        raise BadName(f"{url!r} is not a valid location; expected a directory or s3://bucket/prefix")
    if not url.startswith(S3_SCHEME):
        return FolderStore(_folder_at(url, base_folder), seen_file, disk_usage)
    bucket, _, prefix = url.removeprefix(S3_SCHEME).rstrip("/").partition("/")
    return S3Store(server, bucket, prefix and f"{prefix}/")


class _ClusterStores:
    def __init__(self, settings: ClusterSettings, data_folder: Path, disk_usage: DiskUsage) -> None:
        self._disk_usage = disk_usage
        self._server = S3Server(settings.s3)
        self._buckets_folder = _folder_at(settings.s3.buckets_folder or "buckets", data_folder)
        url = settings.archive.url
        seen_file = data_folder / f".archive-{zlib.crc32(url.encode()):08x}" if url else None
        self.archive = _store_at(url or "archive", self._server, data_folder, seen_file, self._disk_usage)
        self.has_archive = bool(url) or not is_mounted_read_only(data_folder / "archive")

    def bucket(self, name: str, options: BucketOptions = NO_OPTIONS, *, create: bool = False) -> ObjectStore:
        if not BUCKET_NAME.fullmatch(name):
            raise BadName(f"{name!r} is not a valid bucket name")
        if endpoint := self._server.settings.endpoint:
            bucket = S3Store(self._server, name, options=options)
            if not bucket.exists():
                raise BucketMissing(f"bucket {name} does not exist at {endpoint}")
            return bucket
        if options.encryption:
            # The job was accepted under other settings.
            raise StoreRefused("NotImplemented", DIRECTORY_CANNOT_ENCRYPT)
        folder = FolderStore(self._buckets_folder / name, disk_usage=self._disk_usage)
        if create:
            folder.create()
        elif not folder.exists():
            raise BucketMissing(f"bucket {name} does not exist; expected the directory {folder}")
        return folder

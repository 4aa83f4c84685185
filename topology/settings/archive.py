"""The `archive` and `s3` sections of cluster.yaml, which say where backups, exports and imports are stored.

Invariant: directories, addresses and credentials come from the settings, never from a request.
"""

import re
from typing import Annotated, Final

from pydantic import Field

from runtime.texts import codec_name
from topology.settings.functions import Credential, Endpoint, is_path, must_be
from topology.settings.values import Section, SparseSection

S3_SCHEME: Final = "s3://"
BUCKET_NAME: Final = re.compile(r"[A-Za-z0-9][A-Za-z0-9_.-]{0,254}")
_REGION: Final = re.compile(r"[A-Za-z]([A-Za-z0-9-]{0,61}[A-Za-z0-9])?")
_DAY_MS: Final = 24 * 3600 * 1000


def is_store_url(text: str) -> bool:
    """Whether the text is a directory path or has the form s3://bucket/prefix."""
    if not text.startswith(S3_SCHEME):
        return is_path(text)
    bucket, *folders = text.removeprefix(S3_SCHEME).rstrip("/").split("/")
    return text.isprintable() and bool(BUCKET_NAME.fullmatch(bucket)) and not {"", ".", ".."} & set(folders)


class ArchiveSettings(Section):
    """Where backups and point-in-time recovery data are stored, and how often and how fast they are written."""

    url: Annotated[str, must_be(lambda text: not text or is_store_url(text), "a directory or s3://bucket/prefix")] = ""
    ship_interval_ms: Annotated[int, Field(ge=100, le=3_600_000)] = 60_000
    check_interval_ms: Annotated[int, Field(ge=100, le=35 * _DAY_MS)] = _DAY_MS
    base_interval_ms: Annotated[int, Field(ge=100, le=35 * _DAY_MS)] = _DAY_MS
    latest_lag_ms: Annotated[int, Field(ge=0, le=3_600_000)] = 0
    copy_bytes_per_s: Annotated[int, Field(ge=1024, le=1 << 40)] = 8 << 20
    incremental_export_ms_min: Annotated[int, Field(ge=0, le=_DAY_MS)] = 900_000


class S3Settings(SparseSection):
    """Where buckets are stored: on the S3-compatible server at `endpoint`, or otherwise in local directories."""

    endpoint: Endpoint = ""
    region: Annotated[str, must_be(_REGION.fullmatch, "a name such as us-east-1")] = "us-east-1"
    access_key_id: Credential = "local"
    secret_access_key: Credential = Field(default="local", repr=False)
    buckets_folder: Annotated[str, must_be(lambda text: not text or is_path(text), "a directory")] = ""
    credential_chain: bool = False
    import_encoding: Annotated[
        str, must_be(lambda text: not text or codec_name(text), "an encoding such as cp1252")
    ] = ""

    omitted_keys = ("credential_chain", "import_encoding")

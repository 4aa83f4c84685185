"""An object store in a bucket of an S3-compatible server. botocore is imported at the first request.

Invariants: every wait has a timeout. The address and the credentials come only from the settings, except that
`s3.credential_chain` allows credentials from the environment, ~/.aws or a metadata service.
"""

import base64
import hashlib
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from typing import Any, BinaryIO, Final

from services.archive.aws_sessions import NoCredentials, new_client, new_session
from services.archive.stores import (
    NO_OPTIONS,
    BadName,
    BucketOptions,
    ObjectInfo,
    ObjectMissing,
    StoreRefused,
    StoreUnavailable,
    check_name,
    check_prefix,
    stream_of,
)
from topology.settings.archive import S3Settings

CONNECT_TIMEOUT_S: Final = 3.0
READ_TIMEOUT_S: Final = 15.0
_CONNECTIONS_KEPT_MAX: Final = 32
_BAD_NAME_CODES: Final = frozenset({"KeyTooLongError", "InvalidBucketName", "XMinioInvalidObjectName"})
# A retry will not fix an error with one of these statuses, unless it has one of the codes below.
_PERMANENT_STATUSES: Final = frozenset({301, 400, 401, 403, 404, 405, 501})
_TEMPORARY_CODES: Final = frozenset(
    {"RequestTimeout", "IncompleteBody", "BadDigest", "ExpiredToken", "TokenRefreshRequired", "KMS.ThrottlingException"}
)


class S3Server:
    """The connection pool for one S3 server, shared by all stores on that server."""

    def __init__(self, settings: S3Settings, read_timeout_s: float = READ_TIMEOUT_S) -> None:
        self.settings = settings
        self._read_timeout_s = read_timeout_s
        self._lock = threading.Lock()
        self._client: Any = None

    def client(self) -> Any:
        with self._lock:
            if self._client is None:
                self._client = self._new_client()
            return self._client

    def _new_client(self) -> Any:
        # Without an endpoint, botocore would connect to Amazon S3.
        if not self.settings.endpoint:
            raise StoreUnavailable("s3.endpoint is not set in cluster.yaml")
        try:
            session = new_session(self.settings, "s3")
        except NoCredentials as error:
            raise StoreRefused("AccessDenied", str(error)) from error
        return new_client(
            session,
            "s3",
            self.settings.endpoint,
            self.settings.region,
            signature_version="s3v4",
            s3={"addressing_style": "path"},
            connect_timeout=CONNECT_TIMEOUT_S,
            read_timeout=self._read_timeout_s,
            max_pool_connections=_CONNECTIONS_KEPT_MAX,
            # Many S3-compatible servers do not support trailing checksums, but all support Content-MD5.
            request_checksum_calculation="when_required",
            response_checksum_validation="when_required",
        )


class S3Store:
    """An ObjectStore in an S3 bucket. `prefix` is empty or ends with a slash."""

    def __init__(self, server: S3Server, bucket: str, prefix: str = "", options: BucketOptions = NO_OPTIONS) -> None:
        self._server = server
        self._bucket = bucket
        self._prefix = prefix
        self._bucket_members = _non_empty(Bucket=bucket, ExpectedBucketOwner=options.owner)
        self._encryption = _non_empty(ServerSideEncryption=options.encryption, SSEKMSKeyId=options.kms_key_id)

    def __str__(self) -> str:
        return f"s3://{self._bucket}/{self._prefix}".removesuffix("/")

    def exists(self) -> bool:
        """Return False only if the server reports that the bucket does not exist."""
        with self._translated():
            client = self._server.client()
            try:
                client.head_bucket(Bucket=self._bucket)
            except client.exceptions.ClientError as error:
                status: int = error.response["ResponseMetadata"]["HTTPStatusCode"]
                # The access key may be limited to a prefix. If it is invalid, the next request reports why, unlike
                # HEAD.
                if status not in (400, 403, 404):
                    raise
                return status != 404
        return True

    def put(self, name: str, data: bytes) -> None:
        digest = base64.b64encode(hashlib.md5(data, usedforsecurity=False).digest()).decode()
        with self._translated(name):
            request = self._address(name) | self._encryption
            response = self._server.client().put_object(**request, Body=data, ContentMD5=digest)
        if _is_web_page(response) or "ETag" not in response:
            raise self._not_s3()
        if self._encryption and "ServerSideEncryption" not in response:
            raise StoreRefused("NotImplemented", f"the server of {self} ignored S3SseAlgorithm and did not encrypt")

    def get(self, name: str) -> bytes:
        with self.open(name) as stream:
            return stream.read()

    def open(self, name: str) -> BinaryIO:
        with self._translated(name):
            download = _Download(partial(self._server.client().get_object, **self._address(name)))
        # Reject a web page. An import would parse it as data, and a check would report false damage.
        if not download.is_object:
            download.close()
            raise self._not_s3()
        return stream_of(download, self._translated)

    def list(self, prefix: str) -> Iterator[ObjectInfo]:
        check_prefix(self._prefix + prefix)
        with self._translated():
            pages = self._server.client().get_paginator("list_objects_v2")
            for page in pages.paginate(**self._bucket_members, Prefix=self._prefix + prefix):
                if "IsTruncated" not in page:
                    raise self._not_s3()
                for one in page.get("Contents", ()):
                    # S3 consoles create objects that end with a slash to represent empty folders.
                    if not one["Key"].endswith("/"):
                        yield ObjectInfo(one["Key"].removeprefix(self._prefix), one["Size"])

    def delete(self, name: str) -> None:
        try:
            with self._translated(name):
                response = self._server.client().delete_object(**self._address(name))
        except ObjectMissing:
            # Unlike Amazon S3, some servers report an error when a missing object is deleted.
            return
        if _is_web_page(response):
            raise self._not_s3()

    def _not_s3(self) -> StoreUnavailable:
        return StoreUnavailable(f"{self._server.settings.endpoint} did not send a valid S3 response; check s3.endpoint")

    def _address(self, name: str) -> dict[str, str]:
        check_name(self._prefix + name)
        return self._bucket_members | {"Key": self._prefix + name}

    @contextmanager
    def _translated(self, name: str = "") -> Iterator[None]:
        from botocore import exceptions, parsers  # type: ignore[import-untyped]
        from urllib3.exceptions import HTTPError

        where = f"{self} at {self._server.settings.endpoint}"
        try:
            yield
        except exceptions.ClientError as error:
            code, message = (error.response.get("Error", {}).get(key, "") for key in ("Code", "Message"))
            if code == "NoSuchKey" and name:
                raise ObjectMissing(f"{name} does not exist in {self}") from error
            reason = f"{where} rejected the request{f' for {name}' if name else ''}: {code}: {message}"
            if code in _BAD_NAME_CODES:
                raise BadName(reason) from error
            if permanent := _permanent_error_code(error.response["ResponseMetadata"]["HTTPStatusCode"], code):
                raise StoreRefused(permanent, reason) from error
            raise StoreUnavailable(reason) from error
        except (exceptions.BotoCoreError, HTTPError, OSError) as error:
            raise StoreUnavailable(f"{where} cannot be reached: {error}") from error
        except parsers.ResponseParserError as error:
            raise self._not_s3() from error


def _non_empty(**members: str) -> dict[str, str]:
    return {name: value for name, value in members.items() if value}


def _permanent_error_code(status: int, code: str) -> str:
    """Return the error code if a retry will not fix the error, and "" otherwise."""
    if not code or code.isdigit():
        # The error does not come from S3. A proxy may respond with 404 while the server behind it restarts.
        return "AccessDenied" if status in (401, 403) else ""
    return code if status in _PERMANENT_STATUSES and code not in _TEMPORARY_CODES else ""


def _is_web_page(response: Any) -> bool:
    """Whether a web server or a proxy responded instead of S3. Web servers send an ETag too."""
    headers = response["ResponseMetadata"]["HTTPHeaders"]
    is_empty = headers.get("content-length") == "0" or response["ResponseMetadata"]["HTTPStatusCode"] == 204
    # moto labels its empty responses as HTML, and uses another header for the request id.
    is_s3 = "x-amz-request-id" in headers or (is_empty and "x-amzn-requestid" in headers)
    return bool(headers.get("content-type", "").startswith("text/html")) and not is_s3


class _Download:
    """A download that resumes after a broken connection, because servers disconnect slow readers such as imports."""

    def __init__(self, get_object: Callable[..., Any]) -> None:
        self._get_object = get_object
        response = get_object()
        self._body = response["Body"]
        self._etag = response.get("ETag")
        self._offset = 0
        self.is_object = bool(self._etag) and not _is_web_page(response)

    def read(self, size: int, /) -> bytes:
        from botocore import exceptions
        from urllib3.exceptions import HTTPError

        try:
            data: bytes = self._body.read(size)
        except exceptions.BotoCoreError, HTTPError:
            self._body.close()
            response = self._get_object(Range=f"bytes={self._offset}-")
            if not self._etag or response.get("ETag") != self._etag or "ContentRange" not in response:
                response["Body"].close()
                raise
            self._body = response["Body"]
            data = self._body.read(size)
        self._offset += len(data)
        return data

    def close(self) -> None:
        self._body.close()

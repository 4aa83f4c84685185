"""Handles the bucket owner and encryption members of export, import and bulk put requests. Pure."""

from typing import Final

from dynamo.arns import own_account
from dynamo.errors import validation
from runtime.json_type import Json
from services.archive.stores import DIRECTORY_CANNOT_ENCRYPT, BucketOptions

_S3_ALGORITHMS: Final = {"": "", "AES256": "AES256", "KMS": "aws:kms"}


def check_bucket(bucket: Json, *, is_directory: bool) -> None:
    """Validate the part of a request that names a bucket. Raises ValidationException."""
    if "S3SseKmsKeyId" in bucket and sse_algorithm(bucket) != "KMS":
        raise validation("S3SseKmsKeyId can only be specified when S3SseAlgorithm is KMS")
    for name in ("S3BucketOwner", "S3SseKmsKeyId"):
        # These values are sent in HTTP headers.
        if not all("!" <= character <= "~" for character in bucket.get(name, "")):
            raise validation(f"{name} must consist of ASCII characters without spaces")
    if is_directory and sse_algorithm(bucket):
        raise validation(DIRECTORY_CANNOT_ENCRYPT)


def sse_algorithm(bucket: Json) -> str:
    """Return the S3SseAlgorithm, which is KMS if only a key is given. "" means the bucket's default encryption."""
    return str(bucket.get("S3SseAlgorithm", "KMS" if "S3SseKmsKeyId" in bucket else ""))


def bucket_options(bucket: Json) -> BucketOptions:
    """Convert a request's bucket members into the options that are sent to S3."""
    owner = bucket.get("S3BucketOwner", "")
    # The cluster's own account means "the caller's bucket". No S3 server would recognize that account id.
    return BucketOptions(
        "" if owner == own_account() else owner, _S3_ALGORITHMS[sse_algorithm(bucket)], bucket.get("S3SseKmsKeyId", "")
    )

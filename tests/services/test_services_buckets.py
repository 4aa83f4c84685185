"""What exports, imports and bulk puts pass on to S3 about a bucket."""

from __future__ import annotations

import pytest

from dynamo.arns import DEFAULT_ACCOUNT
from dynamo.errors import DynamoError
from services.jobs.buckets import bucket_options, check_bucket
from wire.levels import BUCKET_OPTIONS_LEVEL

pytestmark = pytest.mark.unit


@pytest.mark.parametrize(
    ("members", "options"),
    [
        ({"S3BucketOwner": "123456789012"}, ("123456789012", "", "")),
        ({"S3SseAlgorithm": "AES256", "S3BucketOwner": DEFAULT_ACCOUNT}, ("", "AES256", "")),
        ({"S3SseAlgorithm": "KMS"}, ("", "aws:kms", "")),
        ({"S3SseKmsKeyId": "alias/a"}, ("", "aws:kms", "alias/a")),
    ],
)
def test_options_are_accepted_once_every_worker_passes_them_on(
    members: dict[str, str], options: tuple[str, ...]
) -> None:
    check_bucket(members, BUCKET_OPTIONS_LEVEL)
    assert bucket_options(members) == options
    with pytest.raises(DynamoError, match="trizone upgrade finish"):
        check_bucket(members, BUCKET_OPTIONS_LEVEL - 1)

"""The bucket options that exports, imports and bulk puts pass on to S3."""

import pytest

from dynamo.arns import DEFAULT_ACCOUNT
from services.jobs.buckets import bucket_options, check_bucket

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
def test_s3_owner_and_sse_options_are_translated_for_the_bucket(members, options) -> None:
    check_bucket(members, is_directory=False)
    assert bucket_options(members) == options

"""The bucket options that exports, imports and bulk puts pass on to S3."""

import pytest
from refusals import refusal

from dynamo.arns import DEFAULT_ACCOUNT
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
def test_s3_owner_and_sse_options_are_refused_until_the_cluster_is_upgraded(members, options) -> None:
    check_bucket(members, BUCKET_OPTIONS_LEVEL, is_directory=False)
    assert bucket_options(members) == options
    assert (
        "trizone upgrade finish" in refusal(check_bucket, members, BUCKET_OPTIONS_LEVEL - 1, is_directory=False).message
    )

"""The S3 permissions of exports, imports and bulk puts.

The cluster accesses S3 with its own credentials, so the caller's S3 permissions are checked when the job is requested.
The objects are not known yet. Invariant: a prefix is denied if a policy denies any object that could be under it.
"""

import re
from collections.abc import Iterator
from typing import Final

from access.callers import Caller, Context
from access.evaluation import principal_key
from dynamo.arns import own_account
from router.access.needs import Requirement
from runtime.json_type import Json

_S3: Final = "arn:aws:s3:::"
_VARIABLE: Final = re.compile(r"\$\{\s*(?P<key>[^{},]*?)\s*(?:,\s*'(?P<default>[^']*)'\s*)?\}")


def owner_keys(bucket: Json) -> dict[str, tuple[str, ...]]:
    """Return the condition keys for a bucket's owner: S3BucketOwner if given, otherwise the cluster's account."""
    return dict.fromkeys(("aws:resourceaccount", "s3:resourceaccount"), (bucket.get("S3BucketOwner", own_account()),))


def reading_objects(caller: Caller, source: Json) -> Iterator[Requirement]:
    """Yield the permissions to list and read the objects under `source`'s S3Bucket and optional S3KeyPrefix."""
    bucket, prefix = source.get("S3Bucket", ""), source.get("S3KeyPrefix", "")
    owner = owner_keys(source)
    yield Requirement("s3:ListBucket", _S3 + bucket, lambda: owner | {"s3:prefix": (prefix,)})
    yield Requirement("s3:GetObject", f"{_S3}{bucket}/{prefix}*", owner.copy)
    yield from _excluded_objects(caller, "s3:GetObject", f"{bucket}/{prefix}", owner)


def writing_objects(caller: Caller, target: Json, prefix: str) -> Iterator[Requirement]:
    """Yield the permissions to write objects to `target`'s S3Bucket, in the folder AWSDynamoDB under `prefix`."""
    bucket, keys = target.get("S3Bucket", ""), owner_keys(target)
    if key_id := target.get("S3SseKmsKeyId"):
        keys["s3:x-amz-server-side-encryption-aws-kms-key-id"] = (key_id,)
    if algorithm := target.get("S3SseAlgorithm", key_id and "KMS"):
        keys["s3:x-amz-server-side-encryption"] = ("aws:kms" if algorithm == "KMS" else algorithm,)
    folder = f"{bucket}/{prefix and prefix.removesuffix('/') + '/'}"
    yield Requirement("s3:PutObject", f"{_S3}{folder}*", keys.copy)
    yield from _excluded_objects(caller, "s3:PutObject", f"{folder}AWSDynamoDB/", keys)


def _excluded_objects(caller: Caller, action: str, start: str, owner: Context) -> Iterator[Requirement]:
    """Yield a requirement on one example object under the prefix `start` for each pattern that a policy excludes.

    A Deny excludes the patterns in its Resource, and an Allow excludes those in its NotResource. The example's name
    matches the pattern. The example is authorized like a real object, so the statement's conditions apply.
    """
    principal = caller.principal

    def lookup(key: str) -> tuple[str, ...]:
        return principal_key(principal, key) or caller.context.get(key, ())

    def value_of(variable: re.Match[str]) -> str:
        return next(iter(lookup(variable["key"].lower())), variable["default"] or variable["key"])

    policies = (*principal.policies, principal.session_policy, caller.endpoint_policy)
    for statement in (one for policy in policies if policy is not None for one in policy.statements_for(action)):
        # A Deny excludes its Resource, and an Allow its NotResource.
        for name in statement.resource_names if statement.is_deny != statement.is_not_resource else ():
            pattern = _VARIABLE.sub(value_of, name).split(":", 5)[-1]
            # The pattern's first star can match the rest of `start`, and wildcards in the example match themselves.
            example = _S3 + start + pattern[min(len(start), len(pattern.partition("*")[0])) :]
            if statement.resources.matches(example, lookup):
                yield Requirement(action, example, lambda: owner)

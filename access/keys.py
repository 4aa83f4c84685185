"""The names of condition keys, and the key values that several kinds of request share.

A key that is always absent can disable a Deny or widen an Allow. A misspelled key is therefore rejected, and any other
key that Trizone never sets causes a warning.
"""

import re
from collections.abc import Iterable, Mapping
from datetime import UTC, datetime
from difflib import get_close_matches
from functools import lru_cache
from typing import Final

from runtime.texts import printable


def _by_lower_case(**names: str) -> dict[str, str]:
    keys = (f"{service.replace('_', '-')}:{name}" for service, listed in names.items() for name in listed.split())
    return {key.lower(): key for key in keys}


# The keys that Trizone sets for at least one kind of request.
_SET: Final = _by_lower_case(
    aws="""
        CalledVia CalledViaFirst CalledViaLast CurrentTime EpochTime MultiFactorAuthPresent PrincipalAccount
        PrincipalArn PrincipalIsAWSService PrincipalTag/KEY PrincipalType RequestedRegion RequestTag/KEY ResourceAccount
        ResourceTag/KEY SecureTransport SourceIp SourceVpce TagKeys TokenIssueTime UserAgent userid username
        ViaAWSService VpcSourceIp
    """,
    dax="EnclosingOperation",
    dynamodb="""
        Attributes EnclosingOperation FirstPartitionKeyValues FourthPartitionKeyValues FullTableScan LeadingKeys
        ReturnConsumedCapacity ReturnValues SecondPartitionKeyValues Select ThirdPartitionKeyValues
    """,
    kms="CallerAccount EncryptionContextKeys GrantIsForAWSResource ViaService",
    s3="prefix ResourceAccount",
    sts="ExternalId RoleSessionName",
    **{"lambda": "FunctionArn"},
)
# Trizone sets these too, but a misspelling only causes a warning. Rejecting it would make stored policies unreadable.
_ALSO_SET: Final = _by_lower_case(
    application_autoscaling="scalable-dimension service-namespace",
    iam="ResourceTag/KEY",
    kms="""
        BypassPolicyLockoutSafetyCheck EncryptionAlgorithm EncryptionContext:KEY GrantConstraintType GranteePrincipal
        GrantOperations KeyOrigin KeySpec KeyUsage MultiRegion ReEncryptOnSameKey RequestAlias ResourceAliases
        RetiringPrincipal RotationPeriodInDays ScheduleKeyDeletionPendingWindowInDays
    """,
    s3="x-amz-server-side-encryption x-amz-server-side-encryption-aws-kms-key-id",
    sts="TransitiveTagKeys",
)
# The other keys that AWS defines for the services in _COMPLETE.
_NEVER_SET: Final = _by_lower_case(
    aws="""
        AssumedRoot CalledViaAWSMCP ChatbotSourceArn Ec2InstanceSourcePrivateIPv4 Ec2InstanceSourceVpc FederatedProvider
        IsMcpServiceAction MultiFactorAuthAge PrincipalOrgID PrincipalOrgPaths PrincipalServiceName
        PrincipalServiceNamesList referer ResourceOrgID ResourceOrgPaths SourceAccount SourceArn SourceIdentity
        SourceOrgID SourceOrgPaths SourceOwner SourceVpc SourceVpcArn ViaAWSMCPService VpceAccount VpceOrgID
        VpceOrgPaths
    """,
    dynamodb="FisActionId FisTargetArns",
)
# Keys that AWS sets to values that Trizone cannot know: for requests over a private link, and for some actions.
_UNKNOWN_ON_LINK: Final = ("aws:sourcevpc", "aws:sourcevpcarn", "aws:vpceaccount")
_UNKNOWN_FOR_ACTIONS: Final = {
    "kms:trailingdayswithoutkeyusage": ("kms:disablekey", "kms:schedulekeydeletion"),
    "s3:existingobjecttag": ("s3:getobject",),
}
_COMPLETE: Final = ("aws:", "dax:", "dynamodb:")
_KNOWN: Final = _SET | _NEVER_SET
# AWS's spelling of each key, by its lower-case form.
NAMES: Final = _KNOWN | _ALSO_SET
# The name of a tag, or of an entry of an encryption context.
_PARAMETER: Final = re.compile(r"(/|^kms:encryptioncontext:).+")
# High enough that no real key of another service counts as a misspelling.
_SIMILARITY_MIN: Final = 0.9
_KEYS_CACHED_MAX: Final = 1024
_COMPARED_CHARACTERS_MAX: Final = 64
_QUOTED_CHARACTERS_MAX: Final = 128

_DIRECT: Final[dict[str, tuple[str, ...]]] = {"aws:viaawsservice": ("false",)}
# The keys of a call that DynamoDB makes to another service for its caller.
VIA_DYNAMODB: Final[dict[str, tuple[str, ...]]] = {
    "aws:viaawsservice": ("true",),
    **dict.fromkeys(("aws:calledvia", "aws:calledviafirst", "aws:calledvialast"), ("dynamodb.amazonaws.com",)),
}
# The only kind of KMS key that a table can have, and that the built-in KMS creates.
SYMMETRIC_KEY: Final[dict[str, tuple[str, ...]]] = {
    "kms:keyspec": ("SYMMETRIC_DEFAULT",),
    "kms:keyusage": ("ENCRYPT_DECRYPT",),
}


def _listed_form(key: str) -> str:
    return _PARAMETER.sub(r"\1key", key.lower())


def check_key(key: str) -> None:
    """Raises ValueError for a policy condition key that neither Trizone nor AWS would ever set."""
    key = _listed_form(key)
    if key in NAMES or key.startswith("kms:encryptioncontext:"):
        return
    if similar := _similar_key(key[:_COMPARED_CHARACTERS_MAX]):
        raise ValueError(f"unknown condition key; did you mean {similar}?")
    if key.startswith(_COMPLETE):
        raise ValueError("unknown condition key")


@lru_cache(maxsize=_KEYS_CACHED_MAX)
def _similar_key(key: str) -> str:
    return "".join(_KNOWN[one] for one in get_close_matches(key, _KNOWN, n=1, cutoff=_SIMILARITY_MIN))


def key_names(keys: Iterable[str]) -> str:
    """Format condition keys as a list for a message, in AWS's spelling where it is known."""
    return ", ".join(sorted({NAMES.get(key.lower()) or printable(key[:_QUOTED_CHARACTERS_MAX]) for key in keys}))


def is_ever_set(key: str) -> bool:
    """Whether Trizone sets this condition key for any request."""
    return (form := _listed_form(key)) in _SET or form in _ALSO_SET


def is_unknown(key: str, action: str, context: Mapping[str, tuple[str, ...]]) -> bool:
    """Whether AWS could set this lower-case condition key for the request, to a value that Trizone cannot know."""
    if key in _UNKNOWN_ON_LINK:
        return "aws:sourcevpce" in context and key not in context
    return action.lower() in _UNKNOWN_FOR_ACTIONS.get(key.partition("/")[0], ()) and key not in context


def iso_time(wall_ms: int) -> str:
    """A time in whole seconds, as IAM, STS and Lambda write it: `2020-07-30T17:05:00Z`."""
    return f"{datetime.fromtimestamp(wall_ms // 1000, UTC):%Y-%m-%dT%H:%M:%SZ}"


def clock_keys(now_ms: int) -> dict[str, tuple[str, ...]]:
    return {"aws:currenttime": (iso_time(now_ms),), "aws:epochtime": (str(now_ms // 1000),)}


def session_keys(issued_ms: int) -> dict[str, tuple[str, ...]]:
    """Return the condition keys of a role session. Trizone has no multi-factor authentication."""
    return {"aws:tokenissuetime": (iso_time(issued_ms),), "aws:multifactorauthpresent": ("false",)}


def route_keys(action: str) -> dict[str, tuple[str, ...]]:
    """Return aws:ViaAWSService and related keys for an action. S3 and Kinesis are only reached via DynamoDB."""
    return VIA_DYNAMODB if action.startswith(("s3:", "kinesis:")) else _DIRECT

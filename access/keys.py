"""The names of condition keys, and the values of those that give the time.

A misspelled key would always be absent, which can disable a Deny or widen an Allow, so it is refused.
"""

from __future__ import annotations

import re
from datetime import UTC, datetime
from difflib import get_close_matches
from functools import lru_cache
from typing import Final

# By service: the keys that AWS defines, whether or not Trizone sets them.
_NAMES: Final = {
    "aws": """
        AssumedRoot CalledVia CalledViaAWSMCP CalledViaFirst CalledViaLast ChatbotSourceArn CurrentTime
        Ec2InstanceSourcePrivateIPv4 Ec2InstanceSourceVpc EpochTime FederatedProvider IsMcpServiceAction
        MultiFactorAuthAge MultiFactorAuthPresent PrincipalAccount PrincipalArn PrincipalIsAWSService PrincipalOrgID
        PrincipalOrgPaths PrincipalServiceName PrincipalServiceNamesList PrincipalTag/KEY PrincipalType referer
        RequestedRegion RequestTag/KEY ResourceAccount ResourceOrgID ResourceOrgPaths ResourceTag/KEY SecureTransport
        SourceAccount SourceArn SourceIdentity SourceIp SourceOrgID SourceOrgPaths SourceOwner SourceVpc SourceVpcArn
        SourceVpce TagKeys TokenIssueTime UserAgent userid username ViaAWSMCPService ViaAWSService VpceAccount VpceOrgID
        VpceOrgPaths VpcSourceIp
    """,
    "dax": "EnclosingOperation",
    "dynamodb": """
        Attributes EnclosingOperation FirstPartitionKeyValues FisActionId FisTargetArns FourthPartitionKeyValues
        FullTableScan LeadingKeys ReturnConsumedCapacity ReturnValues SecondPartitionKeyValues Select
        ThirdPartitionKeyValues
    """,
    # Of the remaining services, only the keys that Trizone sets, and those that look like a misspelling.
    "kms": "CallerAccount EncryptionContextKeys GrantIsForAWSResource ViaService",
    "lambda": "FunctionArn",
    "s3": "prefix ResourceAccount",
    "sts": "ExternalId RoleSessionName",
}
_COMPLETE: Final = ("aws:", "dax:", "dynamodb:")
_KNOWN: Final = {
    f"{service}:{name}".lower(): f"{service}:{name}" for service, names in _NAMES.items() for name in names.split()
}
_TAG_NAME: Final = re.compile(r"/.+")
# High enough that no real key of another service counts as a misspelling.
_SIMILARITY_MIN: Final = 0.9
_KEYS_CACHED_MAX: Final = 1024
_COMPARED_CHARACTERS_MAX: Final = 64


def check_key(key: str) -> None:
    """Raises ValueError for a key that neither Trizone nor AWS would ever set."""
    key = _TAG_NAME.sub("/key", key.lower())
    if key in _KNOWN or key.startswith("kms:encryptioncontext:"):
        return
    if similar := _similar_key(key[:_COMPARED_CHARACTERS_MAX]):
        raise ValueError(f"unknown condition key; did you mean {similar}?")
    if key.startswith(_COMPLETE):
        raise ValueError("unknown condition key")


@lru_cache(maxsize=_KEYS_CACHED_MAX)
def _similar_key(key: str) -> str:
    return "".join(_KNOWN[one] for one in get_close_matches(key, _KNOWN, n=1, cutoff=_SIMILARITY_MIN))


def iso_time(wall_ms: int) -> str:
    """A time in whole seconds, as IAM and STS write it."""
    return f"{datetime.fromtimestamp(wall_ms // 1000, UTC):%Y-%m-%dT%H:%M:%SZ}"


def clock_keys(now_ms: int) -> dict[str, tuple[str, ...]]:
    """aws:CurrentTime and aws:EpochTime."""
    return {"aws:currenttime": (iso_time(now_ms),), "aws:epochtime": (str(now_ms // 1000),)}

"""Validates the structure of resource policies, and the revision that a policy change expects.

access.policy validates the statements if policies are enforced. Error messages come from public probes of DynamoDB, and
from tests that were verified against it.
"""

from typing import Any, Final

import orjson

from dynamo.errors import DynamoError, invalid_parameter
from dynamo.limits import RESOURCE_POLICY_BYTES_MAX

# The ExpectedRevisionId that requires the resource to have no policy.
NO_POLICY: Final = "NO_POLICY"


def canonical_policy(text: str) -> str:
    """Validate a policy and return it as compact JSON, as DynamoDB does. Raises ValidationException."""
    if len(text.encode()) > RESOURCE_POLICY_BYTES_MAX:
        raise invalid_parameter(f"Maximum policy size of {RESOURCE_POLICY_BYTES_MAX} bytes exceeded")
    try:
        document = orjson.loads(text)
    except orjson.JSONDecodeError:
        raise _invalid("This policy contains invalid Json") from None
    if not isinstance(document, dict):
        raise _invalid("This policy contains invalid Json")
    statements = document.get("Statement")
    if isinstance(statements, dict):
        statements = [statements]
    if not isinstance(statements, list) or not statements:
        raise _invalid("Could not parse the policy: Statement is empty!")
    for statement in statements:
        if not isinstance(statement, dict) or not ("Resource" in statement or "NotResource" in statement):
            raise _invalid("Missing required field Resource")
    return orjson.dumps(document).decode()


def check_expected_revision(current: dict[str, Any] | None, expected: str | None, table_name: str) -> None:
    """Raise PolicyNotFoundException unless the current policy has the `expected` revision, if one is given.

    `current` has the keys Policy and RevisionId, or is None if there is no policy.
    """
    if expected is None or (current is None and expected == NO_POLICY):
        return
    if current is None:
        raise policy_not_found(
            f"Requested update for policy with revision id {expected}, but table {table_name} has no associated policy."
        )
    revision = current["RevisionId"]
    if expected == NO_POLICY:
        raise policy_not_found(
            f"Requested policy update expecting none to be present for table {table_name}, "
            f"but a policy exists with revision id {revision}."
        )
    if expected != revision:
        raise policy_not_found(
            f"Requested update for policy with revision id {expected}, "
            f"but the policy associated to target table {table_name} has revision id {revision}."
        )


def policy_not_found(detail: str) -> DynamoError:
    """Return a PolicyNotFoundException. `detail` is the resource's ARN, or a description of the revision mismatch."""
    return DynamoError(
        "PolicyNotFoundException", f"Resource-based policy not found for the provided ResourceArn: {detail}"
    )


def _invalid(detail: str) -> DynamoError:
    return invalid_parameter(f"Invalid policy document: {detail}")

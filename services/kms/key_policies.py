"""Finds what a key policy restricts. Pure.

Key policies are not evaluated, so on a cluster that checks permissions, one that restricts any action is refused. If
such a policy is already stored, the actions that it restricts are denied to everyone.
"""

from functools import lru_cache
from typing import Final

import orjson

from access.policy import InvalidPolicy, Statement, parse_policy
from services.kms import alias_api, crypto_api, key_api

# These are authorized without a key, or under other names.
_OTHER_OPERATIONS: Final = {"CreateKey", "ListKeys", "ListAliases", "ReEncrypt"}
_OPERATIONS: Final = {*key_api.HANDLERS, *alias_api.HANDLERS, *crypto_api.HANDLERS} - _OTHER_OPERATIONS
_ACTIONS: Final = frozenset(f"kms:{name}" for name in (*_OPERATIONS, "ReEncryptFrom", "ReEncryptTo", "CreateGrant"))


@lru_cache(maxsize=key_api.KEYS_MAX)
def restricted_actions(text: str, account_arn: str) -> frozenset[str]:
    """Return the actions that the policy may deny to someone whose identity policies allow them."""
    if not text:
        return frozenset()
    listed = orjson.loads(text)["Statement"]
    try:
        # Assume the worst of each condition: that of a Deny holds, and that of an Allow does not.
        statements = [
            {name: value for name, value in statement.items() if name != "Condition"}
            for statement in (listed if isinstance(listed, list) else [listed])
            if statement.get("Effect") != "Allow" or not statement.get("Condition")
        ]
        policy = parse_policy({"Statement": statements}, "resource", "key")
    except InvalidPolicy, AttributeError:
        return _ACTIONS
    return frozenset(action for action in _ACTIONS if not _is_left_to_iam(policy.statements_for(action), account_arn))


def _is_left_to_iam(statements: tuple[Statement, ...], account_arn: str) -> bool:
    return not any(statement.is_deny for statement in statements) and any(
        {"*", account_arn}.intersection(statement.principals or ())
        and "*" in statement.resource_names
        and not (statement.is_not_principal or statement.is_not_resource)
        for statement in statements
    )

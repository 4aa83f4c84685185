"""Bank transfers: two items changed, or read, in one transaction. Pure.

Used by testbed.load.generator for the requests and by testbed.load.verify for the total. Invariant: a transfer takes
from one account what it gives to the other, so the balances of a table that holds everything add up to what the
accounts were opened with.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

BALANCE = "balance"
# So much that no run empties an account: what is cancelled is cancelled for a conflict.
OPENING_BALANCE = 1_000_000
AMOUNT_MAX = 100
CANCELLED = "TransactionCanceledException"


def transfer_body(table: str, payer: Mapping[str, Any], payee: Mapping[str, Any], amount: int) -> dict[str, Any]:
    """TransactWriteItems that moves `amount` between the accounts with these keys."""
    values = {":amount": {"N": str(amount)}, ":one": {"N": "1"}}

    def update(key: Mapping[str, Any], sign: str, condition: str) -> dict[str, Any]:
        expression = f"SET {BALANCE} = {BALANCE} {sign} :amount ADD rev :one"
        return {
            "Update": {
                "TableName": table,
                "Key": key,
                "UpdateExpression": expression,
                "ConditionExpression": condition,
                "ExpressionAttributeValues": values,
            }
        }

    return {
        "TransactItems": [
            update(payer, "-", f"{BALANCE} >= :amount"),
            # An account that was lost must not come back with nothing but this amount.
            update(payee, "+", f"attribute_exists({BALANCE})"),
        ]
    }


def balances_body(table: str, keys: tuple[Mapping[str, Any], ...]) -> dict[str, Any]:
    """TransactGetItems of some accounts."""
    return {"TransactItems": [{"Get": {"TableName": table, "Key": key}} for key in keys]}


def wrong_total(accounts: int, balances: int) -> str:
    """What is wrong with the balances of so many accounts; empty: nothing."""
    expected = accounts * OPENING_BALANCE
    return "" if balances == expected else f"the balances add up to {balances} instead of the initial {expected}"

"""Builds the transactions of the bank transfer workload, and checks the total of the balances. No I/O.

Invariant: a transfer debits and credits the same amount, so the balances always add up to the opening balances.
"""

from collections.abc import Mapping
from typing import Any

BALANCE = "balance"
# Large enough that no run empties an account, so every cancellation is caused by a conflict.
OPENING_BALANCE = 1_000_000
AMOUNT_MAX = 100
CANCELLED = "TransactionCanceledException"


def transfer_body(table: str, payer: Mapping[str, Any], payee: Mapping[str, Any], amount: int) -> dict[str, Any]:
    """Build a TransactWriteItems request that moves `amount` between the accounts with these keys."""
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
            # Without this condition, the update could recreate a lost account.
            update(payee, "+", f"attribute_exists({BALANCE})"),
        ]
    }


def balances_body(table: str, keys: tuple[Mapping[str, Any], ...]) -> dict[str, Any]:
    return {"TransactItems": [{"Get": {"TableName": table, "Key": key}} for key in keys]}


def wrong_total(accounts: int, balances: int) -> str:
    """Return an error message if `balances` is not the opening total of `accounts` accounts, and otherwise ""."""
    expected = accounts * OPENING_BALANCE
    return "" if balances == expected else f"the balances add up to {balances} instead of the initial {expected}"

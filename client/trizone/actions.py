"""Actions for transactions: `db.transact_write([put("Seats", seat), delete("Holds", key)])`.

Each function takes the same arguments as the client method for a single write. The functions do no I/O.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from trizone import requests
from trizone.requests import Key, Names, Values


@dataclass(frozen=True, slots=True)
class Action:
    """One element of TransactItems."""

    name: str
    request: dict[str, Any]


def put(
    table: str, item: Mapping[str, Any], *, condition: str | None = None, names: Names = None, values: Values = None
) -> Action:
    """Build an action that creates or replaces an item."""
    return Action("Put", requests.put_item(table, item, condition=condition, names=names, values=values).request)


def update(
    table: str, key: Key, update: str, *, condition: str | None = None, names: Names = None, values: Values = None
) -> Action:
    """Build an action that applies an update expression to an item, creating the item if necessary."""
    prepared = requests.update_item(table, key, update, condition=condition, names=names, values=values)
    return Action("Update", prepared.request)


def delete(table: str, key: Key, *, condition: str | None = None, names: Names = None, values: Values = None) -> Action:
    """Build an action that deletes an item if it exists."""
    return Action("Delete", requests.delete_item(table, key, condition=condition, names=names, values=values).request)


def check(table: str, key: Key, condition: str, *, names: Names = None, values: Values = None) -> Action:
    """Build an action that writes nothing, but cancels the transaction if the condition is false."""
    prepared = requests.delete_item(table, key, condition=condition, names=names, values=values)
    return Action("ConditionCheck", prepared.request)

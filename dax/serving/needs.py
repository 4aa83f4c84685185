"""The `dax:` permissions that each method needs, as on AWS. Pure."""

from collections.abc import Iterable
from typing import Final

from access.callers import Need
from dax.protocol.methods import DATA_METHODS, Method

_TRANSACTION_ACTIONS: Final = ("Put", "Update", "Delete", "ConditionCheck")


def needs_of(method: Method, arn: str, actions: Iterable[str] = ()) -> list[Need]:
    """Return the permissions that a method needs. A transaction needs only those of its actions, such as `Put`."""
    if method is Method.TRANSACT_GET_ITEMS:
        actions = ("Get",)
    elif method is not Method.TRANSACT_WRITE_ITEMS:
        return [Need(f"dax:{method.value}", arn)]
    keys = {"dax:enclosingoperation": (method.value,)}
    return [Need(f"dax:{action}Item", arn, keys) for action in dict.fromkeys(actions)]


def needs_that_imply(method: Method, arn: str) -> list[Need]:
    """Return the permissions that also allow a helper method, such as Endpoints. Any one of them is enough.

    This is needed because the example policies in AWS's documentation list only the data actions. A policy that
    explicitly denies the helper method still takes precedence.
    """
    if method in DATA_METHODS:
        return []
    if method is Method.DEFINE_ATTRIBUTE_LIST_ID:
        puts = (Method.PUT_ITEM, Method.BATCH_WRITE_ITEM, Method.TRANSACT_WRITE_ITEMS)
        return [need for one in puts for need in needs_of(one, arn, ("Put",))]
    return [need for one in Method if one in DATA_METHODS for need in needs_of(one, arn, _TRANSACTION_ACTIONS)]

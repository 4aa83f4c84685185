"""Reads the map of optional parameters that ends every data request.

Clients differ in which defaults they send, so a parameter with its default value is left out of the result.
"""

from typing import Any, Final

from dax.protocol.cbor import expect, name_of, optional
from dax.protocol.errors import ProtocolError
from dax.protocol.expressions import CONDITION, FILTER, PROJECTION, UPDATE
from dax.protocol.methods import GO_V2_USER_AGENT, Method
from dynamo.errors import validation

START_KEY: Final = "ExclusiveStartKey"

_PARAMETERS: Final = {
    0: PROJECTION,
    # The Python client sends these two, although the compiled expressions contain them.
    1: "ExpressionAttributeNames",
    5: "ExpressionAttributeValues",
    2: "ConsistentRead",
    3: "ReturnConsumedCapacity",
    4: CONDITION,
    6: "ReturnItemCollectionMetrics",
    7: "ReturnValues",
    8: UPDATE,
    9: START_KEY,
    10: FILTER,
    11: "IndexName",
    13: "Limit",
    14: "ScanIndexForward",
    15: "Select",
    16: "Segment",
    17: "TotalSegments",
    19: "ClientRequestToken",
}
_ENUMERATIONS: Final = {
    "ReturnConsumedCapacity": {0: "NONE", 1: "TOTAL", 2: "INDEXES"},
    "ReturnItemCollectionMetrics": {0: "NONE", 1: "SIZE"},
    "ReturnValues": {1: "NONE", 2: "ALL_OLD", 3: "UPDATED_OLD", 4: "ALL_NEW", 5: "UPDATED_NEW"},
    "ReturnValuesOnConditionCheckFailure": {1: "NONE", 2: "ALL_OLD"},
    "Select": {1: "ALL_ATTRIBUTES", 2: "ALL_PROJECTED_ATTRIBUTES", 3: "COUNT", 4: "SPECIFIC_ATTRIBUTES"},
}
_FLAG_DEFAULTS: Final = {"ConsistentRead": False, "ScanIndexForward": True}
_BYTE_STRINGS: Final = frozenset({PROJECTION, CONDITION, UPDATE, FILTER, START_KEY})
_TEXTS: Final = frozenset({"IndexName", "ClientRequestToken"})
_INTEGER_BITS_MAX: Final = 63

_READ: Final = frozenset({"ReturnConsumedCapacity"})
_WRITE: Final = _READ | {"ReturnItemCollectionMetrics"}
_ITEM_WRITE: Final = _WRITE | {CONDITION, "ReturnValues"}
_PAGE: Final = _READ | {PROJECTION, FILTER, START_KEY, "ConsistentRead", "IndexName", "Limit", "Select"}
# As over HTTP, an operation ignores the parameters of other operations.
_ACCEPTED: Final = {
    Method.GET_ITEM: _READ | {PROJECTION, "ConsistentRead"},
    Method.PUT_ITEM: _ITEM_WRITE,
    Method.UPDATE_ITEM: _ITEM_WRITE | {UPDATE},
    Method.DELETE_ITEM: _ITEM_WRITE,
    Method.QUERY: _PAGE | {"ScanIndexForward"},
    Method.SCAN: _PAGE | {"Segment", "TotalSegments"},
    Method.BATCH_GET_ITEM: _READ,
    Method.BATCH_WRITE_ITEM: _WRITE,
    Method.TRANSACT_GET_ITEMS: _READ,
    Method.TRANSACT_WRITE_ITEMS: _WRITE | {"ClientRequestToken"},
}


def read_options(method: Method, item: object, user_agent: str) -> dict[str, Any]:
    """The parameters by name, in a fixed order. Expressions and the start key are still bytes."""
    sent = optional(item, dict, "the optional parameters") or {}
    accepted = _ACCEPTED[method]
    options: dict[str, Any] = {}
    for number in sorted([expect(number, int, "the key of a parameter") for number in sent]):
        if number not in _PARAMETERS:
            raise validation(f"The DAX request parameter {number} is not supported by this version of Trizone")
        if _PARAMETERS[number] in accepted:
            options.update(parameter(_PARAMETERS[number], sent[number]))
    if "Select" in accepted:
        select = _chosen_select(options.pop("Select", None), user_agent)
        if select not in (None, _default_select(options)):
            options["Select"] = select
    return options


def parameter(name: str, item: object) -> dict[str, Any]:
    """The request member for one parameter, or nothing if it is null or has its default value."""
    if item is None:
        return {}
    if name in _BYTE_STRINGS:
        return {name: expect(item, bytes, name)}
    if name in _TEXTS:
        return {name: name_of(item, name)}
    if name in _FLAG_DEFAULTS:
        flag = item if type(item) is bool else expect(item, int, name) != 0
        return {} if flag == _FLAG_DEFAULTS[name] else {name: flag}
    number = expect(item, int, name)
    if number.bit_length() > _INTEGER_BITS_MAX:
        raise ProtocolError(f"{name} has more than {_INTEGER_BITS_MAX} bits")
    if name not in _ENUMERATIONS:
        return {name: number}
    # The engine refuses an unknown number, and lists the values that it accepts.
    word = _ENUMERATIONS[name].get(number, str(number))
    return {} if word == "NONE" else {name: word}


def _chosen_select(sent: str | None, user_agent: str) -> str | None:
    """Return the Select that the application passed to the client."""
    # Version 2 of the Go client omits an explicit ALL_ATTRIBUTES, and sends it when the application chose nothing.
    if user_agent.startswith(GO_V2_USER_AGENT) and sent in (None, "ALL_ATTRIBUTES"):
        return None if sent else "ALL_ATTRIBUTES"
    return sent


def _default_select(options: dict[str, Any]) -> str:
    if PROJECTION in options:
        return "SPECIFIC_ATTRIBUTES"
    return "ALL_PROJECTED_ATTRIBUTES" if "IndexName" in options else "ALL_ATTRIBUTES"

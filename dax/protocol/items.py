"""Converts items between their bytes and DynamoDB JSON.

Item bytes hold the id of an attribute list, followed by one value for each name in that list. They leave out the key,
which the client takes from its request or from the key bytes next to them.
"""

from collections.abc import Mapping, Sequence
from typing import Any, Final

from dax.protocol.cbor import Decoder, decode_scanned, encode_sequence
from dax.protocol.errors import ProtocolError
from dax.protocol.keys import KeyAttributes
from dax.protocol.scanner import UNSIGNED, read_head
from dax.protocol.values import cbor_value, json_value
from dynamo.errors import validation
from dynamo.values import Item

# The id of the empty list. Clients have it built in and never request it.
EMPTY_LIST_ID: Final = 1


def attribute_names(schema: KeyAttributes, item: Item) -> tuple[str, ...]:
    """The attribute list of an item: its sorted names, without the key attributes."""
    partition_name, sort_name = schema[0][0], schema[-1][0]
    return tuple(sorted([name for name in item if name != partition_name and name != sort_name]))


def encode_item(list_id: int, names: Sequence[str], item: Item) -> bytes:
    """The bytes of a canonical item, given its attribute list."""
    return encode_sequence([list_id, *[cbor_value(item[name]) for name in names]])


def encode_updated(list_id: int, names: Sequence[str], attributes: Item) -> bytes:
    """Encode the attributes for UPDATED_OLD or UPDATED_NEW, as a map keyed by position in the attribute list."""
    return encode_sequence([list_id, {position: cbor_value(attributes[name]) for position, name in enumerate(names)}])


def list_id_of(item_bytes: bytes) -> int:
    """The id of an item's attribute list. Raises ProtocolError."""
    major, list_id, end = read_head(item_bytes, 0)
    if major != UNSIGNED or end > len(item_bytes):
        raise ProtocolError("an item must start with the id of its attribute list")
    return list_id


def decode_item(item_bytes: bytes, names: Sequence[str]) -> Item:
    """The attributes in bytes that `encode_item` wrote. Bytes from a client need `decode_client_item`."""
    return _attributes(decode_scanned(item_bytes), names)


def decode_client_item(item_bytes: bytes, lists: Mapping[int, Sequence[str]], decoder: Decoder) -> Item:
    """Decode an item in a request. Raises ProtocolError, or ValidationException if its attribute list is unknown."""
    list_id = list_id_of(item_bytes)
    names = () if list_id == EMPTY_LIST_ID else lists.get(list_id)
    if names is None:
        raise validation(f"The attribute list {list_id} is not defined in this DAX cluster. Restart the client")
    return _attributes(decoder.sequence(item_bytes), names)


def _attributes(decoded: list[Any], names: Sequence[str]) -> Item:
    list_id, *values = decoded
    if len(values) != len(names):
        raise validation(
            f"The item has {len(values)} values, but its attribute list {list_id} has {len(names)} names. "
            "Restart the client"
        )
    return {name: json_value(value) for name, value in zip(names, values, strict=True)}

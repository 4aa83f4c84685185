"""Converts between DynamoDB's number text and CBOR integers, floats and decimal fractions.

Invariant: all encodings of one valid number give the same canonical text. The conversions use only integers and
strings, so nothing is rounded. A number that DynamoDB refuses becomes text that the engine refuses for the same reason.
"""

from typing import Any

import cbor2

from dax.protocol.cbor import Tagged, expect
from dax.protocol.errors import ProtocolError
from dax.protocol.limits import NUMBER_BITS_MAX
from dax.protocol.scanner import DECIMAL_TAG
from dynamo.errors import DynamoError
from dynamo.numbers import normalize


def number_text(item: object) -> str:
    """The text of a decoded number."""
    if type(item) is int:
        return integer_text(item)
    if type(item) is float:
        # The JavaScript client sends a float only if its shortest text is what the user wrote.
        return canonical_if_valid(repr(item))
    if type(item) is not Tagged or item.tag != DECIMAL_TAG:
        raise ProtocolError("expected a number")
    parts = expect(item.content, list, "a decimal fraction")
    if len(parts) != 2:
        raise ProtocolError("a decimal fraction must have an exponent and a mantissa")
    return canonical_if_valid(f"{integer_text(parts[1])}E{integer_text(parts[0])}")


def integer_text(item: object) -> str:
    integer = expect(item, int, "an exponent, mantissa or index")
    if integer.bit_length() > NUMBER_BITS_MAX:
        raise ProtocolError(f"an integer has more than {NUMBER_BITS_MAX} bits")
    return str(integer)


def canonical_if_valid(text: str) -> str:
    """Return a number's canonical form. An invalid number is returned unchanged, for the engine to reject."""
    try:
        return normalize(text)
    except DynamoError:
        return text


def number_item(text: str) -> Any:
    """Convert a canonical number to the object that cbor2 should encode.

    Whole numbers are integers with all their digits: the Python client would show a positive exponent as `1E+2`.
    """
    whole, _, fraction = text.partition(".")
    if not fraction:
        return int(whole)
    return cbor2.CBORTag(DECIMAL_TAG, [-len(fraction), int(whole + fraction)])

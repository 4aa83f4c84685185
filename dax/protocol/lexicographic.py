"""Lexicographic decimals: the encoding of a numeric sort key, whose byte order is the order of the numbers.

A number is written as 0.DIGITS times ten to the power of an exponent. The header holds the sign and the exponent. The
digits follow in groups of three, at ten bits a group. A ten-bit terminator then says how many digits of the last group
are real rather than padding. A negative number is the bitwise complement of its absolute value, except for the zero
bits that fill the last byte.
"""

from typing import Final

from dax.protocol.errors import ProtocolError
from dax.protocol.limits import LEXICOGRAPHIC_BYTES_MAX
from dax.protocol.numbers import canonical_if_valid
from dynamo.limits import NUMBER_DIGITS_MAX

_ZERO: Final = 0x80
# The headers of positive numbers. The first and the last are followed by an exponent of four bytes.
_TINY: Final = 0x81
_EXPONENT_ZERO: Final = 0xC0
_HUGE: Final = 0xFE
_LONG_EXPONENT_BITS: Final = 32
_LONG_EXPONENT_BIAS: Final = 1 << 31

_GROUP_BITS: Final = 10
_GROUP_MASK: Final = (1 << _GROUP_BITS) - 1
# Added to a group of digits, so that it sorts after the terminators 0, 1 and 2.
_GROUP_BIAS: Final = 12


def encode_lexicographic(text: str) -> bytes:
    """Encode a canonical number."""
    if text == "0":
        return bytes([_ZERO])
    whole, _, fraction = text.lstrip("-").partition(".")
    digits = (whole + fraction).lstrip("0")
    exponent = len(digits) - len(fraction)
    # Trailing zeros stay, or the Python client shows 10 as 1E+1. Clients refuse more digits than DynamoDB stores.
    if len(digits) > NUMBER_DIGITS_MAX:
        digits = digits.rstrip("0")
    if _TINY < _EXPONENT_ZERO + exponent < _HUGE:
        bits, length = _EXPONENT_ZERO + exponent, 8
    else:
        bits = (_TINY if exponent < 0 else _HUGE) << _LONG_EXPONENT_BITS | (exponent + _LONG_EXPONENT_BIAS)
        length = 8 + _LONG_EXPONENT_BITS
    groups = [int(digits[at : at + 3].ljust(3, "0")) + _GROUP_BIAS for at in range(0, len(digits), 3)]
    for group in (*groups, (len(digits) - 1) % 3):
        bits = bits << _GROUP_BITS | group
        length += _GROUP_BITS
    if text[0] == "-":
        bits ^= (1 << length) - 1
    padding = -length % 8
    return (bits << padding).to_bytes((length + padding) // 8)


def decode_lexicographic(data: bytes) -> str:
    """The number in `data`, in canonical form if it is valid. Raises ProtocolError."""
    if len(data) == 1 and data[0] in (_ZERO, _ZERO - 1):
        return "0"
    if not 0 < len(data) <= LEXICOGRAPHIC_BYTES_MAX:
        raise _malformed()
    is_negative = data[0] < _ZERO
    left = 8 * len(data)
    bits = int.from_bytes(data) ^ ((1 << left) - 1 if is_negative else 0)
    left -= 8
    header = bits >> left
    exponent = header - _EXPONENT_ZERO
    if header in (_TINY, _HUGE) and left >= _LONG_EXPONENT_BITS:
        left -= _LONG_EXPONENT_BITS
        exponent = (bits >> left) % (1 << _LONG_EXPONENT_BITS) - _LONG_EXPONENT_BIAS
    elif not _TINY < header < _HUGE:
        raise _malformed()
    digits = ""
    while left >= _GROUP_BITS:
        left -= _GROUP_BITS
        group = bits >> left & _GROUP_MASK
        if group <= 2 and digits and left < 8:
            digits = digits[: len(digits) - 2 + group]
            return canonical_if_valid(f"{'-' if is_negative else ''}0.{digits}E{exponent}")
        if not 0 <= group - _GROUP_BIAS <= 999:
            break
        digits += f"{group - _GROUP_BIAS:03d}"
    raise _malformed()


def _malformed() -> ProtocolError:
    return ProtocolError("invalid lexicographic decimal")

"""DynamoDB numbers as canonical decimal strings: up to 38 significant digits, magnitude 1E-130 to 9.99...E+125.

Invariant: equal numbers have the same string (no exponent, no redundant zeros, never "-0"), so numeric equality is
string equality. Arithmetic is exact, and fails rather than rounds.
"""

import re
from decimal import Context, Decimal
from typing import Final

from dynamo.errors import DynamoError, validation
from dynamo.limits import NUMBER_DIGITS_MAX, NUMBER_EXPONENT_MAX, NUMBER_EXPONENT_MIN
from dynamo.wording import TwoWordings

_SYNTAX: Final = re.compile(r"([+-]?)([0-9]*)(?:\.([0-9]*))?(?:[eE]([+-]?[0-9]+))?")
_CANONICAL_FRACTION: Final = re.compile(r"-?(?:0|[1-9][0-9]*)\.[0-9]++(?<!0)")

# Enough precision to add any two canonical numbers exactly, because their digits span at most 126 + 130 + 38 places.
_EXACT: Final = Context(prec=NUMBER_EXPONENT_MAX - NUMBER_EXPONENT_MIN + NUMBER_DIGITS_MAX + 2)

# DynamoDB parses an exponent as a 64-bit integer. The bound also keeps int() from stalling on a megabyte of digits.
_EXPONENT_DIGITS_MAX: Final = 19
_EXPONENT_WRITTEN_MAX: Final = 2**63 - 1

_NOT_NUMERIC: Final = "The parameter cannot be converted to a numeric value"
_OVERFLOW: Final = "Number overflow. Attempting to store a number with magnitude larger than supported range"

# `sort_bytes` stores two digits per byte. Byte 0 (255 in negative numbers) is the terminator, so pairs start at 1.
_PAIR_BYTE: Final = {f"{pair:02d}": pair + 1 for pair in range(100)}
_COMPLEMENT: Final = bytes(range(255, -1, -1))
_ZERO_BYTES: Final = b"\x80"
_POSITIVE: Final = 0x81
_POSITIVE_END: Final = 0x00


def normalize(text: str) -> str:
    """Return the canonical form of a number: '1.0' -> '1', '1E2' -> '100', '-0' -> '0'.

    Accepts the syntax of java.math.BigDecimal ('+5', '.5', '5.', '1e-3'), with ASCII digits and no spaces. Raises
    ValidationException for bad syntax, overflow, underflow or too many digits.
    """
    # Fast path for plain integers. isascii is needed because isdigit also accepts the digits of other scripts.
    if text.isdigit() and text.isascii() and len(text) <= NUMBER_DIGITS_MAX and (text[0] != "0" or text == "0"):
        return text
    # Fast path for fractions, of which one vector has thousands.
    if len(text) <= NUMBER_DIGITS_MAX and _CANONICAL_FRACTION.fullmatch(text):
        return text
    return _normalize_any(text)


def compare(left: str, right: str) -> int:
    """Return -1, 0 or 1 if the canonical number `left` is less than, equal to or greater than `right`."""
    if left == right:
        return 0
    if "." not in left and "." not in right:
        return -1 if int(left) < int(right) else 1
    return -1 if Decimal(left) < Decimal(right) else 1


def add(left: str, right: str) -> str:
    """Add two canonical numbers exactly. Raises ValidationException if the sum is out of range or exceeds 38 digits."""
    # Fast path for counters. The sum of two integers of up to 18 digits cannot reach a limit.
    if len(left) <= 18 and len(right) <= 18 and "." not in left and "." not in right:
        return str(int(left) + int(right))
    return _result(_EXACT.add(Decimal(left), Decimal(right)))


def subtract(left: str, right: str) -> str:
    """Subtract two canonical numbers exactly. Raises the same errors as `add`."""
    if len(left) <= 18 and len(right) <= 18 and "." not in left and "." not in right:
        return str(int(left) - int(right))
    return _result(_EXACT.subtract(Decimal(left), Decimal(right)))


def sort_bytes(text: str) -> bytes:
    """Encode a canonical number in 1 to 22 bytes, such that byte order is numeric order.

    Layout: a sign byte, the scientific exponent + 130, each digit pair + 1, and a terminator. No encoding is a prefix
    of another, so other bytes may follow. For a negative number, every byte is complemented.
    """
    if text == "0":
        return _ZERO_BYTES
    negative = text[0] == "-"
    digits, exponent = _scientific(text[1:] if negative else text)
    if len(digits) & 1:
        digits += "0"
    encoded = bytes(
        [
            _POSITIVE,
            exponent - NUMBER_EXPONENT_MIN,
            *[_PAIR_BYTE[digits[at : at + 2]] for at in range(0, len(digits), 2)],
            _POSITIVE_END,
        ]
    )
    return encoded.translate(_COMPLEMENT) if negative else encoded


def sort_bytes_end(encoded: bytes, start: int) -> int:
    """Return the end offset of the encoded number that begins at `start`, or -1 if it is incomplete."""
    head = encoded[start : start + 1]
    if head == _ZERO_BYTES:
        return start + 1
    # Skip the exponent byte, which can have the same value as the terminator.
    end = encoded.find(_COMPLEMENT[_POSITIVE_END] if head < _ZERO_BYTES else _POSITIVE_END, start + 2)
    return end if end < 0 else end + 1


def from_sort_bytes(encoded: bytes, start: int = 0) -> tuple[str, int]:
    """Decode the number encoded by `sort_bytes` at `start`, and return it with its end offset. Raises ValueError."""
    head = encoded[start : start + 1]
    if head == _ZERO_BYTES:
        return "0", start + 1
    negative = head < _ZERO_BYTES
    # An incomplete number gives an empty slice. In compiled code, a slice of bytes must not end before it starts.
    end = max(start, sort_bytes_end(encoded, start) - 1)
    plain = encoded[start:end].translate(_COMPLEMENT) if negative else encoded[start:end]
    if len(plain) < 3 or plain[0] != _POSITIVE or max(plain[2:]) > len(_PAIR_BYTE):
        raise ValueError(f"invalid encoded number: {encoded[start:].hex()}")
    digits = "".join([f"{pair - 1:02d}" for pair in plain[2:]])
    exponent = plain[1] + NUMBER_EXPONENT_MIN
    text = _plain(digits.rstrip("0"), exponent - len(digits.rstrip("0")) + 1)
    return ("-" + text if negative else text), end + 1


def size_bytes(text: str) -> int:
    """Return the bytes that a canonical number contributes to the size of an item, from 1 to 22.

    The size is one byte, plus one per pair of significant digits (rounded up separately before and after the decimal
    point), plus one for a minus sign. This was measured on DynamoDB at the 400 KB limit (dynamodb-conformance,
    numberByteSize). The developer guide says only "approximately" one byte per two digits, plus one.
    """
    if text == "0":
        return 1
    sign = 1 if text[0] == "-" else 0
    point = text.find(".")
    if point < 0:
        return 1 + (len(text.rstrip("0")) - sign + 1) // 2 + sign
    if text[sign] != "0":
        return 1 + (point - sign + 1) // 2 + (len(text) - point) // 2 + sign
    first = point + 1
    while text[first] == "0":
        first += 1
    return 1 + (len(text) - first + 1) // 2 + sign


def _result(exact: Decimal) -> str:
    """Canonicalise a sum or difference. DynamoDB reports a result with too many digits as an overflow."""
    text = format(exact, "f")
    if len(text) > NUMBER_DIGITS_MAX and len(text.lstrip("-").replace(".", "").strip("0")) > NUMBER_DIGITS_MAX:
        raise validation(_OVERFLOW)
    return _normalize_any(text)


def _normalize_any(text: str) -> str:
    if not text:
        raise TwoWordings(_NOT_NUMERIC, f"{_NOT_NUMERIC}: ")
    match = _SYNTAX.fullmatch(text)
    if match is None:
        raise _not_numeric(text)
    sign, whole, fraction, exponent_text = match.groups()
    if not whole and not fraction:
        raise _not_numeric(text)
    digits = (whole + fraction if fraction else whole).lstrip("0")
    significant = digits.rstrip("0")
    exponent = _exponent(exponent_text, text) if exponent_text else 0
    # Zero is range-checked by its written exponent: 0e126 overflows, but 0e125 is 0.
    last = exponent + len(digits) - len(significant) - (len(fraction) if fraction and significant else 0)
    adjusted = last + max(len(significant) - 1, 0)
    if adjusted > NUMBER_EXPONENT_MAX:
        raise validation(_OVERFLOW)
    if adjusted < NUMBER_EXPONENT_MIN:
        raise validation("Number underflow. Attempting to store a number with magnitude smaller than supported range")
    if not significant:
        return "0"
    if len(significant) > NUMBER_DIGITS_MAX:
        raise validation("Attempting to store more than 38 significant digits in a Number")
    plain = _plain(significant, last)
    return "-" + plain if sign == "-" else plain


def _exponent(written: str, text: str) -> int:
    """Parse the exponent `written` of the number `text`. DynamoDB treats exponents over 64 bits as not numeric."""
    digits = written.lstrip("+-").lstrip("0")
    value = int(digits or "0") if len(digits) <= _EXPONENT_DIGITS_MAX else _EXPONENT_WRITTEN_MAX + 1
    if value > _EXPONENT_WRITTEN_MAX:
        raise _not_numeric(text)
    return -value if written[0] == "-" else value


def _plain(significant: str, last: int) -> str:
    """Format `significant` times 10 ** `last` without an exponent."""
    if last >= 0:
        return significant + "0" * last
    point = len(significant) + last
    if point > 0:
        return f"{significant[:point]}.{significant[point:]}"
    return f"0.{'0' * -point}{significant}"


def _scientific(text: str) -> tuple[str, int]:
    """Return the significant digits and the scientific exponent of a positive canonical number."""
    whole, _, fraction = text.partition(".")
    if whole == "0":
        digits = fraction.lstrip("0")
        return digits, len(digits) - len(fraction) - 1
    return (whole + fraction).rstrip("0"), len(whole) - 1


def _not_numeric(text: str) -> DynamoError:
    return validation(f"{_NOT_NUMERIC}: {text}")

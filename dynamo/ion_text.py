"""Formats items as Amazon Ion text, in the same style as DynamoDB's exports.

Invariant: the text is a single line, and any Ion reader decodes it to the same item.
"""

import re
from decimal import Decimal
from typing import Any, Final

from dynamo.values import AttributeValue, Item

# Keywords and symbol ids must be quoted to be used as field names.
_PLAIN_NAME: Final = re.compile(r"(?!(?:null|true|false|nan|\$[0-9]+)$)[A-Za-z_$][A-Za-z0-9_$]*")
# Some readers treat U+2028 and U+2029 as line breaks.
_SPECIAL: Final = {quote: re.compile(rf"[{quote}\\\x00-\x1f\x7f-\x9f\u2028\u2029]") for quote in "'\""}
_SHORT_ESCAPES: Final = dict(zip("\0\a\b\t\n\v\f\r\\'\"", "0abtnvfr\\'\"", strict=True))


def ion_struct(item: Item) -> str:
    return "{" + ",".join([f"{_name(name)}:{_value(value)}" for name, value in item.items()]) + "}"


def _value(value: AttributeValue) -> str:
    ((kind, inner),) = value.items()
    match kind:
        case "M":
            return ion_struct(inner)
        case "L":
            return f"[{','.join(map(_value, inner))}]"
        case "SS" | "NS" | "BS":
            return f"$dynamodb_{kind}::[{','.join([_scalar(kind[0], one) for one in inner])}]"
    return _scalar(kind, inner)


def _scalar(kind: str, inner: Any) -> str:
    match kind:
        case "S":
            return _quoted(inner, '"')
        case "N":
            return _decimal(inner)
        case "B":
            return f"{{{{{inner}}}}}"
        case "BOOL":
            return "true" if inner else "false"
    return "null"


def _decimal(number: str) -> str:
    if "." in number:
        return str(Decimal(number)).replace("E", "d")
    digits = number.rstrip("0") or "0"
    zeros = len(number) - len(digits)
    return f"{digits}d{zeros}" if zeros else f"{digits}."


def _name(name: str) -> str:
    return name if _PLAIN_NAME.fullmatch(name) else _quoted(name, "'")


def _quoted(text: str, quote: str) -> str:
    return quote + _SPECIAL[quote].sub(_escape, text) + quote


def _escape(found: re.Match[str]) -> str:
    code = ord(found[0])
    return "\\" + _SHORT_ESCAPES.get(found[0], f"x{code:02x}" if code <= 0xFF else f"u{code:04x}")

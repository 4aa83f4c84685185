"""Chooses the placeholders of a request's expressions, and joins their tokens into text.

Invariant: the result depends only on the names and values, not on how the client numbered or encoded them. The text is
as short as possible, because an expression that was within DynamoDB's 4 KB limit must stay within it.
"""

import re
import string
from collections import Counter
from collections.abc import Iterator, Mapping
from itertools import count, product
from typing import Any, Final

import orjson

from dax.protocol.values import json_value
from dynamo.errors import DynamoError
from dynamo.expressions.conditions import ConditionParser
from dynamo.expressions.reserved import RESERVED_WORDS
from dynamo.expressions.updates import UpdateParser
from dynamo.values import AttributeValue, canonical_value

NAME: Final = "#"
VALUE: Final = ":"

# Literal text, or (NAME, an attribute name), or (VALUE, the JSON of an attribute value).
Token = str | tuple[str, str]

_ALPHABET: Final = string.digits + string.ascii_letters + "_"
_IDENTIFIER: Final = re.compile(r"[A-Za-z][A-Za-z0-9_]*")
_KEYWORDS: Final = RESERVED_WORDS | ConditionParser.keywords | UpdateParser.keywords


class Placeholders:
    """The names and values of the expressions that share one pair of ExpressionAttribute maps."""

    def __init__(self) -> None:
        # By their JSON. Equal values share one token object, so comparing their tokens takes constant time.
        self._values: dict[str, tuple[Token, AttributeValue]] = {}

    def value_token(self, item: Any) -> Token:
        """The token of a decoded value. Equal values get the same token."""
        try:
            value = canonical_value(json_value(item))
        except DynamoError:
            # The engine reports the invalid value, with the operation's own message.
            value = json_value(item)
        identity = orjson.dumps(value).decode()
        return self._values.setdefault(identity, ((VALUE, identity), value))[0]

    def members(self, expressions: Mapping[str, list[Token]]) -> dict[str, Any]:
        """Convert `expressions`, which maps parameter names to tokens, into members of a DynamoDB request.

        The result has the text of each expression, and any ExpressionAttributeNames and ExpressionAttributeValues.
        """
        uses = Counter([token for tokens in expressions.values() for token in tokens if isinstance(token, tuple)])
        texts: dict[Token, str] = {}
        names: dict[str, str] = {}
        values: dict[str, AttributeValue] = {}
        name_placeholders, value_placeholders = _placeholders(NAME), _placeholders(VALUE)
        unused = next(name_placeholders)
        # The most frequent tokens get the shortest placeholders. Ties are in order of first use.
        for token, _ in uses.most_common():
            kind, content = token
            if kind == VALUE:
                texts[token] = next(value_placeholders)
                values[texts[token]] = self._values[content][1]
            elif len(content) <= len(unused) and _IDENTIFIER.fullmatch(content) and content.upper() not in _KEYWORDS:
                texts[token] = content
            else:
                texts[token], names[unused] = unused, content
                unused = next(name_placeholders)
        members: dict[str, Any] = {parameter: _joined(tokens, texts) for parameter, tokens in expressions.items()}
        if names:
            members["ExpressionAttributeNames"] = names
        if values:
            members["ExpressionAttributeValues"] = values
        return members


def _placeholders(sign: str) -> Iterator[str]:
    """All placeholders with this sign, shortest first."""
    for length in count(1):
        for characters in product(_ALPHABET, repeat=length):
            yield sign + "".join(characters)


def _joined(tokens: list[Token], texts: Mapping[Token, str]) -> str:
    """The text of an expression, with a space only where two words would otherwise merge."""
    parts: list[str] = []
    for token in tokens:
        text = token if isinstance(token, str) else texts[token]
        if parts and parts[-1][-1] in _ALPHABET and text[0] in _ALPHABET:
            parts.append(" ")
        parts.append(text)
    return "".join(parts)

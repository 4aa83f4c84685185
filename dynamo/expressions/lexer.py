"""Splits an expression into tokens.

Invariant: every character is either white space or part of exactly one token, so an error can quote a token and its
neighbours as DynamoDB does. An invalid character becomes a token that no grammar rule accepts.
"""

import enum
import re
from dataclasses import dataclass


class TokenKind(enum.Enum):
    """The kinds of tokens. Keywords are lexed as identifiers, because each grammar has its own keywords."""

    IDENTIFIER = "identifier"
    NAME = "name"  # #placeholder of an attribute name
    VALUE = "value"  # :placeholder of an attribute value
    INTEGER = "integer"
    SYMBOL = "symbol"
    END = "end"


@dataclass(frozen=True, slots=True)
class Token:
    """A token. `start` and `end` are character offsets into the expression."""

    kind: TokenKind
    text: str
    start: int
    end: int


# A name must start with a letter, but a placeholder need not. Only space, tab, CR and LF are white space.
_TOKEN = re.compile(
    r"(?P<IDENTIFIER>[A-Za-z][A-Za-z0-9_]*)"
    r"|(?P<NAME>\#[A-Za-z0-9_]+)"
    r"|(?P<VALUE>:[A-Za-z0-9_]+)"
    r"|(?P<INTEGER>[0-9]+)"
    r"|(?P<SYMBOL><>|<=|>=|[^ \t\r\n])"
)

END_TEXT = "<EOF>"


def tokenize(text: str) -> list[Token]:
    """Return the tokens of `text`, followed by one END token. Never raises."""
    tokens = [
        Token(TokenKind[match.lastgroup or "SYMBOL"], match.group(), match.start(), match.end())
        for match in _TOKEN.finditer(text)
    ]
    # END is placed right after the last token, so that the `near` part of an error has no trailing white space.
    end = tokens[-1].end if tokens else 0
    tokens.append(Token(TokenKind.END, END_TEXT, end, end))
    return tokens


def syntax_error_detail(text: str, tokens: list[Token], at: int) -> str:
    """Return the message for a syntax error at token `at`. It quotes the token and both of its neighbours."""
    token = tokens[at]
    start = tokens[max(at - 1, 0)].start
    end = tokens[min(at + 1, len(tokens) - 1)].end
    return f'Syntax error; token: "{token.text}", near: "{text[start:end]}"'

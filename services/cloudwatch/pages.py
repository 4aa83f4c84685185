"""The paging tokens of listings. A token holds the sort key of the last result, so it works on any router. Pure."""

from base64 import urlsafe_b64decode, urlsafe_b64encode
from typing import Any

import orjson

from dynamo.errors import DynamoError


def token_of(position: tuple[str | int, ...]) -> str:
    return urlsafe_b64encode(orjson.dumps(position)).decode()


def position_of(token: str | None, first: tuple[Any, ...], invalid: DynamoError) -> tuple[Any, ...]:
    """Return the position in a pagination token, or `first` if there is no token.

    Raises `invalid` if the token is malformed, or if its fields do not have the same types as those of `first`.
    """
    if not token:
        return first
    try:
        position = orjson.loads(urlsafe_b64decode(token))
    except ValueError as error:
        raise invalid from error
    if not isinstance(position, list) or list(map(type, position)) != list(map(type, first)):
        raise invalid
    return tuple(position)

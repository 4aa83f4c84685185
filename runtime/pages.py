"""AWS-style pagination: servers build a page with `page_after`, and clients iterate over pages with `Pages`.

A token identifies the last entry of its page, so entries that are added or deleted later do not shift the next page.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any, Final

from runtime.json_type import Json

_TOKEN_PREFIX: Final = "after:"


def page_after[Entry](
    entries: Iterable[Entry], key: Callable[[Entry], Any], after: Any, limit: int, *, descending: bool = False
) -> tuple[list[Entry], bool]:
    """Return up to `limit` entries that follow `after` in the order of `key`, and whether more remain.

    If `after` is None, the page starts with the first entry.
    """
    rest = [one for one in entries if after is None or (key(one) < after if descending else key(one) > after)]
    return sorted(rest, key=key, reverse=descending)[:limit], len(rest) > limit


def page_by_name[Entry](
    entries: Mapping[str, Entry], token: str | None, limit: int, invalid: Exception
) -> tuple[list[Entry], str | None]:
    """Return a page in the order of the names, and the next token or None. Raises `invalid` for a malformed token."""
    if token and not token.startswith(_TOKEN_PREFIX):
        raise invalid
    names, has_more = page_after(entries, str, (token or "").removeprefix(_TOKEN_PREFIX), limit)
    return [entries[name] for name in names], _TOKEN_PREFIX + names[-1] if has_more else None


class Pages:
    """The pages of a paginated operation. Iterate with `async for` if `fetch` is a coroutine function, else with `for`.

    `fetch` gets the previous page's token as a keyword argument, such as ExclusiveStartKey. `last` names the response
    field that holds the token. `within` names the field that wraps the page, if any.
    """

    def __init__(self, fetch: Callable[..., Any], last: str = "LastEvaluatedKey", within: str = "") -> None:
        self._fetch, self._last, self._within = fetch, last, within
        # The keyword arguments for the next fetch, or None after the last page.
        self._start: Json | None = {}

    def __iter__(self) -> Iterator[Json]:
        while self._start is not None:
            yield self._advance(self._fetch(**self._start))

    def __aiter__(self) -> Pages:
        return self

    async def __anext__(self) -> Json:
        if self._start is None:
            raise StopAsyncIteration
        return self._advance(await self._fetch(**self._start))

    def _advance(self, response: Json) -> Json:
        page: Json = response[self._within] if self._within else response
        start = self._last.replace("LastEvaluated", "ExclusiveStart")
        self._start = {start: page[self._last]} if self._last in page else None
        return page

"""Suggests the name that a user probably meant, for error messages about unknown names. Pure."""

import difflib
from collections.abc import Collection, Iterable

# Comparing takes quadratic time, and no table name is longer than this.
_COMPARED_CHARACTERS_MAX = 255


def did_you_mean(given: str, known: Iterable[str]) -> str:
    """Return a suffix for an error message, such as `; did you mean "Orders"?`, or "" if no known name is similar.

    Case is ignored in the comparison.
    """
    by_lower = {name.lower(): name for name in sorted(known) if name != given}
    close = difflib.get_close_matches(given[:_COMPARED_CHARACTERS_MAX].lower(), by_lower, n=1, cutoff=0.6)
    return f'; did you mean "{by_lower[close[0]]}"?' if close else ""


def expected_one_of(given: str, known: Collection[str]) -> str:
    """Like `did_you_mean`, but the suffix also lists all known names."""
    suggestion = did_you_mean(given, known)
    return f"{suggestion}{' Expected' if suggestion else '; expected'} one of: {', '.join(known)}"

"""Validates and merges the tags of a table. Error messages come from public probes of DynamoDB."""

import re
from collections.abc import Iterable, Sequence
from typing import Any, Final

from dynamo.errors import validation
from dynamo.limits import TAGS_PER_TABLE_MAX

Tag = dict[str, Any]

# Letters, digits and white space in any script, plus a few punctuation characters.
_VALID: Final = re.compile(r"[\w\s.:/=+\-@]*")


def check_tags(tags: Sequence[Tag]) -> None:
    """Validate the keys, values and number of the tags in a request. Raises ValidationException."""
    seen: set[str] = set()
    for tag in tags:
        check_tag_keys([tag["Key"]])
        if not _VALID.fullmatch(tag["Value"]):
            raise validation(f"The Tag Value provided is invalid, Value: {tag['Value']}")
        if tag["Key"] in seen:
            raise validation(f"Duplicate Tag Keys provided as input: Duplicate Tag Key found {tag['Key']}")
        seen.add(tag["Key"])
    check_tag_count(tags)


def check_tag_keys(keys: Iterable[str]) -> None:
    """Raise ValidationException if a key has the reserved prefix `aws:` or an invalid character."""
    for key in keys:
        if key.lower().startswith("aws:"):
            raise validation(f"Tag Key cannot be prefixed with aws:, Key: {key}")
        if not _VALID.fullmatch(key):
            raise validation(f"The Tag Key provided is invalid, Key: {key}")


def check_tag_count(tags: Sequence[Tag]) -> None:
    if len(tags) > TAGS_PER_TABLE_MAX:
        raise validation("Number of Tags exceed the current limit for the provided ResourceArn")


def merged_tags(present: Sequence[Tag], added: Sequence[Tag]) -> list[Tag]:
    """Return a resource's tags after TagResource. Raises ValidationException if there would be too many."""
    merged = list(({tag["Key"]: tag for tag in present} | {tag["Key"]: tag for tag in added}).values())
    check_tag_count(merged)
    return merged

"""The options that `trizone import` and `trizone export` share, and the parsing of their values. Pure."""

from enum import StrEnum
from pathlib import Path
from typing import Annotated, Final

import typer

from local.base.errors import EXIT_USAGE, CommandError
from runtime.files import format_extension
from runtime.texts import codec_name

_DELIMITERS: Final = {"": "", "tab": "\t", "\\t": "\t", **{one: one for one in ",;:|\t "}}


class Format(StrEnum):
    CSV = "csv"
    JSON = "json"
    ION = "ion"


_ENDINGS: Final = {
    **dict.fromkeys((".csv", ".tsv"), Format.CSV),
    **dict.fromkeys((".json", ".jsonl", ".ndjson"), Format.JSON),
    **dict.fromkeys((".ion", ".10n"), Format.ION),
}

FormatOption = Annotated[
    Format | None,
    typer.Option(
        "--format", case_sensitive=False, help="File format; json is DynamoDB JSON (default: from the file name)."
    ),
]
RegionOption = Annotated[str, typer.Option(help="Region of the table (default: the cluster's region, or us-east-1).")]


def format_of(path: Path) -> Format | None:
    return _ENDINGS.get(format_extension(path))


def checked_encoding(given: str) -> str:
    """Validate --encoding, and return the codec's name. Raises CommandError."""
    if given and not codec_name(given):
        hint = 'use a name such as cp1252 (Excel\'s "ANSI" in Western Europe and the Americas), shift_jis or utf-16'
        raise CommandError(f"--encoding: unknown encoding {given!r}", hint=hint, exit_code=EXIT_USAGE)
    return given and codec_name(given)


def checked_delimiter(given: str) -> str:
    """Validate --delimiter, and return the character that it stands for. Raises CommandError."""
    if given not in _DELIMITERS:
        hint = "use ',', ';', ':', '|', ' ' or the word tab"
        raise CommandError(f"--delimiter: {given!r} is not supported", hint=hint, exit_code=EXIT_USAGE)
    return _DELIMITERS[given]

"""The exceptions of the pytest plugin."""

from collections.abc import Mapping
from typing import Any


class TrizoneError(Exception):
    """The cluster could not do what a test asked for. The message names the cause."""


class InvalidUsage(TrizoneError):
    """An argument, an option or a file is wrong, so trying again would not help."""


class SeedWarning(UserWarning):
    """A part of the seed was left out."""


def error_of(status: int, response: Mapping[str, Any]) -> TrizoneError:
    text = f"{response['error']}\nnext: {response['hint']}" if response.get("hint") else response["error"]
    return (InvalidUsage if status < 500 else TrizoneError)(text)

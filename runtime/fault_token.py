"""The secret token that authorizes fault injection into a cluster's nodes.

Nodes read it at startup to check callers, and routers read it so that the console can send it. Invariant: the token
comes from an owner-only file or an environment variable, never from an argument, which every local user can see.
"""

import os
from pathlib import Path

from runtime.secrets_record import tokens_directory

TOKEN_FILE = "fault-token"
TOKEN_VARIABLE = "TRIZONE_FAULT_TOKEN"
# Shorter tokens could be guessed. `trizone up` generates 64 hex digits.
TOKEN_CHARACTERS_MIN = 32


class MissingFaultToken(Exception):
    """Fault injection is enabled, but the token is missing or invalid."""


def token_path(folder: Path) -> Path:
    """Return the token file of the cluster with the data directory `folder`. Raises OSError."""
    return (tokens_directory(folder) or folder) / TOKEN_FILE


def read_token(folder: Path) -> str:
    """Return the token from TRIZONE_FAULT_TOKEN, or else from the cluster's file. Raises MissingFaultToken."""
    path = token_path(folder)
    token = os.environ.get(TOKEN_VARIABLE, "").strip()
    source = TOKEN_VARIABLE
    if not token:
        source = str(path)
        try:
            token = path.read_text(encoding="utf-8").strip()
        except (OSError, UnicodeDecodeError) as error:
            raise MissingFaultToken(
                f"fault injection is enabled, but {path} cannot be read ({error}) and {TOKEN_VARIABLE} is not set; "
                "start with `trizone up`, which creates the token, or set the variable"
            ) from error
    if len(token) < TOKEN_CHARACTERS_MIN or not token.isascii():
        raise MissingFaultToken(f"the fault token in {source} must be at least {TOKEN_CHARACTERS_MIN} ASCII characters")
    return token

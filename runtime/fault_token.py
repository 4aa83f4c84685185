"""The secret of fault injection: who has it may break the nodes of a cluster.

Read at start by nodes, which compare it, and by routers, whose console sends it. Invariant: a file that only its owner
can read, or an environment variable; never an argument, which every user of the machine sees.
"""

from __future__ import annotations

import os
from pathlib import Path

TOKEN_FILE = "fault-token"
TOKEN_VARIABLE = "TRIZONE_FAULT_TOKEN"
# Shorter ones can be guessed; `trizone up` makes 64 hex digits.
TOKEN_CHARACTERS_MIN = 32


class MissingFaultToken(Exception):
    """Fault injection is on, but there is no token to know friends by."""


def read_token(folder: Path) -> str:
    """The token from TRIZONE_FAULT_TOKEN or the file `fault-token` in the cluster's folder. Raises
    MissingFaultToken.
    """
    path = folder / TOKEN_FILE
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

"""The file in a data directory that says where the cluster's secrets are. local.security.secrets_directory writes it.

Invariant: a record applies only to the directory that it names, so a copy never uses the secrets of its original.
"""

import json
from dataclasses import dataclass
from enum import IntEnum
from pathlib import Path
from typing import Final

RECORD_FILE: Final = "secrets.json"


class Stage(IntEnum):
    """How far the secrets have moved out of the data directory."""

    # Running processes may still read the access file and the certificates at their old paths.
    LINKED = 1
    # Only the tokens and the secret settings are left, because a rollback needs them.
    RESTARTED = 2
    COMPLETE = 3


@dataclass(frozen=True, slots=True, kw_only=True)
class SecretsRecord:
    # The directory that the record was written to, and its inode, which a rename keeps and a copy does not.
    data: str
    inode: int
    # The secrets directory, and the random id that is also stored there.
    directory: str
    id: str
    # Empty, except in the directory of a region of `up --regions`.
    region: str
    stage: int


def read_record(data: Path) -> SecretsRecord | None:
    """Return the record in a data directory, or None if there is none. Raises OSError."""
    try:
        return SecretsRecord(**json.loads((data / RECORD_FILE).read_bytes()))
    except FileNotFoundError, NotADirectoryError:
        return None
    except (ValueError, TypeError) as error:
        raise OSError(f"{data / RECORD_FILE} is damaged; restore it from a copy of the directory") from error


def tokens_directory(data: Path) -> Path | None:
    """Return where a cluster keeps its tokens and secret settings, or None if in `data` itself. Raises OSError."""
    record = read_record(data)
    if record is None or record.stage < Stage.COMPLETE or Path(record.data) != data.resolve():
        return None
    return Path(record.directory, record.region)

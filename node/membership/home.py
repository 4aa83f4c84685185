"""The data directory of a node that joined a running cluster.

    node.json           the node's identity, and the options that it was last started with
    cluster.yaml        the cluster's settings as last fetched, unless the node is started with --config
    certificates-path   the path of its certificates, if the cluster uses TLS
    store/              its replicas

Invariant: node.json has the disk id before the node asks to join, and has the stage `member` before the node takes part
in any group. A member whose store is empty has therefore lost its data, and must not vote.
"""

import dataclasses
import json
import re
import shutil
from dataclasses import dataclass
from pathlib import Path
from typing import Final, Literal

from node.membership.joining import JoinFailed
from node.storage.damaged_store import rebuild_begun
from runtime.files import is_finder_file, write_atomically
from topology.settings.certificates import REMEMBERED_FILE, remembered_directory

STORE: Final = "store"
_RECORD: Final = "node.json"
# Files that a new volume may contain, or that an interrupted first start may leave behind.
_HARMLESS: Final = re.compile(rf"lost\+found|{re.escape(_RECORD)}\.new(-[0-9a-f]+)?")

Stage = Literal["joining", "member", "removed"]


@dataclass(frozen=True, slots=True, kw_only=True)
class NodeRecord:
    """The contents of node.json."""

    stage: Stage = "joining"
    cluster_id: str
    disk_id: str
    # Chosen by the user, or else empty until the cluster has assigned an id.
    id: str
    az: str
    host: str
    port: int
    metrics_port: int
    listen_host: str


def removal_mark(folder: Path) -> Path:
    """Return the path of the file that marks a founding node as removed from its cluster.

    The file is outside the data directory, so that a node whose data is deleted does not found the cluster again.
    """
    return folder.with_name(f"{folder.name}.removed")


class NodeDataDirectory:
    def __init__(self, path: Path) -> None:
        self.path = path
        self.store = path / STORE
        self.settings = path / "cluster.yaml"

    def read(self) -> NodeRecord | None:
        """Return the node's record, or None for an empty directory. Raises JoinFailed for any other contents."""
        try:
            return NodeRecord(**json.loads((self.path / _RECORD).read_bytes()))
        except (ValueError, TypeError) as error:
            raise JoinFailed(f"{self.path / _RECORD} is damaged: {error}") from error
        except FileNotFoundError:
            names = [entry.name for entry in self.path.iterdir()] if self.path.exists() else []
            if not all(_HARMLESS.fullmatch(name) or is_finder_file(name) for name in names):
                raise JoinFailed(f"{self.path} is not empty and has no {_RECORD}; use an empty directory") from None
            return None

    def write(self, record: NodeRecord) -> None:
        # Only the owner gets access, because the directory will hold unencrypted items.
        self.path.mkdir(mode=0o700, parents=True, exist_ok=True)
        write_atomically(self.path / _RECORD, json.dumps(dataclasses.asdict(record), indent=1) + "\n")

    def remember_certificates(self, directory: str) -> None:
        """Save the certificates path for later starts and for commands. An empty path means that TLS is off."""
        if not directory:
            (self.path / REMEMBERED_FILE).unlink(missing_ok=True)
        elif directory != remembered_directory(self.path):
            write_atomically(self.path / REMEMBERED_FILE, directory + "\n")

    def clear_store(self) -> None:
        """Delete the store of a removed node. Each of its former partitions has three replicas on other nodes."""
        if self.store.exists():
            shutil.rmtree(self.store)
        rebuild_begun(self.store)

"""The file in which a router saves the list of nodes, and the options that tell a process where to find nodes.

Invariant: the file is only a hint. A process still starts if the file is missing, damaged or from another cluster, and
keeps serving if it cannot be written.
"""

import argparse
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from google.protobuf import json_format

from router.routing.discovery import NodeSources
from runtime.files import write_atomically
from runtime.logs import get_logger
from runtime.threads import Threads
from topology.base.addresses import split_address
from topology.base.arguments import address_argument
from wire import catalog_pb2

log = get_logger()

_SUFFIX: Final = ".nodes.json"


class NodeFile:
    """A router's saved list of nodes. Each router writes its own file, so that several can share a directory."""

    def __init__(self, folder: Path, router_id: str, cluster_id: str) -> None:
        self._path = folder / f"{router_id}{_SUFFIX}"
        self._cluster_id = cluster_id
        self._threads = Threads()
        self._has_warned = False

    def load(self) -> catalog_pb2.Catalog:
        """Return the newest list of this cluster's nodes among all routers' files in the directory. Blocks.

        A new router, which has no file yet, can therefore use another router's.
        """
        records = [_read(path) for path in self._path.parent.glob(f"[!.]*{_SUFFIX}")]
        own = [record for record in records if record.cluster_id == self._cluster_id]
        return max(own, key=lambda record: record.version, default=catalog_pb2.Catalog())

    async def save(self, nodes: catalog_pb2.Catalog) -> None:
        """Replace the file. Only the first failure is logged."""
        record = catalog_pb2.Catalog(cluster_id=self._cluster_id, version=nodes.version, nodes=nodes.nodes)
        try:
            await self._threads.run(self._write, json_format.MessageToJson(record, preserving_proto_field_name=True))
        except OSError as error:
            if not self._has_warned:
                self._has_warned = True
                advice = "pass a writable directory with --state, or a current node with --join"
                log.warning("nodes_not_saved", path=str(self._path), reason=str(error), advice=advice)

    def _write(self, text: str) -> None:
        self._path.parent.mkdir(parents=True, exist_ok=True)
        write_atomically(self._path, text + "\n")


def _read(path: Path) -> catalog_pb2.Catalog:
    try:
        record = json_format.Parse(path.read_text(encoding="utf-8"), catalog_pb2.Catalog(), ignore_unknown_fields=True)
        for node in record.nodes:
            split_address(node.address)
    except (OSError, ValueError, json_format.ParseError) as error:
        log.warning("node_file_ignored", path=str(path), reason=str(error))
        return catalog_pb2.Catalog()
    return record


@dataclass(frozen=True, slots=True)
class NodeOptions:
    """The values of --state and --join."""

    state: Path
    seeds: Sequence[str] = ()

    def sources(self, router_id: str, cluster_id: str, *, is_worker: bool = False) -> NodeSources:
        """Load the saved nodes. This reads files, so call it before the event loop starts."""
        file = NodeFile(self.state, router_id, cluster_id)
        return NodeSources(saved=file.load(), save=None if is_worker else file.save, seeds=self.seeds)

    def for_worker(self, addresses: Iterable[str]) -> list[str]:
        """Return a worker's arguments. They include the router's `addresses`, in case those could not be saved."""
        return [f"--state={self.state}", *(f"--join={seed}" for seed in dict.fromkeys([*self.seeds, *addresses]))]


def add_node_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--state",
        type=Path,
        metavar="DIR",
        help="directory in which the router remembers the cluster's nodes (default: the directory of cluster.yaml)",
    )
    parser.add_argument(
        "--join",
        type=address_argument,
        action="append",
        default=[],
        metavar="HOST:PORT",
        help="address of a node to ask for the current nodes if the known ones are unreachable; can be repeated",
    )

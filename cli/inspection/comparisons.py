"""Formats the comparison of a partition's replicas as text and as JSON. Pure.

Invariant: each difference names the row and what each replica stores for it.
"""

from collections.abc import Iterator
from typing import Any

from cli.inspection.names import Names
from dynamo.keys import PARTITION_HASH_BYTES
from local.clients.replica_comparison import DIFFERENCES_MAX, Comparison, Difference, PartitionComparison
from node.storage.keyspace import OWN_RECORDS, STREAMS
from topology.status.lost_writes import Command

DIFFERENCES_SHOWN = 20
_TABLE_BYTES = len(OWN_RECORDS)


def partition_document(result: PartitionComparison) -> dict[str, Any]:
    names = Names(result.catalog)
    return {
        "partition": result.partition,
        "running": result.is_running,
        "agrees": result.agrees,
        "reference": result.reference,
        "applied_index": result.applied_index,
        "replicas": [_replica_document(name, found, names) for name, found in result.replicas.items()],
    }


def _replica_document(name: str, found: Comparison, names: Names) -> dict[str, Any]:
    return {
        "name": name,
        "agrees": found.agrees,
        "outvoted": found.is_outvoted,
        "applied_index": found.applied_index,
        "rows_compared": found.rows,
        "rows_ahead": found.ahead,
        "different_entries": found.entries,
        "different_rows": [
            {
                "row": _row_text(one, names),
                "reference": one.reference,
                "reference_bytes": one.reference_bytes,
                "bytes": one.size_bytes,
            }
            for one in found.differences
        ],
        "unlisted_rows": found.unlisted,
        "not_compared": found.unknown,
    }


def partition_lines(result: PartitionComparison, command: Command) -> Iterator[str]:
    """Describe the result and what to do about it. `command` formats the suggested commands."""
    title, index = f"partition {result.partition}", result.applied_index
    if not result.replicas:
        yield f"{title} NOT COMPARED: fewer than two nodes in this data directory hold a replica"
    elif result.is_running:
        yield f"{title} at log index {index}" if index else title
    else:
        yield f"{title}: {result.reference} has the highest applied index ({index}) and is the reference"
    names = Names(result.catalog)
    for name, found in result.replicas.items():
        if result.is_running and found.unknown and not found.differences:
            yield f"{name} NOT COMPARED: {'; '.join(found.unknown)}"
        else:
            yield from _replica_lines(name, found, names)
        if found.is_outvoted:
            stop = f"`{command(f'stop {name}')}`, then " if result.is_running else ""
            rebuild = f"`{command(f'start {name} --rebuild')}`"
            yield f"  {name} differs from the majority; to rebuild it while its peers run, use {stop}{rebuild}"
    if any((found.differences or found.entries) and not found.is_outvoted for found in result.replicas.values()):
        yield "cannot tell which replica is right: no majority has the same data at one log index"


def _replica_lines(name: str, found: Comparison, names: Names) -> Iterator[str]:
    ahead = f"; {found.ahead} rows skipped because later entries write them" if found.ahead else ""
    compared = f"applied up to entry {found.applied_index}, {found.rows} rows compared{ahead}"
    yield f"{name} {'agrees' if found.agrees else 'DOES NOT AGREE'}: {compared}"
    for reason in found.unknown:
        yield f"  not compared: {reason}"
    for index in found.entries[:DIFFERENCES_SHOWN]:
        yield f"  log entry {index} differs"
    for one in found.differences[:DIFFERENCES_SHOWN]:
        sizes = f"{_size(one.reference, one.reference_bytes)}, {_size(name, one.size_bytes)}"
        yield f"  {_row_text(one, names)}: {sizes}{' that differ' if one.reference_bytes == one.size_bytes else ''}"
    left = len(found.entries[DIFFERENCES_SHOWN:]) + len(found.differences[DIFFERENCES_SHOWN:]) + found.unlisted
    if left:
        yield f"  and {left} more; use --json to list {f'the first {DIFFERENCES_MAX}' if found.unlisted else 'them'}"


def _size(name: str, size_bytes: int | None) -> str:
    return f"{name} has no such row" if size_bytes is None else f"{name} has {size_bytes} bytes"


def _row_text(one: Difference, names: Names) -> str:
    table, key = one.key[:_TABLE_BYTES], one.key[_TABLE_BYTES:]
    if table == OWN_RECORDS:
        return f"state machine record {key!r}"
    if len(key) < PARTITION_HASH_BYTES or table >= STREAMS:
        return f"internal record {one.key.hex()}"
    return names.row_text(int.from_bytes(table, "big"), key)

"""Decodes log entries for `trizone inspect log`. Pure.

Invariants: every operation in an entry is listed. An entry that cannot be decoded is shown as unreadable and does not
stop the listing.
"""

from binascii import a2b_base64
from collections.abc import Iterator
from typing import Any

import orjson
from google.protobuf.json_format import MessageToDict
from google.protobuf.message import DecodeError, Message

from cli.inspection.actions import Action, write_action
from cli.inspection.names import Names, hidden_index_name
from cli.inspection.transactions import actions_of_record
from replication.log.journal import MEMBERSHIP
from replication.log.records import REGULAR
from replication.membership import from_entry
from runtime.plurals import counted
from wire import catalog_pb2, log_pb2

# The fields of a catalog command that its text shows after the name. The JSON output has all fields.
_SUMMARY_FIELDS = (
    *("region", "partition", "target_replicas", "replicas", "index_delay_ms", "tunable", "value", "state"),
    *("root_key_id", "encrypts_all", "nodes_without_key", "parent", "child"),
)
# Fields that are never shown, wherever they occur.
_SECRETS = frozenset({"hash_key", "data_key", "wrapped_data_key", "secret"})


def actions_of(command: bytes, index: int, names: Names) -> tuple[int, list[Action]]:
    """Return an entry's hybrid time (0 if it has none) and its operations. `command` includes the type byte."""
    try:
        if command[:1] == bytes((MEMBERSHIP,)):
            members = from_entry(command[1:], index)
            text = f"members: {', '.join(members.voters)}" + "".join(f", learner {one}" for one in members.learners)
            fields = {"do": "members", "voters": members.voters, "learners": members.learners}
            if members.pair:
                text, fields["pair"] = f"{text} ({' and '.join(members.pair)} share a vote)", members.pair
            return 0, [Action(text, fields)]
        if command[:1] != REGULAR:
            return 0, [Action("start of a leader's term", {"do": "begin term"})]
        entry = log_pb2.LogEntry.FromString(command[1:])
    except DecodeError as error:
        return 0, [Action(f"unreadable: {error}", {"do": "unreadable", "reason": str(error)})]
    return entry.hybrid_time, [*_writes(entry, names), *_changes(entry, names), *_splits(entry)]


def _writes(entry: log_pb2.LogEntry, names: Names) -> Iterator[Action]:
    for mutation in entry.mutations:
        if mutation.HasField("vote") or mutation.HasField("end") or mutation.applied_everywhere:
            yield from actions_of_record(mutation, names)
            continue
        table_id = mutation.table_id
        index_rows = len(mutation.local_writes) + len(mutation.index_changes)
        rows = mutation.merge.rows if mutation.HasField("merge") else mutation.rows
        if mutation.HasField("merge"):
            count, name = len(rows.keys), names.of(table_id)
            yield _action("merge", f"{counted(count, 'write')} from other regions into {name}", table=name, rows=count)
        elif not mutation.HasField("rows"):
            yield write_action(
                table_id, mutation.key, mutation.item, names, deletes=mutation.deleted, index_rows=index_rows
            )
        for key, item in zip(rows.keys, rows.items, strict=False):
            yield write_action(table_id, key, item, names, deletes=not item)


def _changes(entry: log_pb2.LogEntry, names: Names) -> Iterator[Action]:
    """Describe the operations of an entry other than item writes and splits."""
    for drop in entry.drop_tables:
        yield _action("drop rows of", names.of(drop.table_id), table=names.of(drop.table_id))
    for encrypt in entry.encrypt_tables:
        name, end = names.of(encrypt.table_id), " (final)" if encrypt.is_final else ""
        yield _action("encrypt rows of", name + end, table=name, final=encrypt.is_final)
    for comparison_id in entry.comparison_ids:
        yield _action("compare replicas", f"(comparison {comparison_id:016x})", comparison=f"{comparison_id:016x}")
    for command in entry.catalog_commands:
        yield _catalog_action(command, names)
    for step_of_stream in entry.stream_commands:
        word = (step_of_stream.WhichOneof("command") or "change").replace("_", " ")
        yield _action(f"{word} stream", names.of(step_of_stream.stream_id), stream=document(step_of_stream))
    for begin in entry.begin_indexes:
        name = f"{names.of(begin.table_id)}/{begin.index.name or hidden_index_name(begin.index)}"
        yield _action("maintain index", name, index=name)
    for step in entry.backfill_steps:
        count, name = len(step.index_changes), names.of(step.index_id)
        end = " (final batch)" if step.done else ""
        yield _action("backfill index", f"{name}: {counted(count, 'row')}{end}", index=name, rows=count, done=step.done)
    for trim in entry.outbox_trims:
        count = len(trim.sequences)
        yield _action(
            "forget",
            f"{counted(count, 'index row')} delivered to partition {trim.target}",
            rows=count,
            target=trim.target,
        )
    for feed in entry.feeds:
        count = len(feed.index_changes)
        yield _action(
            "take", f"{counted(count, 'index row')} from partition {feed.source}", rows=count, source=feed.source
        )


def _splits(entry: log_pb2.LogEntry) -> Iterator[Action]:
    if entry.HasField("split"):
        child, first_hash = entry.split.child, entry.split.first_hash.hex()
        yield _action("split", f"at hash {first_hash} into new partition {child}", child=child, first_hash=first_hash)
    for split in entry.target_splits:
        children = [one.partition for one in split.children]
        text = f"of partition {split.target} to its children {', '.join(map(str, children))}"
        yield _action("redirect index rows", text, target=split.target, children=children)
    if entry.parent_delivered:
        yield _action("start sending index rows", "(the parent partition has delivered its own)")


def _action(word: str, rest: str, **fields: Any) -> Action:
    return Action(f"{word} {rest}", {"do": word, **fields})


def document(message: Message) -> dict[str, Any]:
    """Convert a message to a dictionary for JSON output, decoding embedded JSON and hiding secrets."""
    fields: dict[str, Any] = MessageToDict(message, preserving_proto_field_name=True)
    return _for_display(fields)


def _for_display(fields: dict[str, Any]) -> dict[str, Any]:
    for name, value in fields.items():
        if name == "settings_json":
            fields[name] = orjson.loads(a2b_base64(value))
        elif name in _SECRETS:
            fields[name] = "(hidden)"
        elif isinstance(value, dict):
            _for_display(value)
        elif isinstance(value, list):
            for inner in value:
                if isinstance(inner, dict):
                    _for_display(inner)
    return fields


def _catalog_action(command: catalog_pb2.CatalogCommand, names: Names) -> Action:
    which = command.WhichOneof("command")
    if which is None:
        return Action("unknown catalog command, written by a newer version", {"do": "unknown"})
    fields: dict[str, Any] = document(command)[which]
    about = [fields["name"]] if "name" in fields else []
    if not about and "table_id" in fields:
        about = [names.of(int(fields["table_id"]))]
    for name in _SUMMARY_FIELDS:
        value = fields.get(name)
        if value is not None:
            about.append(f"{name}={','.join(value) if isinstance(value, list) else value}")
    word = which.replace("_", " ")
    return Action(" ".join([word, *about]), {"do": word, "catalog": fields})

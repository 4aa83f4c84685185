"""The leader's handling of recordings. A recording is a stream that a worker ships to the archive or another region.

The leader logs the worker's progress, and reports the recording's closed time. Invariant: every future change has a
time after the closed time, because later entries get later timestamps and a transaction commits later than its votes.
"""

from node.evaluation.writes import OK, Decision
from node.leader.proposals import Proposal
from node.leader.write_context import WriteContext
from node.machine.entries import STREAM_ENTRY_VERSION
from node.machine.state import PartitionState
from node.sessions.router import RouterSession
from wire import data_pb2


def recording_state(state: PartitionState, stream_id: int) -> data_pb2.RecordingState:
    """Return the response to RECORDING_STATE. A `stream_id` of 0 requests only the partition's applied time."""
    if not stream_id:
        return data_pb2.RecordingState(applied_time=state.applied_time)
    stream = state.history.streams.get(stream_id)
    if stream is None or not stream.is_open:
        return data_pb2.RecordingState()
    votes = [row.vote.answer for row in state.transactions.unfinished.values()]
    return data_pb2.RecordingState(
        opened_time=stream.stored.shards[0].start,
        applied_time=state.applied_time,
        closed_time=min([state.applied_time, *(vote.time for vote in votes if vote.vote == data_pb2.VOTE_YES)]),
        newest_position=stream.newest,
        trimmed_position=stream.stored.trimmed_position,
        size_bytes=stream.size_bytes,
        clock=max(state.applied_time, stream.last_position),
        is_forgetting=bool(stream.stored.forgotten_key),
        gap_end=stream.stored.gap_end,
        applied_bytes=state.applied_bytes,
        parent_partition=stream.stored.parent_partition,
        parent_position=stream.stored.parent_position,
    )


def handle_recording_mark(
    _context: WriteContext, proposal: Proposal, session: RouterSession, operation: data_pb2.Operation
) -> None:
    """Handle RECORDING_MARK. It always logs an entry, so that even an idle partition's recording advances in time."""
    mark, entry = data_pb2.RecordingMark.FromString(operation.item), proposal.entry
    entry.version = max(entry.version, STREAM_ENTRY_VERSION)
    entry.stream_commands.add(stream_id=operation.table_id, trim=mark.shipped_position)
    if mark.has_base:
        entry.stream_commands.add(stream_id=operation.table_id, has_base=True)
    if mark.horizon:
        entry.stream_commands.add(stream_id=operation.table_id, horizon=mark.horizon)
    if mark.seals:
        entry.stream_commands.add(stream_id=operation.table_id, seal=True)
    if mark.pauses:
        entry.stream_commands.add(stream_id=operation.table_id, pause=True)
    if mark.resumes:
        entry.stream_commands.add(stream_id=operation.table_id, resume=True)
    proposal.holds_own = True
    proposal.readers.append((session, operation.id, Decision(OK)))

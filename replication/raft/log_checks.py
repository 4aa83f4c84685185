"""Checks that two replicas agree on their committed entries, without trusting terms (docs/decisions/0046).

A majority that silently loses the end of its logs commits new entries at the lost indexes, perhaps in the lost terms.
A replica that has kept the old entries then has a different history.

Invariants: a vote counts only if the candidate has the voter's committed entries. A replica discards its log only when
a leader tells it to, and that leader has a quorum without it.
"""

from bisect import bisect_right
from itertools import islice

from replication.group import ReplicaParts
from replication.log.records import NO_OP, REGULAR
from replication.messages import CommittedEntry
from replication.raft.engine import Engine


class LogChecks:
    def __init__(self, parts: ReplicaParts, engine: Engine) -> None:
        self._journal = parts.journal
        self._machine = parts.machine
        self._engine = engine
        self._time_at_start = parts.machine.applied_time
        # The peers whose committed entries were last found to contradict this replica's log, or the reverse.
        self.disagreeing: set[str] = set()

    def describe(self, index: int) -> CommittedEntry:
        """Identify a committed entry of this log, so that another replica can check it."""
        journal = self._journal
        write_time, engine = self._machine.applied_time, self._engine
        for unapplied in range(engine.known_commit_index, engine.applied_index, -1):
            if (command := journal.entries[unapplied - journal.first_index].command).startswith(REGULAR):
                write_time = self._machine.time_of(command[1:])
                break
        term, next_write_time = journal.term_at(index), 0
        if index < journal.last_index:
            following = journal.entries[index + 1 - journal.first_index]
            if following.term == term and following.command.startswith(REGULAR):
                next_write_time = self._machine.time_of(following.command[1:])
        return CommittedEntry(index, term, journal.checksum_at(index), write_time, next_write_time)

    def newest_committed(self) -> CommittedEntry:
        """Identify the newest entry that is known to be committed.

        The commit index can lag, for example after a restart. But a leader appends nothing until its no-op is
        committed, so any other entry of the same term proves that commit.
        """
        index, is_proven = self._engine.known_commit_index, False
        for entry in islice(reversed(self._journal.entries), self._journal.last_index - index):
            if not entry.command.startswith(NO_OP):
                is_proven = True
            elif is_proven:
                return self.describe(entry.index)
        return self.describe(index)

    def lacks(self, entry: CommittedEntry) -> bool:
        """Whether this log provably lacks an entry that another replica has committed."""
        journal = self._journal
        if entry.index < journal.first_index:
            return entry.term > journal.term_at(journal.first_index)
        return not journal.has(entry.index, entry.term, entry.checksum)

    def accepts_vote(self, voter: str, committed: CommittedEntry | None) -> bool:
        """Whether a vote or pre-vote counts, because this log has the voter's committed entries."""
        if committed is None:
            return True
        # A truncated entry cannot be compared. But times rise along a log, and this state is past that entry.
        journal, write_time = self._journal, committed.write_time
        if committed.term == journal.term_at(journal.first_index):
            # One leader wrote both the voter's next entry and this log's base, so this state includes that entry too.
            write_time = max(write_time, committed.next_write_time)
        is_older = committed.index < journal.first_index and write_time > self._machine.applied_time
        if is_older or self.lacks(committed):
            self.note_conflict(voter, committed.index)
            return False
        self.note_agreement(voter)
        return True

    def note_conflict(self, peer: str, index: int) -> None:
        self.disagreeing.add(peer)
        self._engine.events.record_attempt("recovery", f"disagreed with {peer} about committed entry {index:,}")

    def note_agreement(self, peer: str) -> None:
        self.disagreeing.discard(peer)

    def note_majority(self) -> None:
        """Forget all disagreements, because this log matches that of a leader."""
        self.disagreeing.clear()

    def missing_since_ms(self, lost: CommittedEntry) -> int:
        """Return the time of the last write that this log shares with the history of `lost`, or 1 if it is unknown.

        The entries that replaced that history were written after all of its entries.
        """
        machine = self._machine
        writes = [entry.command for entry in self._journal.entries if entry.command.startswith(REGULAR)]
        shared = bisect_right(writes, lost.write_time, key=lambda command: machine.time_of(command[1:]))
        time = machine.time_of(writes[shared - 1][1:]) if shared else self._time_at_start
        return max(1, time >> 16) if time <= lost.write_time else 1

"""The leadership record, which names the leader and the members of the cache cluster. It is stored in the database.

Invariant: every member in the record has acknowledged the invalidation of every write that a leader has permitted since
that member joined. Its cache therefore stays valid under the next leader.
"""

from dataclasses import asdict, dataclass
from typing import Protocol

from services.jobs.table import Job, JobTable
from topology.base.job_kinds import DAX_LEADERSHIP


@dataclass(frozen=True, slots=True)
class Record:
    """The leadership record. The field names are stored and must not change. The defaults mean "no record yet"."""

    revision: int = 0
    # Increases with each new leader.
    epoch: int = 0
    # Empty if the last leader resigned.
    leader: str = ""
    members: tuple[str, ...] = ()
    # Whether the last leader resigned without any write in progress or in doubt.
    is_settled: bool = True


class RecordStore(Protocol):
    """Stores the leadership record. Both methods raise DynamoError if the database does not respond."""

    async def read(self) -> Record:
        """A strongly consistent read."""
        ...

    async def write(self, record: Record) -> bool:
        """Store the record if its revision is the stored revision plus one, and return whether it was stored."""
        ...


class StoredRecord:
    """A RecordStore that uses an inactive item in the jobs table."""

    def __init__(self, jobs: JobTable) -> None:
        self._jobs = jobs

    async def read(self) -> Record:
        job = await self._jobs.get(DAX_LEADERSHIP, DAX_LEADERSHIP)
        if job is None:
            return Record()
        spec = job.spec
        return Record(job.revision, spec["epoch"], spec["leader"], tuple(spec["members"]), spec["is_settled"])

    async def write(self, record: Record) -> bool:
        spec = asdict(record)
        revision = spec.pop("revision")
        if revision == 1:
            return await self._jobs.put(Job(DAX_LEADERSHIP, DAX_LEADERSHIP, spec, is_active=False))
        stored = Job(DAX_LEADERSHIP, DAX_LEADERSHIP, {}, revision=revision - 1)
        return await self._jobs.update(stored, {"spec": spec, "revision": revision}, same=("revision",)) is not None

"""The queues of one-off jobs, and the ways in which their work is interrupted."""

import asyncio
import threading
from contextlib import closing
from pathlib import Path
from types import SimpleNamespace

import pytest

from runtime.threads import THREADS_MAX, Threads
from server.features import job_kinds
from services.archive.folder_store import FolderStore
from services.archive.stores import StoreUnavailable
from services.backups.sources import ClosableStore
from services.jobs.context import Context
from services.jobs.queues import RUNNING_MAX, Lane, admit
from services.jobs.table import Job
from services.jobs.waiting import await_checking

pytestmark = pytest.mark.unit


def job(kind: str, created_ms: int, ran_ms: int = 0) -> Job:
    return Job(kind, f"{created_ms:014}-abcdef01", {}, renewed_at_ms=ran_ms)


def never(_job: Job) -> bool:
    return False


def test_only_backup_restore_export_import_and_bulk_put_jobs_are_queued() -> None:
    queued = {name for name, kind in job_kinds().items() if kind.is_queued}
    assert queued == {"take-backup", "restore", "export", "import", "bulk-put"}


def test_background_jobs_start_oldest_first_with_a_separate_queue_per_job_type() -> None:
    backups = [job("take-backup", created_ms) for created_ms in range(100)]
    admitted = admit([job("export", 200), *reversed(backups)], [Lane("take-backup")], never)
    assert [queued for queued, _ in admitted] == [*backups[: RUNNING_MAX - 1], job("export", 200)]


def test_a_job_that_was_interrupted_goes_to_the_end_of_the_queue() -> None:
    failing, waiting, later = job("export", 1, ran_ms=5), job("export", 2), job("export", 9)
    assert [queued for queued, _ in admit([failing, waiting, later], [], never)] == [waiting, failing, later]


def test_urgent_jobs_have_a_separate_concurrency_limit() -> None:
    jobs = [job("import", created_ms) for created_ms in range(20)]
    admitted = admit(jobs, [Lane("import")] * RUNNING_MAX, lambda queued: queued in jobs[10:])
    assert admitted == [(queued, Lane("import", is_urgent=True)) for queued in jobs[10 : 10 + RUNNING_MAX]]


def test_hung_background_jobs_do_not_exhaust_the_thread_pool() -> None:
    async def scenario() -> str:
        unused = dict.fromkeys(("settings", "clock", "copy", "client", "jobs"))
        context = Context(SimpleNamespace(offload=Threads().run, **unused), Path(), "r1")
        limited, released = context.with_threads(THREADS_MAX // 2), threading.Event()
        hanging = asyncio.gather(*[limited.cluster.offload(released.wait) for _ in range(2 * THREADS_MAX)])
        try:
            return await asyncio.wait_for(asyncio.ensure_future(context.cluster.offload(str, "done")), 20)
        finally:
            released.set()
            await hanging

    assert asyncio.run(scenario()) == "done"


def test_running_job_is_cancelled_when_its_periodic_check_raises_an_exception() -> None:
    async def scenario() -> bool:
        work = asyncio.ensure_future(asyncio.Event().wait())
        with pytest.raises(KeyError):
            await await_checking(work, lambda: {}["table"])
        await asyncio.wait([work])
        return work.cancelled()

    assert asyncio.run(scenario())


def test_archive_store_refuses_reads_after_it_is_closed(tmp_path: Path) -> None:
    with closing(ClosableStore(FolderStore(tmp_path))) as store:
        store.put("a", b"x")
        assert store.get("a") == b"x"
    with pytest.raises(StoreUnavailable):
        store.get("a")

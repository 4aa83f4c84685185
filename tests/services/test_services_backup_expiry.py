"""The archive drops nothing for its age on the word of one clock or of an old check."""

import asyncio
from pathlib import Path
from types import SimpleNamespace

import pytest

from runtime.clock import ManualClock, SkewedClock
from runtime.steady_clock import SteadyClock
from services.archive.chain import Base
from services.archive.folder_store import FolderStore
from services.archive.runs import Run, write_object
from services.backups.expiry import expire_bases
from services.backups.recording import Recording
from services.jobs.table import Job
from topology.catalog.tables import NO_TABLES
from topology.settings.cluster import DAY_MS
from wire import data_pb2

pytestmark = pytest.mark.unit


class Scene:
    """A recording with bases that are three and two days old, and a router whose clock may be wrong."""

    def __init__(self, folder: Path) -> None:
        self.true, self.store, self.nodes_ahead_ms = ManualClock(), FolderStore(folder), 0
        self.clock = SkewedClock(self.true)
        self.steady_clock, self.stores = SteadyClock(self.clock), SimpleNamespace(archive=self.store)
        self.job = Job("recovery", "id", {"table_arn": "table"})
        self.copy, self.root_key = SimpleNamespace(recordings={}, tables=NO_TABLES), None
        context = SimpleNamespace(cluster=self, job_list=None, copy=self.copy)
        self.recording = Recording(context, self, "r/")
        for days in (3, 2):
            run, versions, time = Run(), [(b"key", 0, b"item")], (self.true.wall_ms() - days * DAY_MS) << 16
            run.count(str(days), versions, write_object(self.store, run.next_name("r/", str(days)), versions))
            self.recording.chain.bases.append(Base(run, time, time))

    async def recording_states(self, _stream_id):
        return {1: data_pb2.RecordingState(applied_time=(self.true.wall_ms() + self.nodes_ahead_ms) << 16)}

    async def offload(self, work, *arguments):
        return work(*arguments)

    async def save(self):
        pass

    def bases_left(self, days: int) -> int:
        asyncio.run(expire_bases(self.recording, days))
        return len(self.recording.chain.bases)


def test_a_base_expires_when_a_newer_one_covers_the_period(tmp_path: Path) -> None:
    scene = Scene(tmp_path)
    assert (scene.bases_left(days=2), scene.bases_left(days=1)) == (2, 1)


def test_an_old_base_stays_if_its_successor_was_damaged_since_its_last_check(tmp_path: Path) -> None:
    scene = Scene(tmp_path)
    scene.store.delete(*scene.recording.chain.bases[1].run.names("r/"))
    assert scene.bases_left(days=1) == 2
    assert scene.recording.chain.bases[1].run.damage


def test_nothing_expires_by_a_worker_that_starts_with_a_wrong_clock(tmp_path: Path) -> None:
    scene = Scene(tmp_path)
    scene.clock.skew(offset_ms=365 * DAY_MS, rate=1.0)
    scene.steady_clock = SteadyClock(scene.clock)
    assert scene.bases_left(days=35) == 2


def test_nothing_expires_when_all_clocks_jump_ahead_for_a_moment(tmp_path: Path) -> None:
    scene = Scene(tmp_path)
    scene.nodes_ahead_ms = 365 * DAY_MS
    scene.clock.skew(offset_ms=365 * DAY_MS, rate=1.0)
    assert scene.bases_left(days=35) == 2

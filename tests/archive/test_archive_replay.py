"""Runs, chains and manifests: a replay restores the table as of any time, and damage never yields wrong data."""

import random
from contextlib import suppress
from pathlib import Path

import pytest
from property_tests import examples

from runtime.root_key import open_root_key
from services.archive.chain import FOREVER, MERGED_RUNS, Base, Chain
from services.archive.folder_store import FolderStore
from services.archive.manifest import Manifest, backup_ids, copy_backup, manifest_name, read_manifest, write_manifest
from services.archive.replay import Replay
from services.archive.runs import Damaged, Run, Version, key_of, merge_runs, read_object, write_object

pytestmark = pytest.mark.unit

BACKUP_ID = "01489173575360-b308cd7d"


@pytest.fixture
def store(tmp_path: Path) -> FolderStore:
    return FolderStore(tmp_path / "archive")


def write_run(store: FolderStore, segment: str, versions: list[Version]) -> Run:
    run, versions = Run(), sorted(versions, key=key_of)
    for first in range(0, len(versions), 25):
        part = versions[first : first + 25]
        run.count(segment, part, write_object(store, run.next_name("r/", segment), part))
    return run


def table_at(log: list[Version], time: int) -> dict[bytes, bytes]:
    return {key: record for key, record in {key: value for key, at, value in log if at <= time}.items() if record}


@pytest.mark.parametrize("seed", range(examples(4)))
def test_replay_restores_the_table_as_of_any_point_in_time(store: FolderStore, seed: int) -> None:
    rng, keys = random.Random(seed), [b"k%02d" % number for number in range(12)]
    log = [(rng.choice(keys), 1 + position // 3, rng.choice([b"", b"v%d" % position])) for position in range(180)]
    # The base is not a consistent snapshot: each item is read at a different time.
    read = [(key, 0, table_at(log, rng.randint(10, 20)).get(key, b"")) for key in keys]
    base = Base(write_run(store, "base", [(key, at, record) for key, at, record in read if record]), 10, 20)
    chain = Chain("r/", [base], [write_run(store, f"c{at}", log[at : at + 20]) for at in range(0, 180, 20)], 60)
    chain.replace(runs := chain.changes[3:7], write_run(store, "merged", list(merge_runs(store, "r/", runs))))
    for time in range(20, 61):
        now, since = table_at(log, time), rng.randint(20, time)
        replay, then = Replay(store, chain, time, since), table_at(log, since)
        assert list(replay.items()) == sorted(now.items())
        assert dict(replay.items(keys[4])) == {key: record for key, record in now.items() if key > keys[4]}
        touched = {key for key, at, _ in log if since < at <= time} & {*then, *now}
        expected = [(key, then.get(key, b""), now.get(key, b"")) for key in sorted(touched)]
        assert [(key, old, new) for key, _, old, new in replay.differences()] == expected
    with pytest.raises(Damaged, match="does not reach back"):
        Replay(store, chain, 19)


def test_corrupted_object_never_yields_wrong_data(store: FolderStore, tmp_path: Path) -> None:
    write_object(store, "a", [(b"key", 7, b"record" * 9)])
    write_object(store, "b", [(b"key", 8, b"other")])
    data, original = store.get("a"), read_object(store, "a")
    flipped = [data[:at] + bytes([data[at] ^ 4]) + data[at + 1 :] for at in range(len(data))]
    for damaged in [*flipped, *(data[:at] for at in range(len(data))), store.get("b")]:
        (tmp_path / "archive" / "a").write_bytes(damaged)
        # Some bits of a frame are unused, so flipping them leaves the data intact.
        with suppress(Damaged):
            assert (read_object(store, "a"), len(damaged)) == (original, len(data))


def two_bases() -> Chain:
    changes = [Run({str(at): 1}, 1, 10, at + 1, at + 9) for at in range(10, 50, 10)]
    return Chain("r/", [Base(Run(), 0, 10), Base(Run(stored_bytes=1000), 30, 30)], changes, 50)


@pytest.mark.parametrize(
    ("lost", "missing"),
    [
        ([], []),
        ([0], [(10, 29)]),
        ([1], []),
        ([3], [(21, 29)]),
        ([1, 3], [(21, FOREVER)]),
        ([2, 5], [(11, 29), (41, FOREVER)]),
        ([0, 1], [(10, FOREVER)]),
    ],
)
def test_losing_an_archive_file_affects_only_restore_times_that_need_the_file(
    lost: list[int], missing: list[tuple[int, int]]
) -> None:
    chain = two_bases()
    for position in lost:
        chain.runs[position].damage = "lost"
    assert chain.missing() == missing
    assert (chain.current_base is None) == any(last == FOREVER for _, last in missing)
    for time in range(10, 51):
        assert (chain.covering(time, time) is None) == any(first <= time <= last for first, last in missing)


def test_archive_cleanup_keeps_the_data_needed_for_the_recovery_window() -> None:
    chain = two_bases()
    assert not chain.expire(29)
    chain.bases[1].run.damage = "lost"
    assert not chain.expire(35)
    chain.bases[1].run.damage = ""
    appended_to = chain.changes
    assert chain.expire(35)
    assert chain.changes is appended_to, "a run that is being shipped would be lost"
    assert [run.oldest_time for run in chain.runs] == [0, 31, 41]


def test_new_full_backup_is_due_sooner_when_there_are_many_changes() -> None:
    chain = two_bases()
    assert [chain.needs_new_base(now_ms, interval_ms=100) for now_ms in (100, 699, 700)] == [False, False, True]
    chain.changes[-1].stored_bytes = 300
    assert [chain.needs_new_base(now_ms, interval_ms=100) for now_ms in (99, 100)] == [False, True]
    chain.bases *= 50
    assert not chain.needs_new_base(now_ms=1000, interval_ms=100)
    del chain.changes[2:]
    assert not chain.needs_new_base(now_ms=10**9, interval_ms=100)


def test_compaction_keeps_the_number_of_archive_files_small() -> None:
    chain = Chain("r/")
    for time in range(1, 1441):
        chain.changes.append(Run({str(time): 1}, newest_time=time))
        while runs := chain.next_merge():
            chain.replace(runs, Run({f"m{time}": len(chain.changes)}, newest_time=runs[-1].newest_time))
        assert len(chain.changes) < 3 * MERGED_RUNS
    assert [run.newest_time for run in chain.changes] == sorted(run.newest_time for run in chain.changes)


def test_backup_can_be_copied_and_a_corrupt_manifest_is_detected(store: FolderStore, tmp_path: Path) -> None:
    chain = Chain("r/", [Base(write_run(store, "base", [(b"k", 0, b"v")]), 0, 5)], [], 5)
    manifest = Manifest(BACKUP_ID, "nightly", "USER", 1, {"TableArn": "arn", "CreationDateTime": 1.25}, chain=chain)
    write_manifest(store, manifest)
    other = FolderStore(tmp_path / "other")
    copy_backup(manifest, store, other, open_root_key(str(tmp_path / "no root key")))
    assert [read_manifest(other, backup_id) for backup_id in backup_ids(other)] == [manifest]
    assert list(Replay(other, chain, 5).items()) == [(b"k", b"v")]
    text = store.get(name := manifest_name(BACKUP_ID))
    for edited in (b"", b"[]", text[:-9], text.replace(b'"base": 1', b'"base": 0')):
        store.put(name, edited)
        with pytest.raises(Damaged, match="is damaged"):
            read_manifest(store, BACKUP_ID)

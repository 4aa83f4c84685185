"""Backups and restores under faults, and the check that compares restored tables with the logs."""

from collections.abc import Iterator
from types import SimpleNamespace

import pytest

from services.archive.chain import end_of_ms
from services.archive.encryption import is_encrypted
from services.archive.manifest import read_manifest
from services.archive.replay import Replay
from simulation.base.log_events import captured_logs
from simulation.base.scaled_limits import seed_limits
from simulation.base.world import Violation
from simulation.cluster.objects import MemoryObjectStore
from simulation.run import Run, run_seed
from simulation.safety.replay import LogReplay
from simulation.workloads.backups import Backups
from wire import data_pb2, log_pb2

pytestmark = [pytest.mark.simulation, pytest.mark.timeout(400), pytest.mark.rotating("simulation", "services/backups")]


def test_log_replay_applies_only_committed_transactions_at_their_commit_time() -> None:
    replay = LogReplay()
    for key, commit_ms in ((b"committed", 20), (b"cancelled", 0)):
        write = log_pb2.Mutation(table_id=7, key=key, item=b"record")
        vote = log_pb2.TransactionVote(id=key, writes=[write], answer={"vote": data_pb2.VOTE_YES})
        end = log_pb2.TransactionEnd(id=key, time=commit_ms << 16)
        for time_ms, mutation in ((10, log_pb2.Mutation(vote=vote)), (30, log_pb2.Mutation(end=end))):
            replay.applied(1, log_pb2.LogEntry(hybrid_time=time_ms << 16, mutations=[mutation]).SerializeToString())
    assert replay.table_at(7, 19) == {}
    assert replay.table_at(7, 20) == replay.table_at(7, 30) == {b"committed": b"record"}


def test_log_replay_skips_a_rejected_write() -> None:
    replay, rejected = LogReplay(), log_pb2.Mutation(table_id=7, key=b"key", item=b"as it was", is_verdict=True)
    replay.applied(1, log_pb2.LogEntry(hybrid_time=1, mutations=[rejected]).SerializeToString())
    assert not replay.writes[7]


def test_backup_simulation_is_deterministic_across_processes(digest_in_another_process) -> None:
    assert digest_in_another_process("--backups", "--seed", "3") == run_seed(3, only="backups").digest


@pytest.mark.parametrize("seed", [1, 4])
def test_archive_alone_restores_a_consistent_table_whenever_the_cluster_is_lost(
    seed: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    archives: list[dict[str, bytes]] = []
    request = MemoryObjectStore._request

    def copy_and_request(store: MemoryObjectStore) -> object:
        if not archives or archives[-1] != store.stored:
            archives.append(dict(store.stored))
        return request(store)

    monkeypatch.setattr(MemoryObjectStore, "_request", copy_and_request)
    run, times_ms = Run(seed, only="backups"), set()
    try:
        with seed_limits(run.knobs), captured_logs():
            run.execute()
        workload = next(one for one in run.workloads if isinstance(one, Backups))
        for stored in archives:
            name = max((name for name in stored if "/manifest-" in name), default=None)
            if name is None:
                continue
            assert not is_encrypted(stored[name])
            store = SimpleNamespace(get=stored.__getitem__)
            manifest = read_manifest(store, name.split("/")[-2], name)
            if manifest.chain.covering(time := end_of_ms(manifest.moment_ms), time):
                logged = workload._replay.table_at(workload._table.table_id, manifest.moment_ms)
                assert dict(Replay(store, manifest.chain, time).items()) == logged
                times_ms.add(manifest.moment_ms)
    finally:
        run.end()
    assert len(times_ms) > 1


@pytest.fixture
def finished() -> Iterator[Run]:
    run = Run(1, only="backups")
    try:
        with seed_limits(run.knobs), captured_logs():
            run.execute()
        yield run
    finally:
        run.end()


def test_a_table_restored_to_the_wrong_time_is_detected(finished: Run) -> None:
    (workload,) = finished.workloads
    assert isinstance(workload, Backups)
    assert len(workload.restored) > 1
    *_, last = workload.restored
    workload.restored[last] = min(workload.restored.values())
    with pytest.raises(Violation, match=f"{last} has .* the logs at"):
        workload.check()

"""Key states reported by an external KMS, and timeouts of calls that wait for a thread, in virtual time."""

import asyncio
import queue
import threading
from types import SimpleNamespace

import pytest
from jumping_clock import run_jumping

from dynamo.arns import table_arn
from router.operations.change_table import info_of
from runtime.clock import ManualClock
from runtime.threads import WAIT_TIMEOUTS_MAX, Threads, run_within
from services.archive.folder_store import FolderStore
from services.archive.manifest import Manifest, write_manifest
from services.archive.stores import StoreUnavailable
from services.backups.objects import PUT_S_MAX, finish_write
from services.backups.records import LISTING_S_MAX, all_backups
from services.encryption.schedule import CheckSchedule
from services.kms import ciphertexts
from services.kms.builtin import BuiltInKms
from services.kms.external import TIMEOUT_S, ExternalKms
from services.kms.port import KmsRefused, KmsUnavailable
from services.kms.table_keys import CONCURRENT_CHECKS_MAX
from topology.catalog.tables import NO_TABLES
from topology.settings.security import KmsSettings
from wire import catalog_pb2 as pb

pytestmark = pytest.mark.unit

ARN = "arn:aws:kms:us-east-1:000000000000:key/1234abcd-12ab-44cd-96ef-1234567890ab"


def pool(work_s: float = 0, *, wait_s: float = 0, threads: int = 1):
    """Stands in for `Threads.run`. Work waits for `wait_s` and for a free thread, and then takes `work_s`."""
    free = asyncio.Semaphore(threads)

    async def offload(work, *arguments):
        await asyncio.sleep(wait_s)
        async with free:
            result = work(*arguments)
            await asyncio.sleep(work_s)
            return result

    return offload


class Kms(ExternalKms):
    """A KMS whose key is in `state`. If `code` is set, Decrypt fails with it."""

    def __init__(self, offload, state: str = "Enabled", code: str = "") -> None:
        super().__init__(KmsSettings(endpoint="http://kms"), offload=offload)
        self.state, self.code = state, code

    def _new_client(self, _region: str) -> None:
        pass

    def _send(self, _region: str, method: str, _request: dict) -> dict:
        if method == "decrypt" and self.code:
            raise KmsRefused(self.code, "refused")
        return {"KeyMetadata": {"Arn": ARN, "KeyState": self.state}, "Plaintext": bytes(32)}


@pytest.mark.parametrize(
    ("state", "is_archived"),
    [
        ("Disabled", True),
        ("PendingDeletion", True),
        ("PendingReplicaDeletion", True),
        ("Unavailable", False),
        ("PendingImport", False),
    ],
)
def test_table_is_archived_only_if_its_kms_key_is_disabled_or_pending_deletion(state: str, is_archived: bool) -> None:
    with pytest.raises(KmsRefused) as raised:
        run_jumping(Kms(pool(), state, "KMSInvalidStateException").decrypt(ARN, b"x", {}))
    key, problem = pb.TableKey(arn=ARN, is_external=True), pb.KeyProblem(code=raised.value.code)
    table = info_of(pb.Table(partition_key={"name": "pk", "type": pb.KEY_S}, key=key, key_problem=problem))
    schedule = CheckSchedule(KmsSettings(archive_after_ms=100), {})
    assert [schedule.confirmed(table, now_ms) for now_ms in (0, 100)] == [False, is_archived]


def test_contradictory_key_state_from_kms_is_treated_as_a_kms_outage() -> None:
    with pytest.raises(KmsUnavailable, match="KMSInvalidStateException"):
        run_jumping(Kms(pool(), "Enabled", "KMSInvalidStateException").decrypt(ARN, b"x", {}))


def test_calls_to_a_slow_kms_do_not_time_out_while_waiting_for_a_thread() -> None:
    async def run() -> list[bytes]:
        kms = Kms(pool(work_s=TIMEOUT_S - 0.1, threads=8))
        return await asyncio.gather(*[kms.decrypt(ARN, b"x", {}) for _ in range(2 * CONCURRENT_CHECKS_MAX)])

    assert set(run_jumping(run())) == {bytes(32)}


@pytest.mark.parametrize(
    ("wait_s", "ended_s", "reason"),
    [(0, 2, "did not respond within 2 s"), (3, 5, "did not respond"), (99, 2 * WAIT_TIMEOUTS_MAX, "earlier calls")],
)
def test_thread_pool_call_has_separate_timeouts_for_queueing_and_running(
    wait_s: int, ended_s: int, reason: str
) -> None:
    started = []

    async def run() -> float:
        with pytest.raises(TimeoutError, match=reason):
            await run_within(pool(work_s=99, wait_s=wait_s), 2, started.append, True)
        at_s = asyncio.get_running_loop().time()
        await asyncio.sleep(200)
        return at_s

    assert (run_jumping(run()), bool(started)) == (ended_s, wait_s < 99)


async def return_empty(*_) -> list:
    return []


def test_listing_backups_does_not_time_out_while_the_thread_pool_is_busy(tmp_path) -> None:
    manifest = Manifest("1700000000000-0123abcd", "b", "USER", 1, {"TableArn": table_arn("eu", "t"), "TableId": "u"})
    write_manifest(archive := FolderStore(tmp_path), manifest)
    cluster = SimpleNamespace(
        copy=SimpleNamespace(tables=NO_TABLES, recordings={}),
        jobs=SimpleNamespace(all_of=return_empty, put=return_empty, wake=return_empty),
        stores=SimpleNamespace(archive=archive),
        root_key=None,
        offload=pool(wait_s=LISTING_S_MAX + 1),
        clock=ManualClock(),
    )
    assert len(run_jumping(all_backups(cluster, adopts=True))) == 1


def test_waiting_for_a_thread_does_not_count_toward_the_kms_decrypt_timeout() -> None:
    async def no_key(*_) -> None:
        pass

    def decrypt(offload) -> bytes:
        cluster = SimpleNamespace(
            cluster_id="c",
            settings=SimpleNamespace(kms=KmsSettings()),
            jobs=SimpleNamespace(get=no_key),
            stores=SimpleNamespace(archive={f"keys/{material.secret_id}": f'{{"arn": "{ARN}", "wrapped_secret": ""}}'}),
            root_key=SimpleNamespace(unwrap=lambda *_: bytes(32)),
            offload=offload,
            clock=ManualClock(),
        )
        return run_jumping(BuiltInKms(cluster).decrypt(ARN, wrapped, {}))

    material = ciphertexts.Material(ARN.rpartition("/")[2], 0)
    wrapped = ciphertexts.encrypt(bytes(32), material, b"plain", {}, bytes)
    assert decrypt(pool(wait_s=11)) == b"plain"
    with pytest.raises(KmsUnavailable, match="did not respond"):
        decrypt(pool(work_s=11))


def test_cancelled_job_does_not_perform_its_queued_object_store_write() -> None:
    written = []

    async def run() -> None:
        cluster = SimpleNamespace(offload=pool(work_s=5, wait_s=PUT_S_MAX))
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(finish_write(cluster, written.append, "object"), 1)

    run_jumping(run())
    assert not written


@pytest.mark.parametrize("through_job", [True, False], ids=["object store write", "blocking call"])
def test_failure_after_a_cancellation_is_not_reported_as_unhandled(through_job: bool) -> None:
    reported, started, is_cancelled = [], queue.SimpleQueue(), threading.Event()

    def fail() -> None:
        started.put(threading.current_thread())
        assert is_cancelled.wait(30)
        raise StoreUnavailable("the store is down")

    async def run() -> None:
        asyncio.get_running_loop().set_exception_handler(lambda _loop, context: reported.append(context))
        threads = Threads()
        work = finish_write(SimpleNamespace(offload=threads.run), fail) if through_job else threads.run(fail)
        task = asyncio.create_task(work)
        thread = await asyncio.to_thread(started.get, timeout=30)
        task.cancel()
        await asyncio.sleep(0)
        is_cancelled.set()
        with pytest.raises(asyncio.CancelledError):
            await task
        await asyncio.to_thread(thread.join)

    asyncio.run(run())
    assert reported == []

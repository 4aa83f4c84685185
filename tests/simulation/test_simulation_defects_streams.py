"""Seeded defects of streams: records are lost, duplicated, spurious or trimmed too soon."""

from collections.abc import Callable
from typing import Any

import pytest
from defect_support import Defect, Patch, assert_detected, name_of

from node.background import stream_lifecycle, streams
from node.background.stream_ages import StreamAges
from node.evaluation.stream_pages import read_page
from node.machine import history
from node.machine.stream import StreamRecords
from node.reads import range_slices
from simulation.__main__ import main
from simulation.base.knobs import Fault, Load
from topology.settings.cluster import StreamSettings
from wire import changes, data_pb2

pytestmark = [pytest.mark.simulation, pytest.mark.rotating("simulation", separate=True)]

_LOST = "chain is broken|lost|first record|records for"


def record_writes_that_change_nothing(patch: Patch) -> None:
    """Items are compared by their bytes."""
    patch.setattr(history, "same_item", lambda old, new: old == new)


def take_old_images_from_the_store_alone(patch: Patch) -> None:
    """An earlier write in the same batch is overlooked."""
    record = history.History.record

    def forgetful(self: history.History, *arguments: Any) -> None:
        self.batch_written(self.written_time)
        record(self, *arguments)

    patch.setattr(history.History, "record", forgetful)


def record_no_deletes(patch: Patch) -> None:
    """All replicas have this defect, so their states still agree."""
    add = StreamRecords.add
    patch.setattr(StreamRecords, "add", lambda self, kind, *rest: kind == changes.REMOVE or add(self, kind, *rest))


def _change_pages(patch: Patch, change: Callable[[Any, data_pb2.StreamRead], object]) -> None:
    def read(stream: StreamRecords | None, request: data_pb2.StreamRead) -> data_pb2.StreamPage:
        if stream is not None:
            change(stream.stored, request)
        return read_page(stream, request)

    patch.setattr(range_slices, "read_page", read)


def return_the_last_record_twice(patch: Patch) -> None:
    """A page begins one position early."""
    _change_pages(patch, lambda _stored, request: setattr(request, "position", request.position - 1))


def skip_trimmed_records_silently(patch: Patch) -> None:
    """Every iterator is treated like one at the trim horizon."""
    _change_pages(patch, lambda _stored, request: setattr(request, "skips_trimmed", True))


def report_a_trim_to_readers_that_missed_nothing(patch: Patch) -> None:
    """Once anything is trimmed, every iterator is treated as expired."""
    _change_pages(patch, lambda stored, request: stored.trimmed_position and request.ClearField("position"))


def trust_the_wall_clock(patch: Patch) -> None:
    """A record's age is computed only from its timestamp and the leader's wall clock."""
    patch.setattr(StreamAges, "aged_position", lambda *_arguments, **_times: 1 << 63)


def trim_too_soon(patch: Patch) -> None:
    """Records are trimmed after a tenth of the retention period."""

    def hasty(*arguments: Any, retention_ms: int, **more: Any) -> Any:
        return stream_lifecycle.next_command(*arguments, retention_ms=retention_ms // 10, **more)

    trust_the_wall_clock(patch)
    patch.setattr(streams, "next_command", hasty)


def record_after_the_stream_is_disabled(patch: Patch) -> None:
    """A stream is DISABLED although no partition has closed it."""
    for module in (stream_lifecycle, streams):
        patch.setattr(module, "matches_catalog", lambda _stream, applied: applied is not None)


def _case(defect: Callable[[Patch], None], found_as: str, fault: Fault = Fault.TRANSFER, **limits: int) -> Defect:
    knobs = {"streams": StreamSettings(shard_ms=4000).model_copy(update=limits), "fault_interval_s": 0.8}
    return Defect(defect=defect, found_as=found_as, loads=(Load.STREAMS,), faults=(fault,), overrides=knobs)


DEFECTS = [
    _case(record_writes_that_change_nothing, "changes nothing"),
    _case(take_old_images_from_the_store_alone, f"state differs between replicas|{_LOST}"),
    _case(record_no_deletes, _LOST),
    _case(return_the_last_record_twice, "out of order|is a duplicate|waits for responses"),
    _case(skip_trimmed_records_silently, f"{_LOST}|but the stream ends with", retention_ms=500),
    _case(report_a_trim_to_readers_that_missed_nothing, "but nothing after", retention_ms=3000),
    _case(trim_too_soon, "was trimmed after", retention_ms=5000),
    _case(trust_the_wall_clock, "was trimmed after", Fault.CLOCK_JUMP, retention_ms=5000),
    _case(record_after_the_stream_is_disabled, "was rejected|records for"),
]


@pytest.mark.timeout(240)
@pytest.mark.parametrize("case", DEFECTS, ids=name_of)
def test_simulation_detects_each_bug_injected_into_streams(monkeypatch: Patch, case: Defect) -> None:
    assert_detected(monkeypatch, case)


@pytest.mark.timeout(240)
def test_streams_simulation_passes_and_reads_some_records(capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["--streams", "--seeds", "2", "--processes", "1"]) == 0
    assert int(capsys.readouterr().out.partition(" records")[0].split()[-1]) > 20

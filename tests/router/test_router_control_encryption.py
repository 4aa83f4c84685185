"""Which CreateTable requests are handed to the coroutine that starts encryption."""

from dataclasses import replace
from typing import Any

import pytest
from control_bench import Bench
from table_builder import table_definition

from wire import catalog_pb2 as pb

pytestmark = pytest.mark.unit


def runs_as_task(bench: Bench, *, encrypts_all: bool = False, **members: Any) -> bool:
    tasks: list[str] = []

    def run_task(name: str, call: Any, _request: Any) -> None:
        tasks.append(name)
        call.succeed(b"{}")

    bench.services = replace(bench.services, encrypts_all=encrypts_all, run_task=run_task)
    bench.call("CreateTable", **table_definition("music", **members))
    assert bool(tasks) != bool(bench.commands)
    return tasks == ["CreateTable"]


def test_create_table_runs_encryption_setup_only_when_sse_is_enabled() -> None:
    assert not runs_as_task(Bench())
    assert not runs_as_task(Bench(), SSESpecification={"Enabled": False})
    assert runs_as_task(Bench(), SSESpecification={"Enabled": True})


def test_create_table_skips_encryption_setup_once_the_whole_cluster_is_encrypted() -> None:
    bench = Bench()
    assert runs_as_task(bench, encrypts_all=True)
    bench.apply(pb.CatalogCommand(request_encryption={"root_key_id": "01", "encrypts_all": True}))
    bench.apply(pb.CatalogCommand(confirm_encryption={"root_key_id": "01", "secret": bytes(32)}))
    assert not runs_as_task(bench, encrypts_all=True)
    assert bench.state.catalog.tables[0].encryption == pb.ENCRYPTION_STARTING

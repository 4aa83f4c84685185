"""Large requests wait for each other, so that together they cannot exhaust a node's memory."""

import asyncio

import cbor2
import pytest
from dax_operations_bench import TABLE, key, on_bench
from refusals import refused

from access.callers import UNRESTRICTED
from dax.operations.admission import HELD_BYTES_MAX, WAIT_S_MAX
from dax.protocol.methods import Method
from dax.protocol.reader import Frame
from testbed.harness.dax_raw import items

pytestmark = pytest.mark.unit

NAME = TABLE.encode()
MANY = 20_000
LARGE = {
    "an item of many values": (Method.PUT_ITEM, NAME, b"a", items(1) + bytes(MANY), None),
    "many names": (Method.DEFINE_ATTRIBUTE_LIST_ID, [str(number) for number in range(MANY)]),
    "a page of many values": (Method.SCAN, NAME, None),
}


def send(bench, method, *arguments):
    return bench.methods.run(Frame(method, items(*arguments)), UNRESTRICTED, "us-east-1")


@on_bench()
async def test_memory_pressure_blocks_large_requests_but_not_small_ones(bench):
    async def assert_busy(request):
        with refused(message_part="busy with large requests"):
            await send(bench, *request)

    await bench.http("PutItem", Item=key() | {"v": {"L": [{"NULL": True}] * MANY}})
    with bench.methods.admission.claim() as others:
        await others.add(HELD_BYTES_MAX)
        await asyncio.gather(*map(assert_busy, LARGE.values()))
        waiting = asyncio.create_task(send(bench, *LARGE["a page of many values"]))
        await send(bench, Method.PUT_ITEM, NAME, b"small", items(1), None)
        await send(bench, Method.BATCH_GET_ITEM, {TABLE: [False, None, [b"small"]]}, None)
        await asyncio.wait([waiting], timeout=WAIT_S_MAX / 10)
        assert not waiting.done()
    assert await waiting
    assert bench.methods.admission.held_bytes == 0


@on_bench()
async def test_write_of_a_long_list_reserves_memory_but_a_long_string_does_not(bench):
    held = []

    async def measure(_call, _run):
        held.append(bench.methods.admission.held_bytes)
        return {}

    bench.tables.instead = measure
    list_id = cbor2.loads((await send(bench, Method.DEFINE_ATTRIBUTE_LIST_ID, ["v"]))[1:])
    for value in ("x" * 10 * MANY, [0] * MANY):
        await send(bench, Method.PUT_ITEM, NAME, b"a", items(list_id, value), None)
    assert held[0] == 0
    assert held[1] > 300 * MANY
    assert bench.methods.admission.held_bytes == 0

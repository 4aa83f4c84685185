"""Holds a router's rules, and applies them to the requests of its clients.

Invariants: without rules, a request passes untouched. A request gets at most one fault, from the oldest rule that
selects it. Rules are bounded in number.
"""

import asyncio
from contextlib import suppress
from dataclasses import replace
from typing import Any, Final

import orjson

from dynamo.errors import DynamoError, internal_server_error
from dynamo.json_pieces import loads_any_size as loads
from dynamo.records import record_json
from dynamo.values import canonical_item
from router.operations.large import check_size, has_long_text, is_large
from router.operations.registry import Operations
from router.regions.region_check import reject_remote_regions
from runtime.json_type import Json
from runtime.logs import get_logger
from runtime.tasks import TaskOwner
from services.interception.calls import LoggedCall
from services.interception.effects import Effects, Response
from services.interception.facts import INVOKE_FUNCTION, RequestFacts, digest_of, facts_of, keys_of
from services.interception.holdback import Holdback
from services.interception.rules import LAGGING, Rule, RuleState
from services.jobs.cluster import Cluster
from wire.data_pb2 import GET_STRONG

log = get_logger()

RULES_MAX: Final = 100
# The number of ended rules and of lost responses to keep. The oldest are evicted.
HISTORY_MAX: Final = 1000


class _ActiveRule(RuleState):
    timer: asyncio.TimerHandle | None = None
    ended: asyncio.Event


class Injector:
    """Applies fault rules to logged calls. Implements `Dispatching`, and must run on the router's event loop."""

    def __init__(self, cluster: Cluster, operations: Operations, holdback: Holdback, tasks: TaskOwner) -> None:
        self._cluster = cluster
        self._operations = reject_remote_regions(operations, cluster.settings.regions)
        self._effects = Effects(cluster, operations)
        self._holdback = holdback
        self._tasks = tasks
        # By id, oldest first. An exhausted rule stays until it ends, because retries of its writes are still measured.
        self._rules: dict[str, _ActiveRule] = {}
        self._ended: dict[str, _ActiveRule] = {}
        # The invocation ids and digests of writes whose responses were lost.
        self._lost: dict[str, bool] = {}
        # How many batches are being delivered to stream functions for the second time.
        self.redeliveries = 0

    # --- rules

    def add(self, rule_id: str, rule: Rule) -> None:
        """Add a rule, unless its id was added before. Raises ValueError with the reason if it is rejected."""
        if rule_id in self._rules or rule_id in self._ended:
            return
        if len(self._rules) >= RULES_MAX:
            if (used_up := next((key for key, one in self._rules.items() if one.is_used_up), None)) is None:
                raise ValueError(f"the router already has {RULES_MAX} rules for requests; clear some")
            self._end(used_up)
        if self._cluster.settings.shared_region:
            rule = rule.model_copy(update={"region": ()})
        active = self._rules[rule_id] = _ActiveRule(rule, self._cluster.clock.monotonic() + rule.seconds)
        active.ended = asyncio.Event()
        if rule.seconds:
            active.timer = asyncio.get_running_loop().call_later(
                rule.seconds, lambda: self._tasks.start("end-rule", self.remove(rule_id))
            )

    async def remove(self, rule_id: str) -> None:
        self._end(rule_id)
        # Release the followers only if this rule held them, because another router may hold them for its own rule.
        if rule_id in self._ended and self._ended[rule_id].rule.kind in LAGGING:
            await self._release_unless_needed()

    async def clear(self, *, keeps_lasting: bool = False) -> None:
        for rule_id in [key for key, one in self._rules.items() if not (keeps_lasting and one.rule.lasting)]:
            self._end(rule_id)
        await self._release_unless_needed()

    def _end(self, rule_id: str) -> None:
        if (active := self._rules.pop(rule_id, None)) is not None:
            if active.timer is not None:
                active.timer.cancel()
            active.ended.set()
            _put_bounded(self._ended, rule_id, active)
        if not self._rules:
            self._lost.clear()

    async def _release_unless_needed(self) -> None:
        if not any(one.is_lagging for one in self._rules.values()):
            await self._holdback.release()

    def injections(self, rule_id: str) -> int:
        found = self._rules.get(rule_id) or self._ended.get(rule_id)
        return 0 if found is None else found.injections

    def describe(self) -> list[Json]:
        """Describe the rules that can still inject faults. Other threads may call this."""
        now_s = self._cluster.clock.monotonic()
        return [
            {"id": key, "text": str(one.rule), "injections": one.injections}
            | {"sentence": one.rule.sentence, "fails_every_write": one.rule.fails_every_write}
            | {"ms_left": max(0, round((one.expires_at_s - now_s) * 1000)) if one.rule.seconds else None}
            for key, one in list(self._rules.items())
            if not one.is_used_up
        ]

    def match_delivery(self, table: str, shape: str, region: str) -> bool:
        """Count a successful delivery to a stream function, and return whether to deliver the batch again."""
        chosen = self._choose(INVOKE_FUNCTION, RequestFacts((table,), "", False, shape, ("duplicate",)), region)
        if chosen is not None:
            chosen.injected(shape)
        return chosen is not None

    def _choose(
        self, operation: str, facts: RequestFacts, region: str = "", attempt: int = 1, line: str = ""
    ) -> _ActiveRule | None:
        selecting = [one for one in self._rules.values() if one.selects(operation, facts, region, attempt, line)]
        is_held = self._holdback.is_held
        return next((one for one in selecting if one.rule.kind not in LAGGING or (one.is_lagging and is_held)), None)

    # --- requests

    def dispatch(self, target: bytes, call: LoggedCall) -> None:
        if self._rules or self.redeliveries or self._holdback.step.locked():
            self._tasks.start("request", self._intercept(call, is_redelivered=self.redeliveries > 0))
        else:
            self._operations.dispatch(target, call)

    async def _intercept(self, call: LoggedCall, *, is_redelivered: bool) -> None:
        try:
            parsed = await self._effects.compute(len(call.body), _parse, call)
            if parsed is None:
                self._operations.dispatch(call.target, call)
            else:
                await self._serve(call, *parsed, is_redelivered=is_redelivered)
        except Exception as error:
            log.error("fault_failed", exc_info=error)
            call.fail(internal_server_error())

    async def _serve(self, call: LoggedCall, request: Json, facts: RequestFacts, *, is_redelivered: bool) -> None:
        await self._prepare_followers(facts)
        names = [call.invocation_id, digest_of(call.body)] if facts.is_write else []
        is_repeat = sum(self._lost.pop(name, False) for name in names) > 0
        if (is_repeat and "ClientRequestToken" in request) or (call.client_write and call.client_write.is_repeat):
            # A retry must get its first attempt's result. A conflict would wrongly imply that nothing was committed.
            facts = replace(facts, faults=tuple(kind for kind in facts.faults if kind != "conflict"))
        chosen = self._choose(call.operation, facts, call.region, call.attempt, call.calling_line)
        is_measured = facts.is_write and (is_redelivered or is_repeat)
        if chosen is None and not is_measured:
            self._operations.dispatch(call.target, call)
            return
        if chosen is not None:
            chosen.in_flight += 1
        try:
            before = await self._read_items(call, request) if is_measured else None
            response = await (self._effects.run(call) if chosen is None else self._inject(chosen, call, request, facts))
        finally:
            if chosen is not None:
                chosen.in_flight -= 1
        if before is not None and (after := await self._read_items(call, request)) is not None:
            call.changed = await self._effects.compute(sum(map(len, before + after)), _differ, before, after)
        if call.fault == "lost-response":
            for name in filter(None, names):
                _put_bounded(self._lost, name, True)
        if chosen is not None and call.fault and chosen.rule.close:
            call.drop()
        elif isinstance(response, bytes):
            call.succeed(response)
        else:
            call.fail(response)

    async def _prepare_followers(self, facts: RequestFacts) -> None:
        """Wait for a hold or release in progress, and hold the followers back before a write if a rule requires it."""
        if facts.is_write and (wanting := [one for one in self._rules.values() if one.wants_lag()]):
            for one in wanting:
                one.is_lagging = True
            await self._holdback.hold()
        elif facts.index and self._holdback.is_held:
            await self._holdback.await_indexes()
        elif self._holdback.step.locked():
            async with self._holdback.step:
                pass

    async def _inject(self, chosen: _ActiveRule, call: LoggedCall, request: Json, facts: RequestFacts) -> Response:
        if chosen.rule.kind == "delay":
            # End the delay with the rule. A write that outlasted its rule could take effect after a reset.
            with suppress(TimeoutError):
                await asyncio.wait_for(chosen.ended.wait(), chosen.rule.delay_ms / 1000)
        is_injected, response = await self._effects.inject(chosen.rule, call, request, facts)
        if is_injected:
            call.fault = chosen.rule.kind
            chosen.injected(facts.shape, call.calling_line)
            if chosen.is_lagging:
                chosen.is_lagging = False
                await self._release_unless_needed()
        return response

    async def _read_items(self, call: LoggedCall, request: Json) -> list[bytes] | None:
        """Read the items that a write names, without consuming capacity. Returns None if they cannot be read."""
        cluster, tables = self._cluster, self._cluster.copy.tables

        def find_keys() -> list[tuple[int, bytes]]:
            named = keys_of(call.operation, request, lambda name: tables.active.get((call.region, name)))
            return [(table.table_id, table.key_schema.item_key_of_key(canonical_item(key))) for table, key in named]

        try:
            keys = (await self._effects.compute(len(call.body), find_keys))[:100]
            reads = [
                cluster.submit(GET_STRONG, cluster.partition_map.locate(key[:16]), one, key=key) for one, key in keys
            ]
            return list(await asyncio.gather(*reads)) or None
        except DynamoError:
            return None


def _put_bounded(history: dict[str, Any], key: str, value: object) -> None:
    history[key] = value
    if len(history) > HISTORY_MAX:
        del history[next(iter(history))]


def _parse(call: LoggedCall) -> tuple[Json, RequestFacts] | None:
    """Parse and analyze a request. Returns None if the body is malformed or too large, so the operation rejects it."""
    try:
        if has_long_text(call.target, call.body):
            return None
        if is_large(call.body):
            check_size(call.target, call.body)
        request = loads(call.body)
    except DynamoError, orjson.JSONDecodeError:
        return None
    return (request, facts_of(call.operation, request)) if isinstance(request, dict) else None


def _differ(before: list[bytes], after: list[bytes]) -> bool:
    """Whether any item changed. Items are compared as JSON, because attribute order does not matter."""

    def items(records: list[bytes]) -> list[object]:
        return [loads(record_json(record)) if record else None for record in records]

    return before != after and items(before) != items(after)

"""The endpoint that sets, lists and ends a router's rules for single requests (local.clients.request_faults)."""

from http import HTTPStatus
from typing import Final

import orjson

from console.faults import require_fault_token
from console.loop_bridge import LoopBridge
from console.replies import Refusal
from runtime.json_type import Json
from services.interception.injector import Injector
from services.interception.parts import as_object
from services.interception.rules import Rule, parse_rule
from services.jobs.cluster import Cluster

_COMMANDS: Final = ("add", "remove", "clear", "list")
_ID_CHARACTERS_MAX: Final = 64


class RequestFaultBridge(LoopBridge):
    def __init__(self, cluster: Cluster, wait_s: float, injector: Injector | None, fault_token: str) -> None:
        """`injector` is None without fault injection."""
        super().__init__(cluster, wait_s)
        self._injector = injector
        self.fault_token = fault_token

    def rules(self) -> list[Json]:
        return self._injector.describe() if self._injector else []

    def command(self, request: Json) -> bytes:
        """Run the request's `command`. Return all rules, and how many faults the rule `id` injected. Raises Refusal."""
        if self._injector is None:
            raise Refusal(HTTPStatus.BAD_REQUEST, "fault injection is off; restart the cluster with --fault-injection")
        require_fault_token(request, self.fault_token)
        command, rule_id = request.get("command"), request.get("id", "")
        try:
            if command not in _COMMANDS:
                raise ValueError(f"command must be one of {', '.join(_COMMANDS)}")
            is_missing = command in ("add", "remove") and not rule_id
            if is_missing or not isinstance(rule_id, str) or len(rule_id) > _ID_CHARACTERS_MAX:
                raise ValueError(f"id must be a string of 1 to {_ID_CHARACTERS_MAX} characters")
            rule = parse_rule(as_object(request.get("rule"))) if command == "add" else None
            return orjson.dumps(self._run(_on_loop(self._injector, request, rule_id, rule)))
        except ValueError as error:
            raise Refusal(HTTPStatus.BAD_REQUEST, str(error)) from error


async def _on_loop(injector: Injector, request: Json, rule_id: str, rule: Rule | None) -> Json:
    if rule is not None:
        injector.add(rule_id, rule)
    elif request["command"] == "remove":
        await injector.remove(rule_id)
    elif request["command"] == "clear":
        await injector.clear(keeps_lasting=request.get("keep_lasting") is True)
    return {"rules": injector.describe(), "injections": injector.injections(rule_id)}

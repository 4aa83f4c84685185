"""Faults for single requests, which the routers inject (docs/testing/request_faults.md)."""

from contextlib import closing
from typing import ClassVar, Self

from pydantic import model_validator

from chaos.faults.base import Arena, FaultState
from chaos.faults.shared import TTL_MARGIN_S, RuleFault
from local.clients.request_faults import RequestFaults
from local.data_dir.folder import ClusterFolder
from runtime.plurals import counted
from services.interception.rules import Rule, parse_rule


class RequestFault(RuleFault):
    # The fault finds the routers' admin ports in the data directory.
    needs_local: ClassVar[bool] = True

    @model_validator(mode="after")
    def _is_a_valid_rule(self) -> Self:
        self.rule()
        return self

    def rule(self) -> Rule:
        return parse_rule(dict(self.arguments()))

    def inject(self, arena: Arena, state: FaultState) -> None:
        rule = self.rule()
        effect = rule.error if rule.kind == "error" else rule.kind
        place = "/".join(filter(None, (",".join(rule.table), ",".join(rule.index))))
        operations = " or ".join(rule.operation) or "any operation"
        state.display_name = f"{effect} on {operations}" + (f" of {place}" if place else "")
        with _routers(arena) as routers:
            state.saved["rule"] = routers.add({**self.arguments(arena), "seconds": state.for_s + TTL_MARGIN_S})

    def heal(self, arena: Arena, state: FaultState) -> None:
        if "rule" in state.saved:
            with _routers(arena) as routers:
                routers.remove(state.saved["rule"])
                injections = routers.injections(state.saved["rule"])
            state.detail, state.has_missed = f"injected into {counted(injections, 'request')}", not injections
            arena.note(f"{state.subject} was {state.detail}")


def _routers(arena: Arena) -> closing[RequestFaults]:
    return closing(RequestFaults(ClusterFolder(arena.target.data_directory())))

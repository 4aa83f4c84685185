"""Tracks the request fault rules that tests have set, by fault id.

Invariant: no router is contacted until a rule is set.
"""

from typing import Final, NamedTuple

from local.base.errors import EXIT_USAGE, CommandError
from local.clients.request_faults import RequestFaults
from local.data_dir.folder import ClusterFolder
from runtime.json_type import Json

# Equal to the number of ended rules that a router keeps.
_REMEMBERED_MAX: Final = 1000


class _Rule(NamedTuple):
    rule_id: str
    target: str


class RequestRules:
    """The request fault rules of a test session. Must be closed. Methods raise CommandError."""

    def __init__(self, folder: ClusterFolder) -> None:
        self._routers = RequestFaults(folder)
        self._known: dict[int, _Rule] = {}
        # The faults that end with the test.
        self.of_test: set[int] = set()

    def __contains__(self, fault: int) -> bool:
        return fault in self._known

    def close(self) -> None:
        self._routers.close()

    def add(self, fault: int, rule: Json) -> Json:
        rule_id, tables = self._routers.add(rule), rule.get("table") or ""
        self._known[fault] = _Rule(rule_id, tables if isinstance(tables, str) else ",".join(tables))
        if not rule.get("lasting"):
            self.of_test.add(fault)
        if len(self._known) > _REMEMBERED_MAX:
            del self._known[oldest := next(iter(self._known))]
            self.of_test.discard(oldest)
        return {"fault": fault, "target": self.target(fault)}

    def target(self, fault: int) -> str:
        return self._known[fault].target

    def injections(self, fault: int) -> int:
        if fault not in self._known:
            hint = "use the id that request_fault has returned"
            raise CommandError(f"fault {fault} is not a recent rule for requests", hint=hint, exit_code=EXIT_USAGE)
        return self._routers.injections(self._known[fault].rule_id)

    def remove(self, fault: int) -> None:
        self._routers.remove(self._known[fault].rule_id)
        self.of_test.discard(fault)

    def end_test(self) -> None:
        """End all rules that are not `lasting`, including those that were set with the `trizone` command."""
        self.of_test.clear()
        self._routers.clear_unless_lasting()

"""Checks the permissions that console.routes lists against a caller's policies.

Invariant: the root user may use every route. It could delete any resource policy that denies it access to a table, and
`trizone status` must work despite such a policy.
"""

from collections.abc import Callable, Iterable
from http import HTTPStatus

import orjson

from access.callers import Caller, Need
from console import limits, routes
from console.replies import Refusal
from dynamo.errors import DynamoError
from topology.catalog.tables import SYSTEM_REGION, TablesByName

Require = Callable[[Caller, Iterable[Need], str], None]


class Rights:
    """Authorizes routes. `require` comes from the router's authorizer, and `tables` returns the current tables."""

    def __init__(self, require: Require, tables: Callable[[], TablesByName], own_region: str) -> None:
        self.tables = tables
        self._require = require
        self._own_region = own_region

    def require(self, caller: Caller, needs: Iterable[Need], region: str = "") -> None:
        """Raise Refusal with the first denial, if any. `region` applies to resources that have no region."""
        if caller.principal.is_root:
            return
        try:
            self._require(caller, needs, region)
        except DynamoError as error:
            raise Refusal(HTTPStatus.FORBIDDEN, error.message) from error

    def require_route(self, caller: Caller, name: str) -> None:
        """Raise Refusal unless the caller may use the route."""
        self._require_route(caller, routes.ROUTES[name])

    def sees_table_metrics(self, caller: Caller) -> bool:
        """Whether the caller may read the metrics that name tables."""
        try:
            self._require_route(caller, routes.TABLE_METRICS)
        except Refusal:
            return False
        return True

    def _require_route(self, caller: Caller, route: routes.Route) -> None:
        tables = (key for key in self.tables().by_name if key[0] != SYSTEM_REGION)
        self.require(caller, routes.own_needs(route), self._own_region)
        self.require(caller, routes.table_needs(route, tables, self._own_region))

    def denial(self, caller: Caller, *names: str) -> str:
        """Return the first denial among these routes, or "" if the caller may use them all."""
        try:
            for name in names:
                self.require_route(caller, name)
        except Refusal as refusal:
            return refusal.text
        return ""


class SnapshotFilter:
    """Filters the snapshots of one open page, removing what its caller may not see."""

    def __init__(self, rights: Rights, now_s: Callable[[], float]) -> None:
        self._rights = rights
        self._now_s = now_s
        self._checked: tuple[Caller, TablesByName, float] | None = None
        self._sees_tables = False

    def apply(self, caller: Caller, snapshot: bytes) -> bytes:
        """Return the filtered snapshot. Raises Refusal once the caller may no longer see the cluster's state."""
        if caller.principal.is_root:
            return snapshot
        self._rights.require_route(caller, routes.STATE)
        tables, now_s, last = self._rights.tables(), self._now_s(), self._checked
        # The check visits every table, so its result is cached until the caller or the tables change, or it expires.
        if last is None or last[0] is not caller or last[1] is not tables or now_s > last[2]:
            self._sees_tables = not self._rights.denial(caller, *routes.SUMMARIZED)
            self._checked = caller, tables, now_s + limits.RIGHTS_CACHE_S
        if self._sees_tables or not snapshot:
            return snapshot
        return orjson.dumps(routes.without_tables(orjson.loads(snapshot)))

"""Pauses the links between regions, and waits until the replicas of global tables are equal.

Invariant: a link is paused or resumed only while both of its regions are serving, so both agree on the link's state.
"""

import json
from collections.abc import Mapping
from functools import partial
from typing import Final

from local.base.errors import EXIT_USAGE, CommandError, unknown_name
from local.control.cluster import ControlledCluster
from local.control.faults import Link
from local.control.waiting import Waiter
from runtime.clock import SystemClock
from runtime.json_type import Json
from runtime.pages import Pages

# Workers report their lag every second, so after this time a new report is available.
LAG_AGE_S_MAX: Final = 2.0


class Regions:
    """All regions, in one cluster or several. Methods raise CommandError, Refused and NoResponse."""

    def __init__(self, clusters: Mapping[str, ControlledCluster], default: str, waiter: Waiter) -> None:
        """`default` is the key of the cluster that serves the regions without a cluster of their own."""
        self._clusters = clusters
        self._default = default
        self._waiter = waiter
        self._paused = frozenset[Link]()

    def _cluster_of(self, region: str) -> ControlledCluster:
        return self._clusters.get(region) or self._clusters[self._default]

    def _report(self) -> Json:
        serving = [cluster for cluster in self._clusters.values() if cluster.is_serving]
        return serving[0].api().post("regions") if serving else {"regions": [], "tables": []}

    def links_of(self, region: str) -> frozenset[Link]:
        """Return the links from `region` to every other region that is configured or has a table."""
        known = list(self._clusters) if len(self._clusters) > 1 else [one["name"] for one in self._report()["regions"]]
        if len(known) < 2:
            message = f"cannot cut {region}: no two regions have tables, so there is no replication to stop"
            raise CommandError(message, hint="create the global table's replicas first", exit_code=EXIT_USAGE)
        if region not in known:
            raise unknown_name("region", region, known)
        return frozenset((min(region, other), max(region, other)) for other in known if other != region)

    def pause_only(self, links: frozenset[Link]) -> None:
        """Pause `links` and resume all other links. A link to a region that is down is skipped until a later call."""
        for link in sorted(links ^ self._paused):
            ends = [self._cluster_of(region) for region in link]
            if all(end.is_serving for end in ends):
                self._waiter.until(lambda link=link: self._change(link, is_paused=link in links))  # type: ignore[misc]
                self._paused ^= {link}
                for end in ends:
                    end.await_catalog()

    def _change(self, link: Link, *, is_paused: bool) -> str:
        """Pause or resume a link. Returns the regions that missed the change (after a restart, say) and why, or ""."""
        change = {"first": link[0], "second": link[1], "is_paused": is_paused}
        missed = self._cluster_of(link[0]).api().post("links", change)["missed"]
        return ", ".join(f"{region}: {reason}" for region, reason in missed.items())

    def forget(self) -> None:
        """Record that no link is paused, which is the case after a reset."""
        self._paused = frozenset()

    def catch_up(self) -> None:
        """Wait until the replicas that can reach each other hold the same items.

        The reported lag is up to a second old, so comparing the items is faster. A comparison would consume the
        capacity of a throttled table, so for such a table this waits for a new lag report instead.
        """
        fresh_at_s = SystemClock.monotonic() + LAG_AGE_S_MAX
        for table in self._report()["tables"]:
            active = {region for region, state in table["members"].items() if state == "ACTIVE"}
            connected = [one for one in table["pairs"] if one["state"] not in ("paused", "lost")]
            for pair in connected:
                if pair["source"] < pair["target"] and {pair["source"], pair["target"]} <= active:
                    name, ends = table["name"], {pair["source"], pair["target"]}
                    if any(self._cluster_of(region).throttles.is_on(region, name) for region in ends):
                        self._waiter.until(partial(self._missing_changes, name, ends, fresh_at_s))
                    else:
                        self._await_equal(name, pair["source"], pair["target"])

    def _missing_changes(self, table: str, ends: set[str], fresh_at_s: float) -> str:
        lag = f"the replicas of {table} in {' and '.join(sorted(ends))} lag behind each other"
        if SystemClock.monotonic() < fresh_at_s:
            return lag
        pairs = [pair for one in self._report()["tables"] if one["name"] == table for pair in one["pairs"]]
        return lag if any(one["lag_ms"] != 0 for one in pairs if {one["source"], one["target"]} == ends) else ""

    def _await_equal(self, table: str, first: str, second: str) -> None:
        difference = f"the replicas of {table} in {first} and {second} differ"
        self._waiter.until(lambda: "" if self._items(table, first) == self._items(table, second) else difference)

    def _items(self, table: str, region: str) -> set[str]:
        api, request = self._cluster_of(region).api(), {"TableName": table, "ConsistentRead": True}
        pages = Pages(lambda **start: api.post("dynamodb/Scan", request | start, region))
        return {json.dumps(item, sort_keys=True) for page in pages for item in page["Items"]}

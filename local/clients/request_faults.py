"""Adds and removes request fault rules on the running routers of all regions.

Rules are kept only in a router's memory, so a router that is down has none and is skipped.
"""

import secrets
from contextlib import suppress
from pathlib import Path

from local.base.errors import EXIT_USAGE, CommandError, unknown_name
from local.clients.console_api import NoResponse, Refused
from local.clients.router_apis import RouterApis, apis_by_region
from local.data_dir.folder import ClusterFolder
from runtime.json_type import Json


def _marker(cluster: RouterApis) -> Path:
    """Return the marker file that exists while routers may have a rule. Checking it is cheaper than asking them."""
    return cluster.folder.run_path / "request-faults"


def _send(cluster: RouterApis, command: Json) -> tuple[dict[str, Json], str]:
    """Send a command to all routers. Returns the responses by router and the last failure. Raises CommandError."""
    routers, responses, problem = cluster.settings().routers, {}, ""
    command = command | {"token": cluster.folder.fault_token()}
    for router in routers:
        try:
            responses[router.id] = cluster.post(router, "request-faults", command)
        except NoResponse as error:
            problem = str(error)
        except Refused as error:
            hint = "see the rules in docs/testing/request_faults.md"
            raise CommandError(str(error), hint=hint, exit_code=EXIT_USAGE) from error
    return responses, problem


class RequestFaults:
    """The request fault rules of all clusters in a data directory. Must be closed. Methods raise CommandError."""

    def __init__(self, folder: ClusterFolder) -> None:
        self._status = folder.first_cluster().commands.status
        self._clusters = apis_by_region(folder)
        # The routers' responses to the last `add`, by router.
        self.added: dict[str, Json] = {}

    def close(self) -> None:
        for cluster in self._clusters.values():
            cluster.close()

    def add(self, rule: Json) -> str:
        """Add a rule on all routers, or on those of its `region`, and return the rule's id."""
        clusters = list(self._clusters.values())
        regions = [given] if isinstance(given := rule.get("region"), str) else given
        if "" not in self._clusters and regions and isinstance(regions, list | tuple):
            if unknown := [str(region) for region in regions if str(region) not in self._clusters]:
                raise unknown_name("region", unknown[0], self._clusters)
            clusters, rule = [self._clusters[region] for region in regions], rule | {"region": None}
        rule_id, self.added, problem = f"request-{secrets.token_hex(4)}", {}, ""
        for cluster in clusters:
            responses, problem = _send(cluster, {"command": "add", "id": rule_id, "rule": rule})
            self.added = responses or self.added
            if responses and not rule.get("lasting"):
                # Without write access to the data directory, the rule ends only when it is cleared or expires.
                with suppress(OSError):
                    _marker(cluster).touch()
        if not self.added:
            raise CommandError(f"cannot set the rule: {problem}", hint=f"check the cluster with `{self._status}`")
        return rule_id

    def remove(self, rule_id: str) -> None:
        self._send_to_all({"command": "remove", "id": rule_id})

    def clear(self) -> None:
        self._send_to_all({"command": "clear"})

    def clear_unless_lasting(self) -> None:
        """Remove all rules that are not `lasting`, skipping clusters on which no such rule was set."""
        for cluster in self._clusters.values():
            with suppress(FileNotFoundError):
                _marker(cluster).unlink()
                _send(cluster, {"command": "clear", "keep_lasting": True})

    def injections(self, rule_id: str) -> int:
        """Return the number of requests that a rule has affected. This also works after the rule has ended."""
        return sum(one["injections"] for _, one in self._send_to_all({"command": "list", "id": rule_id}))

    def describe(self) -> list[Json]:
        """The rules that can still inject, each with its `router`, `id`, `text`, `injections` and `ms_left`."""
        responses = self._send_to_all({"command": "list"})
        return [rule | {"router": name} for name, one in responses for rule in one["rules"]]

    def _send_to_all(self, command: Json) -> list[tuple[str, Json]]:
        return [response for cluster in self._clusters.values() for response in _send(cluster, command)[0].items()]

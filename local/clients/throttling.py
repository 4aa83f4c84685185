"""Shows and sets the throttling switches of a running cluster, through the admin port of one of its routers."""

from collections.abc import Iterable
from typing import Final, Literal

from local.base.errors import EXIT_USAGE, CommandError
from local.clients.console_api import NoResponse, Refused, best_api
from local.data_dir.folder import ClusterFolder
from runtime.json_type import Json
from runtime.plurals import counted
from runtime.texts import printable
from topology.catalog.throttling import Switches
from wire import catalog_pb2, data_pb2

# Longer than a router waits for the catalog and the other routers, so that the router's error arrives first.
TIMEOUT_S: Final = 60.0

# `default`: a table follows the cluster's switch, and the cluster follows `capacity.throttling`.
State = Literal["on", "off", "default"]


def summary_of(statuses: Iterable[data_pb2.NodeStatus], *, setting: bool) -> Json | None:
    """Return the default throttling state (`on`) and the number of `exceptions`, or None if no table is throttled."""
    newest = max(statuses, key=lambda status: status.catalog_version, default=data_pb2.NodeStatus())
    switches = Switches(catalog_pb2.Catalog(throttling=newest.throttling), setting=setting)
    if not switches.is_any_on or not newest.catalog_version:
        return None
    is_on = switches.default.is_on
    return {"on": is_on, "exceptions": sum(entry.is_on != is_on for entry in switches.exceptions().values())}


def summary_line(summary: Json, command: str) -> str:
    """Format a result of `summary_of` for `trizone status`."""
    scope = counted(summary["exceptions"], "table")
    if summary["on"]:
        scope = f"all but {scope}" if summary["exceptions"] else "all tables"
    return f"throttling is on for {scope}; for details: {command}"


class NotFound(CommandError):
    """The table or the index does not exist."""


class Throttler:
    """The client for one cluster's throttling switches. Methods raise CommandError."""

    def __init__(self, folder: ClusterFolder) -> None:
        self._folder = folder

    def show(self) -> Json:
        return self._post("throttling", None, "show")

    def set(self, state: State, **members: object) -> Json:
        """Send a request to /api/throttle. When this returns, the reachable routers obey the new switch."""
        return self._post("throttle", {"state": state, **members}, "change")

    def _post(self, path: str, request: Json | None, verb: str) -> Json:
        folder = self._folder
        try:
            return best_api(folder.settings(), folder.cluster_id(), TIMEOUT_S).post(path, request)
        except Refused as error:
            text = printable(str(error))
            if "not found" in text:
                raise NotFound(text, hint="check the name and the region", exit_code=EXIT_USAGE) from error
            raise CommandError(text, hint="fix the error and try again", exit_code=EXIT_USAGE) from error
        except NoResponse as error:
            hint = f"check the cluster with `{folder.commands.status}`, then try again"
            raise CommandError(printable(f"cannot {verb} throttling: {error}"), hint=hint) from error

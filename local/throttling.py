"""Shows and sets the throttling switches of a running cluster, through the admin port of one of its routers."""

from __future__ import annotations

from typing import Final, Literal

from local.console_api import Json, Refused, Unanswered, best_api
from local.errors import EXIT_USAGE, CommandError
from local.folder import ClusterFolder
from runtime.texts import printable

# Longer than a router waits for the catalog and for the other routers, so that its own error arrives.
TIMEOUT_S: Final = 60.0

# `default`: a table follows the cluster's switch, and the cluster follows `capacity.throttling`.
State = Literal["on", "off", "default"]


class Throttler:
    """For the cluster of one data directory. Methods raise CommandError."""

    def __init__(self, folder: ClusterFolder) -> None:
        self._folder = folder

    def show(self) -> Json:
        """The response of /api/throttling."""
        return self._post("throttling", None, "show")

    def set(self, state: State, **members: object) -> Json:
        """Send a request to /api/throttle. When this returns, the reachable routers obey the new switch."""
        return self._post("throttle", {"state": state, **members}, "change")

    def _post(self, path: str, request: Json | None, verb: str) -> Json:
        folder = self._folder
        try:
            return best_api(folder.settings(), folder.cluster_id(), TIMEOUT_S).post(path, request)
        except Refused as error:
            raise CommandError(
                printable(str(error)), hint="fix the error and try again", exit_code=EXIT_USAGE
            ) from error
        except Unanswered as error:
            hint = f"check the cluster with `{folder.commands.status}`, then try again"
            raise CommandError(printable(f"cannot {verb} throttling: {error}"), hint=hint) from error

"""Open connections to the admin ports of a cluster's routers, which survive restarts and changes of the members."""

from contextlib import suppress
from typing import Final

from local.clients.console_api import ConsoleApi, NoResponse, Refused
from local.clients.status_probe import settings_with_all_routers
from local.data_dir.folder import ClusterFolder
from local.data_dir.member_record import Members
from runtime.json_type import Json
from topology.settings.cluster import ClusterSettings, RouterSettings

TIMEOUT_S: Final = 10.0


class RouterApis:
    """One cached ConsoleApi for each router of a cluster. Must be closed."""

    def __init__(self, folder: ClusterFolder) -> None:
        self.folder = folder
        self._known: tuple[Members, ClusterSettings] | None = None
        self._apis: dict[str, ConsoleApi] = {}

    def close(self) -> None:
        while self._apis:
            self._apis.popitem()[1].close()

    def settings(self) -> ClusterSettings:
        """The settings with the current routers. Raises CommandError."""
        members = self.folder.members()
        if self._known is None or self._known[0] != members:
            self._known = members, settings_with_all_routers(self.folder)
        return self._known[1]

    def post(self, router: RouterSettings, path: str, request: Json) -> Json:
        """Send a request, and resend it on a new connection if the cached one fails. Raises NoResponse and Refused."""
        if router.id in self._apis:
            # A router that has restarted needs a new connection and a new token.
            with suppress(NoResponse, Refused):
                return self._apis[router.id].post(path, request)
            self._apis.pop(router.id).close()
        api = ConsoleApi(self.settings(), router, self.folder.cluster_id(), TIMEOUT_S, keeps_connection=True)
        self._apis[router.id] = api
        return api.post(path, request)


def apis_by_region(folder: ClusterFolder) -> dict[str, RouterApis]:
    """Return a RouterApis for each region. The only key is "" if one cluster serves all regions."""
    return {name: RouterApis(one) for name, one in (folder.regions() or {"": folder}).items()}

"""The DynamoDB requests of `trizone import` and `trizone export`."""

from collections.abc import Iterator
from functools import cache

from cli.backups.names import no_such_table
from cli.console import note
from local.base.errors import CommandError
from local.base.invocation import TRIZONE
from local.clients.dynamo_client import DynamoClient
from local.clients.status_probe import query_routers
from local.data_dir.folder import ClusterFolder
from local.security.credentials import DEFAULT_REGION
from runtime.json_type import Json
from topology.settings.certificates import operator_certificates


def key_members(keys: dict[str, str]) -> Json:
    """Build KeySchema and AttributeDefinitions. `keys` maps the partition key, then any sort key, to its type."""
    roles = zip(keys, ("HASH", "RANGE"), strict=False)
    return {
        "KeySchema": [{"AttributeName": name, "KeyType": role} for name, role in roles],
        "AttributeDefinitions": [{"AttributeName": name, "AttributeType": kind} for name, kind in keys.items()],
    }


class TableClient(DynamoClient):
    """A client for one table, which uses the routers that are ready."""

    def __init__(self, folder: ClusterFolder, table: str, region: str) -> None:
        settings = folder.settings()
        responses = query_routers(settings.routers, folder.cluster_id(), certificates=operator_certificates(settings))
        ready = [settings.router(one.router_id) for one in responses if one.ready]
        super().__init__(settings, ready, region or settings.regions.own or DEFAULT_REGION, folder.commands)
        if not ready:
            raise CommandError("none of the cluster's routers is ready", hint=self._commands.status)
        self.table = table
        command = f"{TRIZONE} throttle off {table.rpartition('/')[2]} --region {self.region}{folder.option}"
        self.on_throttled = cache(lambda: note(f"waiting for capacity; to continue at full speed, run: {command}"))

    def missing(self, hint: str) -> CommandError:
        return no_such_table(self.table, self.region, lambda request: self.call("ListTables", **request), hint)

    def create(self, keys: dict[str, str]) -> None:
        """Create the table with these key attributes and types, and wait until it accepts writes."""
        self.call("CreateTable", TableName=self.table, BillingMode="PAY_PER_REQUEST", **key_members(keys))
        self.wait_until_active(self.table)

    def scan(self) -> Iterator[list[Json]]:
        """Yield all items, page by page, using strongly consistent reads."""
        return (page["Items"] for page in self.pages("Scan", TableName=self.table, ConsistentRead=True))

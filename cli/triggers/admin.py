"""The client of `trizone trigger`, which calls a router and registers names in the data directory.

Invariant: every failure is a CommandError with a hint for the next step.
"""

import asyncio
import os
from pathlib import Path

import orjson

from cli.name_lookup import require_table
from dynamo.arns import use_account
from local.base.errors import EXIT_USAGE, CommandError
from local.base.invocation import TRIZONE
from local.clients.router_client import JsonReply, RouterClient
from local.clients.status_probe import no_router_text, query_routers
from local.data_dir.folder import ClusterFolder
from runtime.clock import SystemClock
from runtime.files import write_atomically
from runtime.json_type import Json
from runtime.spelling import did_you_mean
from services.triggers.batches import DeliveryFailure
from services.triggers.endpoint import CONNECT_S_MAX, RESPONSE_BYTES_MAX
from services.triggers.names import Names, name_in
from services.triggers.processes import OUTPUT_BYTES_MAX, ProcessLimit, ProcessPool
from services.triggers.programs import program_of
from services.triggers.specs import MAPPING, MAPPINGS_PATH, STATUS_PATH, destination_of, function_arn
from topology.settings.certificates import operator_certificates
from topology.settings.functions import DestinationSettings, FunctionSettings
from topology.settings.secret_values import hidden
from wire.http_client import HttpError

REQUEST_TIMEOUT_S = 60.0


def _mode(named: FunctionSettings | DestinationSettings) -> int:
    """Return the file mode for a definition. It is private if it has environment variables, which may be secrets."""
    return 0o600 if isinstance(named, FunctionSettings) and named.env else 0o644


class TriggerOperator:
    def __init__(self, folder: ClusterFolder) -> None:
        self.folder = folder
        self.settings = folder.settings()
        use_account(self.settings.account_id)
        self.names = Names(self.settings, folder.path)
        self._list_hint = f"`{TRIZONE} trigger{folder.option}` lists all triggers"
        # The probe checks the cluster id, because another cluster may have taken over the port.
        responses = query_routers(
            self.settings.routers, folder.cluster_id(), certificates=operator_certificates(self.settings)
        )
        ready = [one.router_id for one in responses if one.ready]
        if not ready:
            raise CommandError(no_router_text(responses), hint=folder.commands.status)
        router = self._router = self.settings.router(ready[0])
        self._client = RouterClient(
            self.settings, router, REQUEST_TIMEOUT_S, connect_timeout_s=CONNECT_S_MAX, bytes_max=RESPONSE_BYTES_MAX
        )

    def call(self, method: str, path: str, region: str, body: Json | None = None, operation: str = "") -> Json:
        """Call the Lambda API, or the DynamoDB API if `operation` is given."""
        data = orjson.dumps(body) if body else b""
        service = "lambda" if path.startswith(MAPPINGS_PATH) else "dynamodb"
        try:
            if operation:
                response = self._client.call(service, operation, data, region)
            else:
                response = self._client.request(method, path, data, region=region, service=service)
            members, _, text = JsonReply.parse(response.body)
        except (HttpError, ValueError) as error:
            raise CommandError(f"the router is not responding: {error}", hint=self.folder.commands.status) from error
        if response.status >= 500:
            raise CommandError(text, hint=self.folder.commands.status)
        if response.status >= 400:
            hint = (
                "check the table name and --region" if operation else f"fix the error and try again; {self._list_hint}"
            )
            raise CommandError(text, hint=hint, exit_code=EXIT_USAGE)
        return members

    def load(self, function: FunctionSettings, region: str) -> tuple[DeliveryFailure | None, str]:
        """Import a Python function once, as a worker would. Returns the failure, if any, and what it printed."""
        arn, printed = function_arn(function.name, region), bytearray()
        program = program_of(self.names.located(function), arn, self._router, os.environ, self.settings)

        def keep(output: bytes) -> None:
            printed[:] = (printed + output)[-OUTPUT_BYTES_MAX:]

        async def load_once() -> DeliveryFailure | None:
            pool = ProcessPool(program, 1, ProcessLimit(1), keep, SystemClock())
            try:
                return await pool.load()
            finally:
                await pool.end_idle(0)

        return asyncio.run(load_once()), printed.decode(errors="replace")

    def rows(self) -> list[Json]:
        return list(self.call("GET", STATUS_PATH, "")["triggers"])

    def find(self, given: str) -> Json:
        """Return the only trigger that matches a function name, table name or id prefix. Raises CommandError."""
        rows = self.rows()
        found = [row for row in rows if given in (row["id"], row["function"], row["table"])]
        found = found or [row for row in rows if len(given) >= 4 and row["id"].startswith(given)]
        if len(found) != 1:
            text = f"{len(found)} triggers match {given!r}; specify the ID" if found else f"trigger {given!r} not found"
            text += "" if found else did_you_mean(given, [row[key] for row in rows for key in ("function", "table")])
            raise CommandError(text, hint=self._list_hint, exit_code=EXIT_USAGE)
        return found[0]

    def change(self, given: str, method: str, body: Json | None = None) -> Json:
        """Update or delete an event source mapping, and return its configuration."""
        row = self.find(given)
        if row["kind"] != MAPPING:
            hint = "use `aws dynamodb enable-kinesis-streaming-destination` and its `disable-` counterpart"
            raise CommandError(f"{given} is a Kinesis destination", hint=hint, exit_code=EXIT_USAGE)
        return self.call(method, f"{MAPPINGS_PATH}/{row['id']}", row["region"], body)

    def stream_of(self, table: str, region: str) -> tuple[str, bool]:
        """Return the ARN of a table's stream, enabling one if needed, and whether it was newly enabled."""
        try:
            described = self.call("POST", "/", region, {"TableName": table}, "DescribeTable")["Table"]
        except CommandError as error:
            if error.exit_code == EXIT_USAGE and not table.startswith("arn:"):
                require_table(self.folder, region, table, EXIT_USAGE)
            raise
        if "StreamSpecification" in described:
            return described["LatestStreamArn"], False
        wanted = {"StreamEnabled": True, "StreamViewType": "NEW_AND_OLD_IMAGES"}
        updated = self.call("POST", "/", region, {"TableName": table, "StreamSpecification": wanted}, "UpdateTable")
        return updated["TableDescription"]["LatestStreamArn"], True

    def add(self, request: Json, region: str, named: list[FunctionSettings | DestinationSettings]) -> Json:
        """Register the definitions and create a mapping. If the mapping is rejected, remove the new definitions."""
        paths = [self.names.path_of(type(one), one.name) for one in named]
        new = [path for path in paths if not path.exists()]
        for one in named:
            self._register(one)
        try:
            return self.call("POST", MAPPINGS_PATH, region, request)
        except CommandError as error:
            for path in new if error.exit_code == EXIT_USAGE else ():
                path.unlink()
            raise

    def _register(self, named: FunctionSettings | DestinationSettings) -> None:
        """Write a definition to the data directory, where routers and workers look it up."""
        path = self.names.path_of(type(named), named.name)
        try:
            path.parent.mkdir(exist_ok=True)
            stored = hidden(named, self.folder.path) if isinstance(named, FunctionSettings) else named
            write_atomically(path, stored.model_dump_json() + "\n", mode=_mode(named))
        except OSError as error:
            hint = f"define it under `{path.parent.name}:` in cluster.yaml, and pass its name to this command"
            raise CommandError(f"cannot write {path}: {error.strerror}", hint=hint) from error

    def unregister_unused(self, spec: Json) -> None:
        """Delete a removed mapping's definitions, so that clients cannot run the code. Keep any still in use."""
        others = [row["settings"] for row in self.rows() if row["kind"] == MAPPING]
        for path in self._files_of(spec).difference(*map(self._files_of, others)):
            if path.exists():
                path.unlink()

    def _files_of(self, spec: Json) -> set[Path]:
        files = {self.names.path_of(FunctionSettings, name_in(spec["FunctionArn"]))}
        if arn := destination_of(spec):
            files.add(self.names.path_of(DestinationSettings, name_in(arn)))
        return files

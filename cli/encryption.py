"""`trizone encryption`: show what is encrypted, and rotate the root key."""

import json
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Annotated

import typer
from rich.markup import escape

from cli.console import note, out, say, show
from cli.members.waiting import until_complete
from cli.options import DataOption, JsonOption
from local.base.errors import EXIT_FAILED, CommandError, InterruptedByUser
from local.base.invocation import TRIZONE
from local.base.processes import wait_for_end
from local.base.signals import StopRequests
from local.base.text_tables import FittedTable
from local.clients.console_api import NoResponse, Refused, best_api
from local.clients.status_probe import query_cluster
from local.data_dir.folder import DEFAULT_FOLDER, ClusterFolder
from local.status.encryption import EncryptionStatus, key_line, query_encryption
from runtime.clock import SystemClock
from runtime.texts import printable

ROTATE_TIMEOUT_S = 60.0
POLL_S = 0.3

app = typer.Typer(no_args_is_help=True, help="Show which tables are encrypted, and rotate the root key.")


def _fetch_status(folder: ClusterFolder) -> EncryptionStatus:
    """Query the routers and nodes for the state of encryption. Raises NoResponse."""
    settings, cluster_id = folder.settings(), folder.cluster_id()
    return query_encryption(settings, cluster_id, *query_cluster(settings, cluster_id))


def _status_command(folder: ClusterFolder) -> str:
    return f"{TRIZONE} encryption status{folder.option}"


@app.command()
def status(data: DataOption = DEFAULT_FOLDER, as_json: JsonOption = False) -> None:
    """Show the root key, the encrypted tables with their KMS keys, and the state of each node.

    The exit code is 1 if there is a problem, such as a table whose KMS key is disabled.

    Example: trizone encryption status
    """
    folder = ClusterFolder(data)
    try:
        found = _fetch_status(folder)
    except NoResponse as error:
        hint = f"run `{folder.commands.status}`, or `{TRIZONE} doctor{folder.option}` for a stopped cluster"
        raise CommandError(printable(f"cannot get the status of encryption: {error}"), hint=hint) from error
    if as_json:
        typer.echo(json.dumps(found.to_json(), indent=2))
    else:
        _show(found)
    if found.problems:
        raise typer.Exit(EXIT_FAILED)


def _show(found: EncryptionStatus) -> None:
    say(key_line(found) if found.root_key_id else "nothing is encrypted; to encrypt a table, set its SSESpecification")
    # ARNs are too long for a table with columns.
    for one in found.tables:
        say(printable(f"{one.name} in {one.region}: {one.table_status}, {one.state} under {one.key}"))
    if found.root_key_id:
        nodes = FittedTable("node", "root key version", "state", title="nodes")
        for node in found.nodes:
            state = "[red]down[/]" if not node.up else "encrypting" if node.id in found.rewriting else "up to date"
            nodes.add_row(escape(node.id), escape(node.root_key_id or "-"), state)
        show(out, nodes)
    for problem in found.problems:
        say(printable(f"problem: {problem.text}"))


@app.command()
def rotate(
    no_generate: Annotated[
        bool, typer.Option("--no-generate", help="Use the last version that is already in the root key file.")
    ] = False,
    wait: Annotated[bool, typer.Option("--wait", help="Wait until all nodes have re-encrypted their data.")] = False,
    data: DataOption = DEFAULT_FOLDER,
) -> None:
    """Add a version to the root key, and re-encrypt the nodes' data while the cluster keeps serving.

    If the nodes run on several machines, add the new version to the file on each of them and use --no-generate.

    Example: trizone encryption rotate --wait
    Example: trizone encryption rotate --no-generate
    """
    folder = ClusterFolder(data)
    try:
        api = best_api(folder.settings(), folder.cluster_id(), ROTATE_TIMEOUT_S)
    except (NoResponse, Refused) as error:
        raise CommandError(printable(str(error)), hint=folder.commands.status) from error
    try:
        result = api.post("root-key", {"Generate": not no_generate})
    except (NoResponse, Refused) as error:
        hint = f"see `{_status_command(folder)}`"
        if not no_generate and "nothing is encrypted" not in str(error):
            hint += "; if the root key file has gained a line, retry with --no-generate"
        raise CommandError(printable(str(error)), hint=hint) from error
    version = result["RootKeyId"]
    if version == result["PreviousRootKeyId"]:
        say(f"the cluster already uses version {version}, the last one in the root key file")
    else:
        say(f"the cluster now uses version {version} of the root key")
        say("back up the root key file again, and keep its older lines, which existing backups need")
    if wait:
        _wait(folder)
        say("all nodes have re-encrypted their data")
    else:
        say(f"`{_status_command(folder)}` shows the progress of the nodes")


@dataclass(frozen=True, slots=True)
class Rotation:
    """The nodes' progress in rotating the root key."""

    # The running nodes that have not finished.
    remaining: Sequence[str]
    # Why the rotation cannot finish, once no node is making progress.
    obstacle: str

    @property
    def is_complete(self) -> bool:
        return not self.remaining and not self.obstacle


def rotation_of(found: EncryptionStatus) -> Rotation:
    """Return the progress of the rotation to the cluster's current root key version."""
    # A node that has switched to this version finishes automatically, even if it has another problem.
    behind = [node for node in found.nodes if node.root_key_id not in ("", found.root_key_id)]
    stuck = {node.id: node.problem for node in behind if node.problem}
    stuck |= {node.id: "it is not responding" for node in found.nodes if not node.up}
    if remaining := [name for name in found.rewriting if name not in stuck]:
        return Rotation(remaining, "")
    return Rotation((), "; ".join(f"node {name} cannot re-encrypt its data: {why}" for name, why in stuck.items()))


def _wait(folder: ClusterFolder) -> None:
    def poll() -> Rotation:
        try:
            return rotation_of(_fetch_status(folder))
        except NoResponse as error:
            return Rotation((), str(error))

    hint = f"the rotation continues once this is fixed; see `{_status_command(folder)}`"
    shown = None
    with StopRequests() as stops:
        for state in until_complete(poll, SystemClock().monotonic, hint):
            if state != shown and not state.is_complete:
                note(printable(f"waiting: {state.obstacle or 're-encrypting on ' + ', '.join(state.remaining)}"))
            shown = state
            wait_for_end([], POLL_S, stops.wake)
            if stops.take():
                note("interrupted; the nodes continue in the background")
                raise InterruptedByUser

"""`trizone replica` and `trizone index`: control how soon reads see writes, for testing applications."""

from typing import Annotated

import typer

from cli.console import say
from cli.options import DataOption, SettingOption, value_or_setting
from cli.status import index_lag
from local.base.errors import EXIT_USAGE, CommandError
from local.data_dir.folder import DEFAULT_FOLDER, ClusterFolder
from local.status.member_discovery import operator_for
from topology.settings.cluster import INDEX_WAIT_MS_MAX, REPLICA_DELAY_MS_MAX
from wire import catalog_pb2 as pb

# The delay is meant for observing staleness. An hour of changes would fill the outboxes of a busy cluster.
INDEX_DELAY_MS_MAX = 3_600_000

replica = typer.Typer(no_args_is_help=True, help="Control the staleness of eventually consistent reads.")
index = typer.Typer(no_args_is_help=True, help="Show and control the lag of global indexes.")


@replica.command("delay")
def replica_delay(
    delay_ms: Annotated[
        int | None,
        typer.Argument(metavar="MS", min=0, max=REPLICA_DELAY_MS_MAX, help="Delay in milliseconds; 0 disables it."),
    ] = None,
    setting: SettingOption = False,
    data: DataOption = DEFAULT_FOLDER,
) -> None:
    """Make eventually consistent reads return stale data.

    Strongly consistent reads and durability are not affected.

    Example: trizone replica delay 2000
    Example: trizone replica delay 0
    Example: trizone replica delay --setting
    """
    value = value_or_setting(delay_ms, is_setting=setting)
    folder = ClusterFolder(data)
    settings = folder.settings()
    with operator_for(folder) as operator:
        operator.tune(pb.REPLICA_DELAY_MS, value)
    effective_ms = settings.replication.replica_delay_ms if value is None else value
    say(f"eventually consistent reads lag behind writes by at least {effective_ms} ms" if effective_ms else "no delay")


@index.command("wait")
def index_wait(
    wait_ms: Annotated[
        int | None,
        typer.Argument(metavar="MS", min=0, max=INDEX_WAIT_MS_MAX, help="Maximum wait in milliseconds; 0 disables it."),
    ] = None,
    setting: SettingOption = False,
    data: DataOption = DEFAULT_FOLDER,
) -> None:
    """Make writes wait until the global indexes are updated.

    After the maximum wait, a write is acknowledged even if the indexes are still behind.

    Example: trizone index wait 1000
    Example: trizone index wait 0
    Example: trizone index wait --setting
    """
    value = value_or_setting(wait_ms, is_setting=setting)
    folder = ClusterFolder(data)
    settings = folder.settings()
    operation_ms = settings.timeouts.operation_ms
    if value is not None and value >= operation_ms:
        raise CommandError(
            f"the wait ({value} ms) must be less than timeouts.operation_ms ({operation_ms} ms)",
            hint="use a shorter wait, or raise timeouts.operation_ms in cluster.yaml",
            exit_code=EXIT_USAGE,
        )
    with operator_for(folder) as operator:
        operator.tune(pb.INDEX_WAIT_MS, value)
    effective_ms = settings.timeouts.index_wait_ms if value is None else value
    say(f"writes wait at most {effective_ms} ms for global index updates" if effective_ms else "writes do not wait")


@index.command("delay")
def index_delay(
    delay_ms: Annotated[
        int, typer.Argument(metavar="MS", min=0, max=INDEX_DELAY_MS_MAX, help="Delay in milliseconds; 0 disables it.")
    ],
    data: DataOption = DEFAULT_FOLDER,
) -> None:
    """Delay global index updates, to test how applications handle stale indexes.

    Example: trizone index delay 5000
    Example: trizone index delay 0
    """
    folder = ClusterFolder(data)
    with operator_for(folder) as operator:
        operator.set_index_delay(delay_ms)
    say(f"global indexes lag behind writes by at least {delay_ms} ms" if delay_ms else "no delay")


index.command("lag")(index_lag)

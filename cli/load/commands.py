"""`trizone load`: run, list, compare and report load tests.

The exit code is 0 if the load ran to its end and verification found nothing wrong, 1 if not, and 2 for invalid usage.
"""

import asyncio
import contextlib
import json
import os
import random
import shlex
import signal
import sys
from dataclasses import asdict, replace
from datetime import UTC, datetime
from pathlib import Path

import typer
from rich.markup import escape

from cli.console import note, out, say, show
from cli.load.display import show_comparison, show_result
from cli.load.options import (
    ClientsOption,
    ConsistentOption,
    EndpointOption,
    FirstArgument,
    HotItemsOption,
    HotShareOption,
    KeepOption,
    KeysOption,
    PageOption,
    RateOption,
    RecordsOption,
    RegionOption,
    ReportOption,
    ResultArgument,
    SecondArgument,
    SecondsOption,
    SeedOption,
    SignOption,
    TableOption,
    VerifyOption,
    ViaOption,
    WarmupOption,
    WorkersOption,
    WorkloadArgument,
)
from cli.load.progress import LoadDisplay
from cli.options import DataOption, JsonOption
from cli.region_option import region_in
from cli.report_folder import cannot_save, make_report_folder
from load import result as results
from load import saved, workload
from load.compare import compare
from load.drivers import VIAS
from load.planning import access_of, endpoints_of, result_of, with_overrides, workload_of
from load.report import render_comparison
from load.result import LoadResult
from load.runner import LoadPlan, Run, RunFailed
from local.base.errors import EXIT_FAILED, EXIT_INTERRUPTED, CommandError, InterruptedByUser, unknown_choice
from local.base.invocation import TRIZONE
from local.base.processes import usable_cores
from local.base.text_tables import FittedTable
from local.data_dir.folder import DEFAULT_FOLDER, ClusterFolder
from runtime.files import write_atomically
from runtime.open_files import raise_open_files

# Open files in addition to the connection from each client to each endpoint.
OTHER_OPEN_FILES = 1024
REPORTS = Path("load-reports")
SEED_MAX = 1_000_000
STOP_SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)

app = typer.Typer(
    name="load",
    no_args_is_help=True,
    add_completion=False,
    pretty_exceptions_enable=False,
    rich_markup_mode="rich",
    help="Load test a cluster or any DynamoDB endpoint, and measure throughput and latency.",
)


@app.command("list")
def list_workloads(
    as_json: JsonOption = False,
) -> None:
    """List the built-in workloads. To write your own, start from a copy of one of their files.

    Example: trizone load list
    """
    found = [workload.load_file(workload.FOLDER / f"{name}.yaml") for name in workload.names()]
    if as_json:
        typer.echo("[" + ",\n".join(one.model_dump_json() for one in found) + "]")
        return
    table = FittedTable(
        "workload", "keys", "operations", "description", wraps=("operations", "description"), lines=False
    )
    for one in found:
        total = sum(one.weights.values())
        operations = ", ".join(f"{weight / total:.0%} {kind}" for kind, weight in one.weights.items())
        table.add_row(one.name, one.keys.distribution, operations, escape(one.about))
    show(out, table)
    say(f"files: {workload.FOLDER}")


@app.command()
def run(
    what: WorkloadArgument,
    seconds: SecondsOption = 30,
    warmup: WarmupOption = 3,
    clients: ClientsOption = 32,
    workers: WorkersOption = None,
    rate: RateOption = None,
    records: RecordsOption = None,
    keys: KeysOption = None,
    hot_items: HotItemsOption = None,
    hot_share: HotShareOption = None,
    consistent: ConsistentOption = False,
    verify: VerifyOption = False,
    via: ViaOption = "http",
    endpoint: EndpointOption = None,
    region: RegionOption = "us-east-1",
    sign: SignOption = False,
    data: DataOption = DEFAULT_FOLDER,
    table: TableOption = None,
    keep: KeepOption = False,
    seed: SeedOption = None,
    report: ReportOption = None,
    as_json: JsonOption = False,
) -> None:
    """Run a workload against a cluster and report throughput, latency and errors.

    Example: trizone load run ycsb-a
    Example: trizone load run ycsb-b --rate 2000 --seconds 60   open loop
    Example: trizone load run mixed --verify   check for lost writes
    Example: trizone load run transfer --hot-items 0.01
    Example: trizone load run hot-key --hot-share 0.5
    Example: trizone load run mine.yaml --endpoint http://127.0.0.1:8001
    """
    chosen_workload = with_overrides(workload_of(what), records, keys, hot_items, consistent, hot_share)
    chosen = seed if seed is not None else random.SystemRandom().randrange(SEED_MAX)
    # The pid gives runs that start in the same second separate tables and directories.
    name = f"{chosen_workload.name}-{datetime.now(UTC):%Y%m%d-%H%M%S}-{os.getpid()}"
    folder = report or REPORTS / name
    if via not in VIAS:
        raise unknown_choice(f"invalid --via {via!r}", via, VIAS)
    plan = LoadPlan(
        workload=chosen_workload,
        table=table or f"load-{name}",
        keep_table=keep or table is not None,
        via=via,
        endpoints=endpoints_of(endpoint, data, via),
        region=region,
        sign=sign or any(".amazonaws.com" in url for url in endpoint or ()),
        access=access_of(endpoint, data, sign=sign),
        cluster=None if endpoint else ClusterFolder(data),
        seed=chosen,
        workers=min(workers or max(1, usable_cores() // 2), clients),
        clients=clients,
        rate=rate,
        warmup_s=warmup,
        seconds=seconds,
        verify=verify,
        command=f"{TRIZONE} {shlex.join(sys.argv[1:])}" + ("" if seed is not None else f" --seed {chosen}"),
    )
    _run_and_report(plan, ClusterFolder(data), folder, as_json=as_json)


def _run_and_report(plan: LoadPlan, cluster: ClusterFolder, folder: Path, *, as_json: bool) -> None:
    """Run the load, save its result in `folder` and print it. Raises typer.Exit unless the result is good."""
    make_report_folder(folder)
    # The workers inherit the limit.
    raise_open_files(plan.clients * len(plan.endpoints) + OTHER_OPEN_FILES)
    try:
        found = _run_with_display(plan, cluster, quiet=as_json)
        try:
            saved.save(folder, found)
        except OSError as error:
            _show(found, None, as_json=as_json)
            raise cannot_save(folder, error) from error
    finally:
        # Remove the directory if the run left no result. rmdir fails harmlessly if it is not empty.
        with contextlib.suppress(OSError):
            folder.rmdir()
    _show(found, folder, as_json=as_json)
    if not _is_good(found):
        raise typer.Exit(EXIT_INTERRUPTED if found.interrupted else EXIT_FAILED)


def _show(found: LoadResult, folder: Path | None, *, as_json: bool) -> None:
    if as_json:
        typer.echo(results.to_json(found).decode())
    else:
        show_result(found, folder)


@app.command("report")
def show_report(path: ResultArgument) -> None:
    """Print a saved result and write its HTML report to the same directory.

    Example: trizone load report load-reports/RUN
    """
    found = result_of(path)
    folder = path if path.is_dir() else path.parent
    saved.save_report(folder, found)
    show_result(found, folder)
    if not _is_good(found):
        raise typer.Exit(EXIT_FAILED)


@app.command("compare")
def compare_results(
    first: FirstArgument, second: SecondArgument, report: PageOption = None, as_json: JsonOption = False
) -> None:
    """Compare two runs and show whether each difference exceeds their second-to-second variation.

    Example: trizone load compare before/result.json after/result.json
    Example: trizone load compare before after --report compared.html
    """
    runs = result_of(first), result_of(second)
    found = compare(*runs)
    if report is not None:
        write_atomically(report, render_comparison(*runs, found))
    if as_json:
        typer.echo(json.dumps(asdict(found), indent=1))
    else:
        show_comparison(found)


def _is_good(found: LoadResult) -> bool:
    return not found.interrupted and found.all.done > 0 and (found.verification is None or found.verification.held)


def _run_with_display(plan: LoadPlan, folder: ClusterFolder, *, quiet: bool) -> LoadResult:
    """Run the load and show its progress. Raises CommandError, or InterruptedByUser if nothing was measured."""
    try:
        return asyncio.run(_run(plan, quiet=quiet))
    except RunFailed as error:
        hint = f"check the cluster with `{TRIZONE} status{folder.option}`, or run `{TRIZONE} up{folder.up_option}`"
        raise CommandError(str(error), hint=hint if "not sent" in str(error) else "") from error
    except asyncio.CancelledError:
        note("interrupted before anything was measured")
        raise InterruptedByUser from None


async def _run(plan: LoadPlan, *, quiet: bool) -> LoadResult:
    one = Run(plan, note)
    task = asyncio.create_task(one.run())

    def end() -> None:
        # The first Ctrl-C stops the load gracefully. A second one, or one before the load has started, cancels the run.
        if not one.interrupt() and not task.cancelling():
            task.cancel()

    loop = asyncio.get_running_loop()
    for number in STOP_SIGNALS:
        if signal.getsignal(number) is not signal.SIG_IGN:
            loop.add_signal_handler(number, end)
    display = None if quiet else asyncio.create_task(LoadDisplay(out, one).show())
    try:
        found = await task
    finally:
        if display is not None:
            display.cancel()
            await asyncio.gather(display, return_exceptions=True)
    return replace(found, keys_command=_keys_command(one)) if found.throttling else found


def _keys_command(run: Run) -> str:
    """Return the `trizone keys` command for the run's table, or "" if that command could not find the table."""
    folder = run.plan.cluster
    if folder is None or not run.keeps_table:
        return ""
    region = "" if run.table_region == region_in(folder, "") else f" --region {run.table_region}"
    return f"{TRIZONE} keys {run.plan.table}{region}{folder.option}"

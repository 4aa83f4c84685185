"""The options and arguments of the `trizone load` commands."""

from pathlib import Path
from typing import Annotated

import typer

from load.workload import RECORDS_MAX

CLIENTS_MAX, WORKERS_MAX = 10_000, 256
# The duration is limited because a result stores and plots a row for each second and operation.
SECONDS_MAX = 7200

WorkloadArgument = Annotated[
    str, typer.Argument(metavar="WORKLOAD|FILE", help="Name of a built-in workload, or path of a workload file.")
]
SecondsOption = Annotated[
    float, typer.Option("--seconds", "-s", min=1, max=SECONDS_MAX, help="Duration of the measurement in seconds.")
]
WarmupOption = Annotated[
    float, typer.Option("--warmup", min=0, max=3600, help="Warm-up time in seconds, excluded from the results.")
]
ClientsOption = Annotated[
    int, typer.Option("--clients", "-c", min=1, max=CLIENTS_MAX, help="Maximum number of operations in flight.")
]
WorkersOption = Annotated[
    int | None,
    typer.Option("--workers", min=1, max=WORKERS_MAX, help="Number of worker processes (default: half the CPU cores)."),
]
RateOption = Annotated[
    float | None,
    typer.Option("--rate", min=0.1, help="Operations per second, sent in an open loop (default: closed loop)."),
]
RecordsOption = Annotated[
    int | None,
    typer.Option(
        "--records",
        min=1,
        max=RECORDS_MAX,
        help="Number of items to write before the run (default: set by the workload).",
    ),
]
KeysOption = Annotated[
    str | None,
    typer.Option(
        "--keys", help="Key distribution: uniform, zipfian, latest, hotspot or hotkey (default: set by the workload)."
    ),
]
HotItemsOption = Annotated[
    list[float] | None,
    typer.Option(
        "--hot-items",
        min=0.000001,
        max=1,
        help="Fraction of items that are hot. Repeat the option to step through several values in one run.",
    ),
]
HotShareOption = Annotated[
    float | None,
    typer.Option("--hot-share", min=0, max=1, help="Fraction of operations that go to the hot key or the hot items."),
]
ConsistentOption = Annotated[bool, typer.Option("--consistent", help="Make all reads strongly consistent.")]
VerifyOption = Annotated[
    bool, typer.Option("--verify", help="Read all items back after the run and check for lost writes.")
]
ViaOption = Annotated[str, typer.Option("--via", help="Client type: http (DynamoDB API) or sdk (Trizone SDK).")]
EndpointOption = Annotated[
    list[str] | None,
    typer.Option(
        "--endpoint", help="DynamoDB endpoint, such as http://127.0.0.1:8000 (default: the cluster's routers)."
    ),
]
RegionOption = Annotated[str, typer.Option("--region", help="Region to sign requests for.")]
SignOption = Annotated[
    bool,
    typer.Option(
        "--sign",
        help="Sign requests with your AWS credentials, not a secure cluster's root key. Always on for AWS endpoints.",
    ),
]
TableOption = Annotated[
    str | None,
    typer.Option(
        "--table", help="Table to use and keep. It may hold only load tests' items (default: a temporary one)."
    ),
]
KeepOption = Annotated[bool, typer.Option("--keep", help="Keep the temporary table, even if it was not throttled.")]
SeedOption = Annotated[
    int | None, typer.Option("--seed", min=0, help="Seed for keys and operations (default: random).")
]
ReportOption = Annotated[
    Path | None, typer.Option("--report", help="Directory for the results (default: a new one in load-reports).")
]
ResultArgument = Annotated[Path, typer.Argument(metavar="RESULT.json", help="Result file or directory of a run.")]
FirstArgument = Annotated[
    Path, typer.Argument(metavar="FIRST.json", help="Result file or directory of the baseline run.")
]
SecondArgument = Annotated[
    Path, typer.Argument(metavar="SECOND.json", help="Result file or directory of the run to compare.")
]
PageOption = Annotated[
    Path | None, typer.Option("--report", help="Path of an HTML report to write, with charts of both runs.")
]

"""Options that are shared by the commands that start a cluster."""

from contextlib import suppress
from pathlib import Path
from typing import Annotated
from urllib.parse import urlsplit

import typer

from local.start.options import Durability


def _checked_url(url: str | None) -> str | None:
    with suppress(ValueError):
        if url is None or ((parts := urlsplit(url)).scheme in ("http", "https") and parts.hostname and parts.port != 0):
            return url
    raise typer.BadParameter("expected a URL such as http://localhost:4566")


OtherServicesOption = Annotated[
    str | None,
    typer.Option(metavar="URL", callback=_checked_url, help="Send AWS services other than DynamoDB to this emulator."),
]
AllowHostsOption = Annotated[
    list[str] | None,
    typer.Option(metavar="A,B", help="Hosts to which reruns and replays may send messages, or `*` for all."),
]
TemporaryConfigOption = Annotated[
    Path | None, typer.Option("--config", help="Settings file (default: the built-in settings).")
]
TemporaryPortOption = Annotated[
    int, typer.Option("--http-port", min=0, max=65535, help="The router's HTTP port; 0 selects a free one.")
]
TemporarySecureOption = Annotated[
    bool, typer.Option("--secure", help="Enable TLS, access control and encryption at rest.")
]
TemporaryDaxOption = Annotated[bool, typer.Option("--dax", help="Add a DAX cache node in each AZ.")]
AccountOption = Annotated[
    str | None,
    typer.Option("--account-id", metavar="ID", help="AWS account in the ARNs of a new cluster (default: 12 zeros)."),
]
ControlPortOption = Annotated[
    int,
    typer.Option(
        "--control-port", min=0, max=65535, help="Port of a temporary cluster's control API; 0 selects a free one."
    ),
]
RegionsOption = Annotated[
    list[str] | None,
    typer.Option("--regions", metavar="A,B", help="Regions to start, each as a connected cluster. Can be repeated."),
]
ReadErrorRateOption = Annotated[
    float | None, typer.Option(min=0, max=1, help="Throttle this share of item reads, until `trizone fault clear`.")
]
WriteErrorRateOption = Annotated[
    float | None, typer.Option(min=0, max=1, help="Throttle this share of item writes, until `trizone fault clear`.")
]
SeedOption = Annotated[
    list[Path] | None,
    typer.Option(
        "--seed",
        metavar="PATH",
        help="File or directory with tables and items to create at the start: CloudFormation, SAM, Terraform,"
        " serverless.yml, a jest-dynamodb or jest-dynalite configuration saved as JSON, and more. Can be repeated.",
        show_default=False,
    ),
]
SeedParameterOption = Annotated[
    list[str] | None,
    typer.Option(
        "--seed-parameter",
        metavar="NAME=VALUE",
        help="Value of a parameter or variable in the seed's files, or of AWS::StackName. Can be repeated.",
        show_default=False,
    ),
]
PartitionsOption = Annotated[
    int | None,
    typer.Option("--partitions", min=1, max=1024, help="Number of partitions of a temporary cluster (default: 1)."),
]
DurabilityOption = Annotated[
    Durability | None,
    typer.Option("--durability", help="Whether a temporary cluster syncs writes to disk (default: os, no syncs)."),
]

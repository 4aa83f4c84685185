"""`trizone doctor`: find problems with the installation or a data directory, and suggest fixes.

Every check is reported separately. The exit code is 1 if there is a problem, and 0 if there are at most warnings.
"""

from collections import Counter
from collections.abc import Iterator
from dataclasses import asdict
from pathlib import Path
from typing import Annotated

import orjson
import typer
from rich.markup import escape

from cli.console import out, say, show
from cli.inspection.condition import check_folder, port_finding
from cli.inspection.encryption import check_encryption
from cli.inspection.findings import DoctorFinding, Level, good
from cli.inspection.installation import check_installation
from cli.inspection.machine import check_machine
from cli.inspection.security import check_security
from cli.options import JsonOption
from local.base.errors import EXIT_FAILED, CommandError
from local.base.invocation import DATA_VARIABLE
from local.base.processes import ProcessTable, usable_cores
from local.data_dir.folder import DEFAULT_FOLDER, ClusterFolder
from local.settings.config_file import DEFAULT_CONFIG, config_option, settings_to_start
from local.settings.ports import is_free
from runtime.clock import SystemClock
from runtime.plurals import counted
from topology.settings.cluster import ClusterSettings

_COLOURS = {Level.OK: "green", Level.WARNING: "yellow", Level.PROBLEM: "bold red"}
_ABOUT_WIDTH = 12
# The number of nodes to assume if no settings can be read.
DEFAULT_NODE_COUNT = 3


def doctor(
    data: Annotated[
        Path,
        typer.Option(
            "--data", envvar=DATA_VARIABLE, help="Data directory of the cluster. It does not have to exist yet."
        ),
    ] = DEFAULT_FOLDER,
    config: Annotated[
        Path, typer.Option("--config", help="Settings file to check if the cluster has never been started.")
    ] = DEFAULT_CONFIG,
    as_json: JsonOption = False,
) -> None:
    """Check the installation, the machine and a data directory for problems.

    The exit code is 1 if a problem is found. Warnings do not affect it.

    Example: trizone doctor
    Example: trizone doctor --data other --json
    """
    found = []
    for finding in _check(ClusterFolder(data), config):
        found.append(finding)
        if not as_json:
            _show(finding)
    counts = Counter(finding.level for finding in found)
    if as_json:
        document = {"problems": counts[Level.PROBLEM], "warnings": counts[Level.WARNING]}
        findings = [asdict(finding) for finding in found]
        typer.echo(orjson.dumps(document | {"findings": findings}, option=orjson.OPT_INDENT_2).decode())
    else:
        warnings, problems = counted(counts[Level.WARNING], "warning"), counted(counts[Level.PROBLEM], "problem")
        say(f"{counted(len(found), 'check')}, {warnings}, {problems}")
    if counts[Level.PROBLEM]:
        raise typer.Exit(EXIT_FAILED)


def _check(folder: ClusterFolder, config: Path) -> Iterator[DoctorFinding]:
    folder.require_one_cluster()
    yield from check_installation()
    settings = _settings(folder, config)
    nodes = len(settings.nodes) if settings else DEFAULT_NODE_COUNT
    yield from check_machine(folder.path, nodes, usable_cores(), SystemClock())
    if settings is not None:
        running = frozenset(record.name for record in ProcessTable(folder.run_path).live(settings.zones))
        # The ports of remote nodes are not on this machine, so skip them.
        running |= {node.id for node in folder.members().remote_nodes}
        option = folder.up_option if folder.exists else config_option(config) + folder.option
        yield port_finding(settings, running, is_free, is_new=not folder.exists, option=option)
    if folder.path.exists():
        yield from check_folder(folder)
    else:
        yield good("data", f"{folder.path} does not exist yet")
    if settings is not None:
        yield from check_encryption(folder, settings)
        yield from check_security(settings, (folder.regions_root or folder).option)


def _settings(folder: ClusterFolder, config: Path) -> ClusterSettings | None:
    """Return the directory's settings, or those in `config` for a new cluster. None if they cannot be read."""
    try:
        return folder.settings() if folder.exists else settings_to_start(config)
    except CommandError:
        return None


def _show(finding: DoctorFinding) -> None:
    word = f"[{_COLOURS[finding.level]}]{finding.level.value:<8}[/]"
    show(out, f"{word} {escape(finding.about):<{_ABOUT_WIDTH}} {escape(finding.text)}", soft_wrap=True)
    if finding.advice:
        show(out, f"{'':8} {'next:':>{_ABOUT_WIDTH}} {escape(finding.advice)}", soft_wrap=True)

"""`trizone fault`: inject and clear link, disk, clock and request faults in a running cluster.

Invariants: every fault except a kill expires automatically (`--for`). A link is cut at both ends, so a restarted node
stays cut off. If a request to one node fails, the error is printed and the other nodes still get theirs.
"""

from __future__ import annotations

import inspect
import json
import math
import secrets
from collections.abc import Callable, Iterable, Iterator
from contextlib import closing, contextmanager
from functools import partial
from pathlib import Path
from typing import Annotated, Any

import typer
from rich.markup import escape
from rich.table import Table
from typer.core import TyperCommand, TyperGroup

from cli.completion import complete_az, complete_node, complete_process
from cli.console import note, out, say, show
from cli.options import DataOption, JsonOption
from local.base.errors import CommandError, unknown_name, usage_error
from local.base.invocation import TRIZONE
from local.clients.faults import FaultClient, FaultError
from local.clients.request_faults import RequestFaults
from local.data_dir.folder import DEFAULT_FOLDER, ClusterFolder
from local.status.member_discovery import current_settings
from runtime.listening import reachable_host
from topology.base.addresses import join_address
from topology.base.faults import (
    FAULTS,
    Arguments,
    Fault,
    InvalidFault,
    Parameter,
    find_fault,
    parameter_name,
    request_rule,
)
from topology.settings.certificates import operator_certificates
from topology.settings.cluster import ClusterSettings


class _FaultGroup(TyperGroup):
    """Accepts every spelling of a fault's name, and lists the right names after a wrong one."""

    def resolve_command(self, ctx: Any, args: list[str]) -> Any:
        if args[0] in ("list", "clear") or ctx.resilient_parsing:
            return super().resolve_command(ctx, args)
        with _usage_errors():
            return super().resolve_command(ctx, [find_fault(args[0]).name, *args[1:]])


class _FaultCommand(TyperCommand):
    def parse_args(self, ctx: Any, args: list[str]) -> list[str]:
        try:
            return super().parse_args(ctx, args)
        except Exception as error:
            # Typer does not export the class of the error for an unknown option, which lists only similar ones.
            if hasattr(error, "possibilities"):
                error.possibilities = [name for option in self.params for name in option.opts if name.startswith("--")]
            raise


fault = typer.Typer(
    cls=_FaultGroup,
    no_args_is_help=True,
    help="Inject faults (requires `trizone up --fault-injection`).",
    context_settings={"token_normalize_func": lambda option: parameter_name(option).replace("_", "-")},
)
_keyword = partial(inspect.Parameter, kind=inspect.Parameter.KEYWORD_ONLY)
_OneWayOption = Annotated[bool, typer.Option("--one-way", help="Same as --direction out.")]


@contextmanager
def _usage_errors() -> Iterator[None]:
    try:
        yield
    except InvalidFault as error:
        raise usage_error(str(error), "see docs/reference/faults.md") from error


class _Cluster:
    """Sends fault rules to the nodes of one data directory."""

    def __init__(self, data: Path) -> None:
        folder = ClusterFolder(data)
        self.settings: ClusterSettings = current_settings(folder)
        self.nodes = {node.id: join_address(reachable_host(node.host), node.port) for node in self.settings.nodes}
        self._option = folder.option
        self._token = folder.fault_token()
        self._certificates = operator_certificates(folder.settings())

    def inject(self, kind: Fault, values: Arguments) -> None:
        """Add a fault to the nodes' active rules. Raises InvalidFault, or CommandError if no node accepted it."""
        rule_id = kind.zone_rule_id(values, self.settings.zones) or secrets.token_hex(4)
        zones = {node.id: node.az for node in self.settings.nodes}
        rules = kind.rules(values, zones, self.settings.routing_zones, rule_id)

        def add(name: str, client: FaultClient) -> None:
            new = {rule.id for rule in rules[name]}
            for active in client.set(rules[name], keep=True).faults:
                if active.rule.machine.kill:
                    say(f"{name} is killing itself; restart it with: {TRIZONE} start {name}{self._option}")
                elif active.rule.id in new:
                    say(f"{name}: {active.text} (expires in {math.ceil(active.ms_left / 1000)} s)")

        self.each(rules, add)
        if kind.name != "kill":
            say(f"clear it with: {TRIZONE} fault clear{self._option}")

    def each(self, names: Iterable[str], act: Callable[[str, FaultClient], None]) -> None:
        """Call `act` for each node. Raises the last error if the call failed for every node."""
        failed: list[FaultError] = []
        wanted = list(names)
        for name in wanted:
            with FaultClient(self.nodes[name], self._token, self._certificates) as client:
                try:
                    act(name, client)
                except FaultError as error:
                    failed.append(error)
                    note(f"{name}: request failed: {error}")
        if failed and len(failed) == len(wanted):
            raise failed[-1]


def _add_command(kind: Fault) -> None:
    """Add the command for one row of the table of faults."""

    def command(*, data: Path, one_way: bool = False, **given: Any) -> None:
        with _usage_errors():
            if one_way and given["direction"] == "in":
                raise InvalidFault("--one-way contradicts --direction in")
            values = kind.checked(given | {"direction": "out"} if one_way else given)
            if kind.victims == "requests":
                _add_request_rule(ClusterFolder(data), values)
            else:
                _Cluster(data).inject(kind, values)

    parameters = [_declaration(kind, parameter) for parameter in kind.parameters]
    if kind.victims == "links":
        parameters.append(_keyword("one_way", annotation=_OneWayOption, default=False))
    parameters.append(_keyword("data", annotation=DataOption, default=DEFAULT_FOLDER))
    command.__signature__ = inspect.Signature(parameters)  # type: ignore[attr-defined]
    text = f"{kind.description}\n\nExample: trizone fault {kind.name} {kind.example}"
    fault.command(kind.name, cls=_FaultCommand, help=text)(command)


def _declaration(kind: Fault, parameter: Parameter) -> inspect.Parameter:
    """Declare a parameter for typer. The victims and the kind of a request fault are positional."""
    name, text = parameter.name, parameter.description
    if name in ("victim", "to", "kind"):
        text += f" It is {parameter.expected}." if parameter.choices else ""
        complete = {"links": _complete_end, "requests": None}.get(kind.victims, complete_node)
        info = typer.Argument(metavar=name.upper(), help=text, autocompletion=complete)
    else:
        info = typer.Option(f"--{name.replace('_', '-')}", min=parameter.minimum, max=parameter.maximum, help=text)
    annotation = Annotated[str if name == "kind" else parameter.annotation, info]  # type: ignore[valid-type]
    default = inspect.Parameter.empty if parameter.is_required else parameter.default
    return _keyword("seconds" if name == "for" else name, annotation=annotation, default=default)


def _complete_end(context: typer.Context, incomplete: str) -> list[str]:
    return [*complete_process(context, incomplete), *complete_az(context, incomplete)]


for _kind in FAULTS:
    _add_command(_kind)


def _add_request_rule(folder: ClusterFolder, values: Arguments) -> None:
    with closing(RequestFaults(folder)) as faults:
        rule_id = faults.add(request_rule(values))
    say(f"{rule_id}: {values['kind']} (expires in {math.ceil(values['for'])} s)")
    regions, region = folder.regions(), values["region"]
    for one in [regions[region]] if region in regions else regions.values() or [folder]:
        say(f"clear it with: {TRIZONE} fault clear{one.option}")


def _on_routers(data: Path, act: Callable[[RequestFaults], object]) -> None:
    """Call `act` on the routers' request rules. Errors are only printed, so that node faults are still handled."""
    try:
        with closing(RequestFaults(ClusterFolder(data))) as faults:
            act(faults)
    except CommandError as error:
        note(f"rules for requests: {error}")


@fault.command("list")
def list_faults(
    data: DataOption = DEFAULT_FOLDER,
    as_json: JsonOption = False,
) -> None:
    """List the active faults and when they expire.

    Example: trizone fault list
    """
    cluster = _Cluster(data)
    found: list[dict[str, Any]] = []

    def add(name: str, client: FaultClient) -> None:
        for active in client.describe().faults:
            found.append({"node": name, "id": active.rule.id, "fault": active.text, "heals_in_ms": active.ms_left})

    def add_rules(faults: RequestFaults) -> None:
        for rule in faults.describe():
            text = f"{rule['text']} ({rule['injections']} injected)"
            found.append({"node": rule["router"], "id": rule["id"], "fault": text, "heals_in_ms": rule["ms_left"]})

    cluster.each(cluster.nodes, add)
    _on_routers(data, add_rules)
    if as_json:
        typer.echo(json.dumps(found, indent=2))
        return
    table = Table(title="active faults", title_justify="left", header_style="bold")
    for heading in ("node", "id", "fault", "expires in (s)"):
        table.add_column(heading, justify="right" if heading.startswith("expires") else "left")
    for one in found:
        table.add_row(one["node"], escape(one["id"]), escape(one["fault"]), f"{one['heals_in_ms'] / 1000:.1f}")
    show(out, table) if table.row_count else say("no active faults")


@fault.command()
def clear(
    nodes: Annotated[
        list[str] | None,
        typer.Argument(metavar="[NODE]...", help="Nodes to clear (default: all nodes).", autocompletion=complete_node),
    ] = None,
    data: DataOption = DEFAULT_FOLDER,
) -> None:
    """Clear all active faults. Without NODE, this includes the rules for requests.

    Example: trizone fault clear
    """
    cluster = _Cluster(data)
    if unknown := [name for name in nodes or () if name not in cluster.nodes]:
        raise unknown_name("node", unknown[0], cluster.nodes)
    healed: list[str] = []

    def heal(name: str, client: FaultClient) -> None:
        client.clear()
        healed.append(name)

    cluster.each(nodes or cluster.nodes, heal)
    if not nodes:
        _on_routers(data, RequestFaults.clear)
    say(f"cleared faults on: {', '.join(healed)}")

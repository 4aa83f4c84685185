"""`trizone fault`: inject, list and heal faults in a running cluster.

Invariants: every fault in a node expires automatically (`--for`), except a kill. A link is cut at both ends, so a
restarted node stays cut off. If a request to one node fails, the error is printed and the other nodes still get theirs.
"""

import inspect
import json
import secrets
import signal
from collections.abc import Iterator, Sequence
from contextlib import closing, contextmanager
from functools import partial
from itertools import product
from pathlib import Path
from typing import Annotated, Any

import typer
from typer.core import TyperCommand, TyperGroup

from cli.completion import complete_az, complete_node, complete_process
from cli.console import note, say
from cli.options import DataOption, JsonOption
from local.base.errors import CommandError, InterruptedByUser, unknown_name, usage_error
from local.base.invocation import TRIZONE
from local.base.processes import ProcessRecord, ProcessTable, send, wait_for_end
from local.base.signals import StopRequests
from local.clients.faults import FaultError
from local.clients.request_faults import RequestFaults
from local.data_dir.folder import DEFAULT_FOLDER, ClusterFolder
from local.status.faults import fault_client
from local.status.inspection import Inspection, inspect_cluster
from local.status.member_discovery import current_settings
from local.supervision.healing import Healer
from runtime.clock import SystemClock
from runtime.json_type import Json
from runtime.pauses import Pause, pause_of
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
from topology.status.fault_links import Network
from topology.status.faults import OUTAGES, ActiveFault, outage, request_faults, rule_faults
from wire.fault_rules import RulesByNode
from wire.faults_pb2 import ActiveFault as ActiveRule

OUTAGE_WAIT_S = 5.0
OUTAGE_POLL_S = 0.02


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
    help="Inject, list and heal faults.\n\nInjecting requires `trizone up --fault-injection`.",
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


def _inject(folder: ClusterFolder, kind: Fault, values: Arguments) -> None:
    """Add a fault to the nodes' active rules. Raises InvalidFault, or CommandError if no node accepted it."""
    settings = current_settings(folder)
    folder.fault_token()  # Fails if fault injection is off.
    rule_id = kind.zone_rule_id(values, settings.zones) or secrets.token_hex(4)
    network = Network({node.id: node.az for node in settings.nodes}, settings.routing_zones)
    rules = kind.rules(values, network.nodes, network.routers, rule_id)
    local = {record.name: record for record in ProcessTable(folder.run_path).live(rules)}
    accepted: dict[str, list[ActiveRule]] = {}
    failed: list[FaultError] = []
    for node in (node for node in settings.nodes if node.id in rules):
        if kind.name == "kill" and node.id in local and pause_of(local[node.id].pid):
            send(local[node.id], signal.SIGKILL)
            accepted[node.id] = []
            continue
        new = {rule.id for rule in rules[node.id]}
        with fault_client(folder, node.address) as client:
            try:
                accepted[node.id] = [one for one in client.set(rules[node.id], keep=True).faults if one.rule.id in new]
            except FaultError as error:
                failed.append(error)
                note(f"{node.id}: request failed: {error}")
    if not accepted:
        raise failed[-1]
    faults = list(rule_faults(network, accepted))
    if kind.name in ("kill", *OUTAGES):
        _await_outage([local[name] for name in accepted if name in local], kind.name, rules)
        pause = Pause(kind.name, next(iter(rules.values()))[0].ttl_ms) if kind.name in OUTAGES else None
        faults = [outage("node", name, pause, is_silent=False) for name in accepted]
    for one in faults:
        say(one.line)
    if kind.name == "kill":
        say(f"restart it with: {' && '.join(folder.command(f'start {name}') for name in accepted)}")
    else:
        say(f"clear it with: {folder.command('fault clear')}")


def _await_outage(records: Sequence[ProcessRecord], kind: str, rules: RulesByNode) -> None:
    """Wait until the nodes have died or paused, which they do after responding, so that the next command sees it."""
    # A short pause can be over between two checks.
    until_s = SystemClock.monotonic() + min(OUTAGE_WAIT_S, *(some[0].ttl_ms / 1000 for some in rules.values()))
    for record in records:
        while SystemClock.monotonic() < until_s and record.is_alive and (kind == "kill" or not pause_of(record.pid)):
            wait_for_end([record], OUTAGE_POLL_S)


def _add_command(kind: Fault) -> None:
    """Add the command for one row of the table of faults."""

    def command(*, data: Path, one_way: bool = False, **given: Any) -> None:
        with _usage_errors():
            if one_way and given["direction"] == "in":
                raise InvalidFault("--one-way contradicts --direction in")
            if sides := given.get("only"):
                given["only"] = sides[0] if len(set(sides)) == 1 else "all"
            values = kind.checked(given | {"direction": "out"} if one_way else given)
            if kind.victims == "requests":
                _add_request_rule(ClusterFolder(data), values, given["region"] or ())
            else:
                _inject(ClusterFolder(data), kind, values)

    parameters = [_declaration(kind, parameter) for parameter in kind.parameters]
    if kind.victims == "links":
        parameters.append(_keyword("one_way", annotation=_OneWayOption, default=False))
    parameters.append(_keyword("data", annotation=DataOption, default=DEFAULT_FOLDER))
    command.__signature__ = inspect.Signature(parameters)  # type: ignore[attr-defined]
    # typer prefers these to the annotations in the signature.
    command.__annotations__ = {parameter.name: parameter.annotation for parameter in parameters}
    text = f"{kind.description}\n\nExample: trizone fault {kind.name} {kind.example}"
    fault.command(kind.name, cls=_FaultCommand, help=text)(command)


def _declaration(kind: Fault, parameter: Parameter) -> inspect.Parameter:
    """Declare a parameter for typer. The victims and the kind of a request fault are positional."""
    name, text, value_type, default = parameter.name, parameter.description, parameter.annotation, parameter.default
    metavar = None
    if parameter.is_repeatable or name == "only":
        metavar = "|".join(parameter.choices) or "NAME"
        text, value_type, default = f"{text} Can be repeated.", list[value_type] | None, None  # type: ignore[valid-type]
    if name in ("victim", "to", "kind"):
        text += f" It is {parameter.expected}." if parameter.choices else ""
        complete = {"links": _complete_end, "requests": None}.get(kind.victims, complete_node)
        info = typer.Argument(metavar=name.upper(), help=text, autocompletion=complete)
    else:
        flag = f"--{name.replace('_', '-')}"
        info = typer.Option(flag, min=parameter.minimum, max=parameter.maximum, metavar=metavar, help=text)
    annotation = Annotated[str if name == "kind" else value_type, info]  # type: ignore[valid-type]
    default = inspect.Parameter.empty if parameter.is_required else default
    return _keyword("seconds" if name == "for" else name, annotation=annotation, default=default)


def _complete_end(context: typer.Context, incomplete: str) -> list[str]:
    return [*complete_process(context, incomplete), *complete_az(context, incomplete)]


for _kind in FAULTS:
    _add_command(_kind)


def _add_request_rule(folder: ClusterFolder, values: Arguments, regions: Sequence[str]) -> None:
    with closing(RequestFaults(folder)) as faults:
        rule_id = faults.add(request_rule(values))
    rules = {router: response["rules"] for router, response in faults.added.items()}
    for one in (one for one in request_faults(rules) if one.id == rule_id):
        say(_in_region(", ".join(regions) if folder.regions() else "", one.line))
    say(f"clear it with: {folder.command('fault clear')}")


def _inspect(root: ClusterFolder) -> list[tuple[str, ClusterFolder, Inspection]]:
    """Query the cluster of each region, which is "" without regions. Raises CommandError if nothing is running."""
    found = [(region, folder, inspect_cluster(folder)) for region, folder in (root.regions() or {"": root}).items()]
    if all(seen.status.is_stopped for _, _, seen in found):
        raise CommandError("the cluster is not running", hint=f"{TRIZONE} up{root.up_option}")
    return found


def _in_region(region: str, text: str) -> str:
    return f"{region}: {text}" if region else text


@fault.command("list")
def list_faults(data: DataOption = DEFAULT_FOLDER, as_json: JsonOption = False) -> None:
    """List the active faults, with the time that each has left.

    The list includes processes that are down or paused, request faults, and the delays of replicas, indexes, streams
    and links between regions.

    Example: trizone fault list
    """
    found = _inspect(ClusterFolder(data))
    faults = [(region, one) for region, _, seen in found for one in seen.report.faults]
    gaps = [_in_region(region, gap) for region, _, seen in found for gap in seen.report.gaps]
    if as_json:
        typer.echo(json.dumps([row for region, one in faults for row in _rows(region, one)], indent=2))
    else:
        for line in [_in_region(region, one.line) for region, one in faults] or ([] if gaps else ["no active faults"]):
            say(line)
    for gap in gaps:
        note(f"warning: {gap}")


def _rows(region: str, found: ActiveFault) -> Iterator[Json]:
    """Yield a row for each rule of a fault, or one row if it has none."""
    process = found.processes[0] if found.kind in OUTAGES else ""
    for node, rule_id, text, ms_left in found.parts or [(process, found.id, found.text, found.ms_left)]:
        row = {"node": node, "id": rule_id, "fault": text, "heals_in_ms": ms_left}
        yield row | {"kind": found.kind, "text": found.text} | ({"region": region} if region else {})


@fault.command()
def clear(
    nodes: Annotated[
        list[str] | None,
        typer.Argument(metavar="[NODE]...", help="Heal only these nodes.", autocompletion=complete_node),
    ] = None,
    data: DataOption = DEFAULT_FOLDER,
) -> None:
    """Heal every fault that `trizone fault list` shows.

    Processes on this machine that are paused or down are resumed or started. The exit code is 1 if a fault remains.

    Example: trizone fault clear
    """
    root = ClusterFolder(data)
    if nodes:
        root.require_one_cluster()
    found = _inspect(root)
    known = [node.id for node in found[0][2].status.nodes]
    if unknown := [name for name in nodes or () if name not in known]:
        raise unknown_name("node", unknown[0], known)
    with StopRequests() as stops:
        healers = {region: Healer(folder, seen, nodes or (), stops) for region, folder, seen in found}
        # A link between regions can be healed only while both regions are running.
        for step, healer in product((Healer.heal_processes, Healer.heal_delays), healers.values()):
            step(healer)
            if stops.take():
                raise InterruptedByUser
    for region, healer in healers.items():
        for text in healer.healed():
            say(_in_region(region, f"healed: {text}"))
        if healer.cleared:
            say(_in_region(region, f"cleared faults on: {', '.join(healer.cleared)}"))
    if failures := [_in_region(region, text) for region, healer in healers.items() for text in healer.failures()]:
        raise CommandError("\n  ".join(["could not heal everything:", *failures]), hint=root.command("status"))
    if not any(healer.healed() or healer.cleared for healer in healers.values()):
        say("no active faults")

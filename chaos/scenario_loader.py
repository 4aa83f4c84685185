"""Loads scenario files, and reports each error with its line number.

The loader rejects any scenario that could not run.
"""

from collections.abc import Sequence
from pathlib import Path
from typing import Any

from pydantic import ValidationError
from pydantic_core import ErrorDetails

from chaos import victims
from chaos.faults.base import ChaosFault
from chaos.faults.membership import REPLACE_AFTER_MS_MAX, AddNode, LoseNode, RemoveNode
from chaos.faults.regions import KillRegion
from chaos.faults.registry import class_of
from chaos.rehearsal import StartingCluster, impossible_faults
from chaos.scenario import Scenario
from chaos.targets.local import ROUTERS
from chaos.targets.roster import members_of
from local.settings.region_layout import REGIONS_MAX
from runtime.files import read_limited
from testbed.harness.settings import settings_text
from topology.settings.cluster import ClusterSettings, MembershipSettings
from topology.settings.error_messages import model_error_reason
from topology.settings.loader import SettingsError, load_settings
from topology.settings.yaml_lines import Document, InvalidFile, Problem, parse
from topology.settings.yaml_lines import Path as KeyPath

FOLDER = Path(__file__).with_name("scenarios")
ADDED_NODES_MAX = 200
# The sections of cluster.yaml that a scenario may override. The target defines the processes and their addresses.
SETTINGS = frozenset(ClusterSettings.model_fields) - {"cluster", "nodes", "routers"}


class ScenarioError(InvalidFile):
    """An invalid scenario file."""


def load(text: str | bytes, source: str, cluster: StartingCluster | None = None) -> Scenario:
    """Parse and validate a scenario. `source` names the file in error messages. `cluster` defaults to a local one.

    Raises ScenarioError with all the problems that were found.
    """
    document = parse(text)
    problems = list(document.problems)
    if not isinstance(document.value, dict):
        problems = problems or [Problem(1, (), "expected a mapping of name, about, seconds, workload, faults, expect")]
        raise ScenarioError(source, problems)
    given = dict(document.value)
    faults, fault_problems = _faults(document, given.get("faults") or ())
    problems += fault_problems
    given["faults"] = ()
    # A workload with an empty value, such as `eventual:`, uses its defaults.
    if isinstance(given.get("workload"), dict):
        given["workload"] = {name: {} if part is None else part for name, part in given["workload"].items()}
    scenario = None
    try:
        scenario = Scenario.model_validate(given)
    except ValidationError as error:
        problems += [_problem(document, Scenario, details, ()) for details in error.errors(include_url=False)]
    if scenario is not None:
        scenario = scenario.model_copy(update={"faults": tuple(faults)})
        problems += _relations(document, scenario) + _regions(document, scenario) + _requests(document, scenario)
        if not problems:
            problems = _membership(document, scenario) + _hot_partition(document, scenario)
            problems = problems or _impossible_faults(document, scenario, cluster)
    if scenario is None or problems:
        raise ScenarioError(source, problems)
    return scenario


def load_file(path: Path, cluster: StartingCluster | None = None) -> Scenario:
    """Read a scenario file. Raises ScenarioError or OSError."""
    return load(read_limited(path), str(path), cluster)


def names() -> list[str]:
    return sorted(path.stem for path in FOLDER.glob("*.yaml"))


def _faults(document: Document, given: Any) -> tuple[list[ChaosFault], list[Problem]]:
    if not isinstance(given, list | tuple):
        return [], [Problem(document.line_of(("faults",)), ("faults",), "must be a list")]
    made: list[ChaosFault] = []
    problems: list[Problem] = []
    for number, values in enumerate(given):
        path: KeyPath = ("faults", number)
        line = document.line_of(path)
        type_name = values.get("fault") if isinstance(values, dict) else None
        try:
            fault = (kind := class_of(type_name)).model_validate(values)
        except ValidationError as error:
            problems += [_problem(document, kind, details, path) for details in error.errors()]
            continue
        except ValueError as error:
            problems.append(Problem(line, path, str(error)))
            continue
        made.append(fault)
        if fault.needs_duration and fault.for_ is None:
            problems.append(Problem(line, path, "`for:` is required; set it to the fault's duration in seconds"))
        if fault.is_permanent and fault.for_ is not None:
            reason = f"{type_name} is never undone and ends by itself; remove `for:`"
            problems.append(Problem(document.line_of((*path, "for")), (*path, "for"), reason))
        if fault.times > 1 and fault.every is None:
            problems.append(Problem(line, path, "`times:` requires `every:`, the interval in seconds"))
    return made, problems


def _relations(document: Document, scenario: Scenario) -> list[Problem]:
    problems = []
    labels = [fault.name for fault in scenario.faults]
    for number, fault in enumerate(scenario.faults):
        path: KeyPath = ("faults", number)
        if fault.name and fault.name in labels[:number]:
            problems.append(Problem(document.line_of(path), path, f"duplicate fault name {fault.name!r}"))
        problems += [Problem(document.line_of(path), path, reason) for reason in _wrong_victims(fault, labels[:number])]
        last_s = fault.at.high + (fault.times - 1) * (fault.every.high if fault.every else 0)
        if last_s > scenario.seconds:
            reason = f"the fault can start as late as {last_s:g} s, but the scenario ends at {scenario.seconds:g} s"
            problems.append(Problem(document.line_of(path), path, reason))
    expect = scenario.expect
    for section, keys in (("node_exits", expect.node_exits), ("rebuilt", expect.rebuilt), ("effects", expect.effects)):
        for key in keys:
            if key not in labels:
                where = ("expect", section)
                problems.append(Problem(document.line_of(where), where, f"no fault is named {key!r}"))
    if (expect.locked_ms or expect.recovered_transactions) and not scenario.workload.transfers:
        problems.append(
            Problem(document.line_of(("expect",)), ("expect",), "only transfers lock items; add `transfers:`")
        )
    problems += _settings(document, scenario.settings)
    if scenario.needs_containers and scenario.needs_local:
        reason = "cannot combine faults that require containers with faults or workloads that require local processes"
        problems.append(Problem(document.line_of(("faults",)), ("faults",), reason))
    if scenario.workload.eventual and not scenario.workload.registers:
        path = ("workload", "eventual")
        problems.append(Problem(document.line_of(path), path, "this workload reads the registers; add `registers:`"))
    if scenario.workload.backups and not scenario.workload.transfers:
        path = ("workload", "backups")
        problems.append(Problem(document.line_of(path), path, "backups are checked by bank totals; add `transfers:`"))
    if scenario.workload.everything and not (scenario.workload.regions and scenario.workload.backups):
        path = ("workload", "everything")
        problems.append(Problem(document.line_of(path), path, "this workload also requires `regions:` and `backups:`"))
    return problems


def _regions(document: Document, scenario: Scenario) -> list[Problem]:
    spec = scenario.workload.regions
    known = spec.names if spec else ()
    wrong: list[tuple[KeyPath, str]] = [
        (("faults", number), f"region {part.region!r} is not listed in `workload.regions.names`")
        for number, fault in enumerate(scenario.faults)
        for part in fault.parts
        if isinstance(part, KillRegion) and part.region not in known
    ]
    if spec and not 2 <= len(set(known)) == len(known) <= REGIONS_MAX:
        wrong.append((("workload", "regions", "names"), f"expected 2 to {REGIONS_MAX} distinct regions"))
    if spec and scenario.workload.encryption:
        wrong.append((("workload", "encryption"), "cannot change the keys of a global table; remove `regions:`"))
    if spec and scenario.workload.streams:
        wrong.append((("workload", "streams"), "disables the stream that `regions:` needs; remove one of the two"))
    return [Problem(document.line_of(path), path, reason) for path, reason in wrong]


def _requests(document: Document, scenario: Scenario) -> list[Problem]:
    """Find the faults for requests that could not work, or that a workload would mistake for a defect."""
    workload, reasons = scenario.workload, []
    for rule in scenario.request_rules:
        if workload.regions and not set(rule.region) <= set(workload.regions.names[:1]):
            reasons.append("faults for requests apply only to the first region")
        if workload.tables and not rule.table:
            reasons.append("the `tables` workload would miss its time limit; select other requests with `table`")
        if workload.backups and rule.error == "ResourceNotFoundException":
            reasons.append(f"the `backups` workload takes {rule.error} to mean that a table was deleted")
    return [Problem(document.line_of(("faults",)), ("faults",), reason) for reason in reasons]


def _membership(document: Document, scenario: Scenario) -> list[Problem]:
    """Find the changes of membership that could never finish, in an otherwise valid scenario."""
    replace_after_ms = MembershipSettings.model_validate(scenario.settings.get("membership") or {}).replace_after_ms
    spare = sum(fault.times for fault in scenario.faults if isinstance(fault, AddNode))
    wrong: list[tuple[KeyPath, str]] = []
    if spare > ADDED_NODES_MAX:
        wrong.append((("faults",), f"a scenario can add at most {ADDED_NODES_MAX} nodes, not {spare:,}"))
    for number, fault in enumerate(scenario.faults):
        if isinstance(fault, RemoveNode | LoseNode):
            spare -= fault.times
            if spare < 0:
                reason = "this would leave fewer than three nodes, but each AZ needs one; add an `add_node` step"
                wrong.append((("faults", number), reason))
        if isinstance(fault, LoseNode) and replace_after_ms > REPLACE_AFTER_MS_MAX:
            reason = (
                f"the cluster would wait {replace_after_ms / 1000:g} s before it rebuilds the node's replicas; "
                f"set `settings.membership.replace_after_ms` to at most {REPLACE_AFTER_MS_MAX}"
            )
            wrong.append((("faults", number), reason))
    return [Problem(document.line_of(path), path, reason) for path, reason in wrong]


def _hot_partition(document: Document, scenario: Scenario) -> list[Problem]:
    """Validate the `hot` workload of an otherwise valid scenario."""
    hot, count = scenario.workload.hot, _cluster_settings(scenario.settings).partitions.count
    path: KeyPath
    if hot is None and scenario.expect.throttled_percent_after_split is not None:
        path, reason = ("expect", "throttled_percent_after_split"), "this measures a hot partition; add `hot:`"
    elif hot is not None and hot.partition > count:
        path, reason = ("workload", "hot", "partition"), f"the cluster starts with partitions 1 to {count}"
    else:
        return []
    return [Problem(document.line_of(path), path, reason)]


def _impossible_faults(document: Document, scenario: Scenario, cluster: StartingCluster | None) -> list[Problem]:
    settings = _cluster_settings(scenario.settings, routers=1 if scenario.workload.regions else ROUTERS)
    cluster = cluster or StartingCluster(members_of(settings.nodes, settings.routers))
    may_split = settings.splits.automatic and (scenario.workload.hot or "splits" in scenario.settings)
    last_partition = None if may_split or cluster.is_running else settings.partitions.count
    reasons = impossible_faults(scenario.faults, cluster, last_partition)
    return [Problem(document.line_of(("faults", index)), ("faults", index), text) for index, text in reasons.items()]


def _cluster_settings(given: dict[str, Any], routers: int = 1) -> ClusterSettings:
    return load_settings(settings_text(nodes=3, routers=routers, overrides=given, data_folders={}), "settings")


def _wrong_victims(fault: ChaosFault, labels: Sequence[str]) -> list[str]:
    """Return the errors in a fault's victim expressions. `labels` has the names of the earlier faults."""
    reasons = []
    for part in fault.parts:
        texts = [str(getattr(part, field, None) or "") for field in ("victim", "to")]
        named = [label for label in map(victims.label_in, texts) if label and label not in labels]
        reasons += [f"no earlier fault is named {label!r}" for label in named]
    return reasons


def _settings(document: Document, given: dict[str, Any]) -> list[Problem]:
    """Validate the overrides of cluster.yaml now, instead of when the cluster fails to start."""
    unknown = [key for key in given if key not in SETTINGS]
    if unknown:
        known = f"unknown key; expected one of: {', '.join(sorted(SETTINGS))}"
        return [Problem(document.line_of(("settings", key)), ("settings", key), known) for key in unknown]
    try:
        _cluster_settings(given)
    except SettingsError as error:
        paths: list[tuple[KeyPath, str]] = [(("settings", *one.path), one.reason) for one in error.problems]
        return [Problem(document.line_of(path), path, reason) for path, reason in paths]
    return []


def _problem(document: Document, model: type, details: ErrorDetails, prefix: KeyPath) -> Problem:
    path: KeyPath = (*prefix, *details["loc"])
    reason = model_error_reason(model, details).removeprefix("Value error, ")
    return Problem(document.line_of(path), path, reason)

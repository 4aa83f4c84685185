"""The cluster and the traffic that `trizone chaos run` was asked for. Invalid choices are refused before the run."""

import shlex
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from chaos.faults.background import ArchiveAway
from chaos.rehearsal import StartingCluster
from chaos.scenario import SECONDS_MAX, Scenario
from chaos.targets.base import Target
from chaos.targets.local import LocalTarget
from chaos.targets.roster import members_of
from chaos.traffic.application import Application
from chaos.traffic.base import Traffic
from chaos.traffic.load_test import LoadTest, light_plan
from deploy.project import SETTINGS_FILE
from load.planning import workload_of
from local.base.errors import EXIT_USAGE, CommandError, unknown_choice
from local.base.invocation import TRIZONE, option
from local.data_dir.folder import ClusterFolder, default_folder
from local.seed.reading import read_seed
from local.temporary.command import require_program
from topology.settings.loader import load_settings

TARGETS = ("local", "compose", "running")
_USE_TEMPORARY = "omit --against running to use a temporary cluster"
_refusal = partial(CommandError, exit_code=EXIT_USAGE)


@dataclass(frozen=True, slots=True)
class Choices:
    what: str
    seed: int
    against: str
    data: Path | None
    allow_destructive: bool
    secure: bool
    keep: bool
    load: str | None
    tables: Sequence[Path]
    program: Sequence[str]

    @property
    def cluster(self) -> ClusterFolder:
        return ClusterFolder(self.data or default_folder())

    @property
    def command(self) -> str:
        """The command that repeats the run."""
        text = f"{TRIZONE} chaos run {shlex.quote(self.what)} --seed {self.seed}"
        text += f" --against {self.against}" if self.against != "local" else ""
        text += option("--data", self.data) if self.data else ""
        text += " --secure" if self.secure else " --allow-destructive" if self.allow_destructive else ""
        text += option("--load", self.load) if self.load else ""
        text += "".join(option("--tables", path) for path in self.tables)
        return f"{text} -- {shlex.join(self.program)}" if self.program else text

    def starting_cluster(self) -> StartingCluster | None:
        """Return the processes that a scenario can name, or None for those of a new local cluster."""
        if self.against == "running":
            if self.secure or self.keep:
                raise _refusal("--secure and --keep apply only to a new cluster", hint=_USE_TEMPORARY)
            settings, removed = self.cluster.settings(), self.cluster.members().removed_nodes
            return StartingCluster(members_of(settings.nodes, settings.routers), removed, is_running=True)
        if self.against == "compose":
            settings = load_settings(SETTINGS_FILE.read_text(encoding="utf-8"), str(SETTINGS_FILE))
            return StartingCluster(members_of(settings.nodes, settings.routers))
        return None

    def validate(self, scenario: Scenario) -> None:
        if self.against not in TARGETS:
            raise unknown_choice(f"unknown target {self.against!r}", self.against, TARGETS)
        if self.program and self.load is not None:
            raise _refusal("cannot combine --load with a command", hint="choose one of them")
        if self.tables and not self.program:
            raise _refusal("--tables requires a command", hint="add your application after `--`")
        if self.program and any(rule.count and not rule.table for rule in scenario.request_rules):
            hint = "set the fault's `table` to one of your application's tables, or set `count: 0`"
            raise _refusal("the scenario's own clients would use up a request fault's `count`", hint=hint)
        if self.against == "running":
            self._validate_running(scenario)
        elif self.data or self.allow_destructive:
            raise _refusal("--data and --allow-destructive require a running cluster", hint="add --against running")

    def _validate_running(self, scenario: Scenario) -> None:
        hint, workload = _USE_TEMPORARY, scenario.workload
        if workload.regions or workload.encryption or workload.backups:
            raise _refusal("the workloads regions, encryption and backups need a cluster of their own", hint=hint)
        if scenario.expect.node_exits:
            raise _refusal("cannot check `node_exits`: a running cluster's exit statuses are unknown", hint=hint)
        if any(isinstance(part, ArchiveAway) for fault in scenario.faults for part in fault.parts):
            raise _refusal("cannot move the archive of a running cluster", hint=hint)
        destructive = {part.fault for fault in scenario.faults for part in fault.parts if part.is_destructive}
        if destructive and not self.allow_destructive:
            reason = f"these faults can change your cluster permanently: {', '.join(sorted(destructive))}"
            raise _refusal(reason, hint=f"add --allow-destructive, or {hint}")
        settings = self.cluster.settings()
        lost_s = settings.membership.replace_after_ms / 1000
        if not self.allow_destructive and any(fault.for_ and fault.for_.high >= lost_s for fault in scenario.faults):
            reason = f"a fault can last {lost_s:g} s, after which your cluster replaces an unreachable node's replicas"
            raise _refusal(reason, hint=f"add --allow-destructive, or {hint}")
        if not settings.fault_injection.enabled:
            hint = f"restart the cluster with `{self.cluster.commands.up} --fault-injection`"
            raise _refusal("fault injection is off", hint=hint)
        if settings.regions.others:
            raise _refusal("cannot run a scenario on one of several regions", hint=hint)
        if unmet := _differences(scenario.settings, settings.model_dump(mode="json"), "settings"):
            raise _refusal(f"the running cluster does not have the scenario's {', '.join(unmet)}", hint=hint)

    def traffic(self, scenario: Scenario, target: Target, folder: Path, warn: Callable[[str], None]) -> Traffic | None:
        if not self.program and self.load is None:
            return None
        if not isinstance(target, LocalTarget) and (self.tables or self.load is not None):
            option_name = "--tables" if self.tables else "--load"
            raise _refusal(f"{option_name} requires local processes", hint="omit --against compose")
        if isinstance(target, LocalTarget) and self.load is not None:
            workload = workload_of(self.load)
            # The run stops the load after the last fault, but steps need a known duration.
            seconds = scenario.seconds if workload.keys.hot_items_steps else 2 * SECONDS_MAX
            plan = partial(light_plan, workload=workload, seconds=seconds, seed=self.seed, command=self.command)
            return LoadTest(target, folder, plan)
        require_program(self.program[0])
        seed = read_seed(self.tables)
        for warning in seed.warnings:
            warn(f"warning: {warning}")
        return Application(target, folder, self.program, seed)


def _differences(wanted: object, found: object, path: str) -> list[str]:
    if isinstance(wanted, dict) and isinstance(found, dict):
        return [line for key in wanted for line in _differences(wanted[key], found.get(key), f"{path}.{key}")]
    return [] if wanted in (found, None) else [f"{path}: {wanted}"]

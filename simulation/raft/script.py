"""Parses a Raft scenario, and finds every kind of mistake that does not depend on what Raft does. Pure."""

import re
from dataclasses import dataclass, replace
from itertools import takewhile

from replication.group import ReplicationSettings
from runtime.spelling import did_you_mean
from simulation.raft.grammar import MODES, InvalidScenario, ScenarioError, check_command
from simulation.scripted.lone import SETTINGS

FOUNDERS = ("n1", "n2", "n3")
SETUP_MS = 1000
FILE_BYTES_MAX = 1 << 20
COMMANDS_MAX = 1000
WRITES_MAX = 1000
TIME_MS_MAX = 120_000
_ERRORS_MAX = 10
# The lowest and the highest value of a setting, by its type.
_RANGES: dict[type, tuple[float, float]] = {bool: (0, 1), int: (1, 1 << 40), float: (0.01, 60)}
# A line of a trace starts with a time, or is a row of `logs`.
_RECORDED = re.compile(r"\s+(\d+\.\d{3} |n\d \w+, term \d)")


@dataclass(frozen=True, slots=True, kw_only=True)
class Line:
    number: int
    text: str
    # One of MODES, or None if the command shows all its output.
    mode: str | None
    # Empty for a comment or a blank line.
    words: list[str]


@dataclass(frozen=True, slots=True, kw_only=True)
class Script:
    """A scenario without its recorded output."""

    lines: list[Line]
    settings: ReplicationSettings


def parse(text: str) -> Script:
    """Raises InvalidScenario with the malformed lines, or else with the first step that is impossible."""
    lines, errors = [], []
    for number, line in enumerate(re.split(r"\r\n|\r|\n", re.sub(r"(\r\n|\r|\n)\Z", "", text)), 1):
        if _RECORDED.match(line):
            continue
        words = list(takewhile(lambda word: not word.startswith("#"), line.split()))
        mode = words.pop(0) if words and words[0] in MODES else None
        lines.append(Line(number=number, text=line.strip(), mode=mode, words=words))
        try:
            if mode and (not words or words[0] in MODES):
                raise ScenarioError(f'"{mode}" needs a command after it', f"add one, as in `{mode} run 10 ms`")
            if words:
                check_command(words)
        except ScenarioError as error:
            error.line = number
            errors.append(error)
            if len(errors) == _ERRORS_MAX:
                break
    if errors:
        raise InvalidScenario(errors)
    return Script(lines=lines, settings=_rehearse([line for line in lines if line.words]))


def time_limit_error() -> ScenarioError:
    cause = f"the scenario runs for more than {TIME_MS_MAX:,} ms of simulated time"
    return ScenarioError(cause, "shorten its `run` commands; an election takes about 1000 ms")


def _rehearse(commands: list[Line]) -> ReplicationSettings:
    """Check that the commands are possible in this order, and return the settings that they choose."""
    if not commands:
        raise InvalidScenario([ScenarioError("the file has no commands", "begin with `setup`, then try `logs`", 1)])
    rehearsal = _Rehearsal()
    for count, line in enumerate(commands, 1):
        try:
            if count > COMMANDS_MAX:
                raise ScenarioError(f"there are more than {COMMANDS_MAX:,} commands", "split the scenario")
            rehearsal.follow(line.words)
        except ScenarioError as error:
            error.line = line.number
            raise InvalidScenario([error]) from None
    return rehearsal.settings


class _Rehearsal:
    """Follows the state that the commands alone determine."""

    def __init__(self) -> None:
        self.settings = SETTINGS
        self._is_running: dict[str, bool] = {}
        self._written: list[str] = []
        self._time_ms = 0

    def follow(self, words: list[str]) -> None:
        match words:
            case ["set" | "setup" as command, *_] if self._is_running:
                raise ScenarioError(f'"{command}" must come before the first node starts', "move it up, or remove it")
            case ["set", name, value]:
                self._set(name, value)
            case ["setup"]:
                self._start(*FOUNDERS)
                self._time_ms += SETUP_MS
            case ["start", *names]:
                self._start(*names)
            case _ if not self._is_running:
                raise ScenarioError("no node has been started yet", "put `setup` or `start n1 n2 n3` before this line")
            case ["run", duration, "ms"] if duration != "until":
                self._time_ms += int(duration)
                if self._time_ms > TIME_MS_MAX:
                    raise time_limit_error()
            case ["kill", *names]:
                for name in names:
                    self._require(name)
                    self._is_running[name] = False
            case ["wipe" | "mark-lost-tail", *names]:
                self._require(*names, is_running=False)
            case ["cut", name, "from", *peers]:
                self._require(name, *peers)
                if name in peers:
                    raise ScenarioError(f"{name} cannot be cut from itself", "name other nodes after `from`")
            case ["expect", *expectation]:
                self._expect(expectation)
            case [name, *command] if name not in ("run", "logs", "heal"):
                self._follow_on(name, command)

    def _follow_on(self, name: str, words: list[str]) -> None:
        self._require(name)
        match words:
            case ["check" | "transfer" | "query" as verb, target] if target == name:
                raise ScenarioError(f'{name} cannot be the target of its own "{verb}"', "name another node")
            case ["write", *values]:
                self._written += values
                if len(self._written) > WRITES_MAX:
                    raise ScenarioError(f"there are more than {WRITES_MAX:,} writes", "write fewer values")

    def _expect(self, words: list[str]) -> None:
        match words:
            case ["write", value, *_]:
                self._require_written(value)
            case ["all", "applied", *values]:
                self._require_written(*values)
            case ["voters", *names]:
                self._require(*names)
            case ["leader", name, *_] | [name, *_]:
                self._require(name)

    def _set(self, name: str, text: str) -> None:
        kind = type(getattr(SETTINGS, name))
        low, high = _RANGES[kind]
        pattern, noun = (r"[0-9]*\.?[0-9]+", "a number") if kind is float else (r"[0-9]+", "a whole number")
        if not (re.fullmatch(pattern, text) and low <= float(text) <= high):
            raise ScenarioError(
                f'{name} must be {noun} from {low} to {high}, not "{text}"',
                f"write it without a unit, as in `set {name} {getattr(SETTINGS, name) + 0}`",
            )
        self.settings = replace(self.settings, **{name: kind(float(text))})

    def _start(self, *names: str) -> None:
        if self.settings.election_timeout_min_s >= self.settings.election_timeout_max_s:
            cause = "election_timeout_min_s must be less than election_timeout_max_s"
            raise ScenarioError(cause, "set both before this line")
        for name in names:
            if self._is_running.get(name):
                raise ScenarioError(f"{name} is already running", f"to restart it, put `kill {name}` before this line")
            self._is_running[name] = True

    def _require(self, *names: str, is_running: bool = True) -> None:
        for name in names:
            if name not in self._is_running:
                raise ScenarioError(f"{name} has not been started", f"put `start {name}` before this line")
            if is_running and not self._is_running[name]:
                raise ScenarioError(f"{name} has been killed", f"put `start {name}` before this line")
            if not is_running and self._is_running[name]:
                raise ScenarioError(f"{name} is still running", f"put `kill {name}` before this line")

    def _require_written(self, *values: str) -> None:
        for value in values:
            if value not in self._written:
                cause = f'no earlier line writes "{value}"{did_you_mean(value, self._written)}'
                raise ScenarioError(cause, f"write it first, as in `n1 write {value}`")

"""The container's command line: that of `java -jar DynamoDBLocal.jar`, plus options of `trizone up`. Pure.

Invariant: every argument takes effect, is reported as having none, or is refused by name.
"""

import re
import shlex
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path, PurePath
from typing import Final, Literal

from local.base.errors import EXIT_USAGE, CommandError
from local.start.options import StartOptions, joined_regions
from runtime import origins
from runtime.spelling import did_you_mean

# This variable holds additional arguments. CI service containers need it because they cannot be given a command.
OPTIONS_VARIABLE: Final = "TRIZONE_OPTIONS"
JAR: Final = "DynamoDBLocal.jar"
CONTROL_PORT: Final = 8999
_PORT_MAX: Final = 65535
_PARTITIONS_MAX: Final = 1024
# A -D system property must contain a dot, so that a misspelled -dbPath is not mistaken for a JVM option.
_JVM_OPTION: Final = re.compile(r"-D[^=]*\..*|-X.+|-(server|ea|da)|-(verbose|javaagent|agentlib):.+|--add-\w+=.+")


@dataclass(frozen=True, slots=True)
class _Flag:
    name: str
    # The placeholder for the flag's value in the help. Empty if the flag takes no value.
    value: str
    help: str


_EFFECTIVE: Final = (
    _Flag("-inMemory", "", "Delete all data when the container stops (default without -jar)."),
    _Flag("-dbPath", "DIR", "Keep the data in DIR/trizone, and sync every write to disk (default with -jar: .)."),
    _Flag("-sharedDb", "", "Let all regions see the same tables."),
    _Flag("-port", "PORT", "Serve clients on this port (default: 8000)."),
    _Flag("-cors", "A,B", "Let web pages from these origins send requests, besides local ones. * allows all."),
    _Flag(
        "--control-port",
        "PORT",
        f"Serve the control API on this port, unless the data is kept (default: {CONTROL_PORT}).",
    ),
    _Flag("--seed", "PATH", "Create tables and items from this file or directory. Can be repeated."),
    _Flag("--seed-parameter", "NAME=VALUE", "Set a parameter or variable of the seed's files. Can be repeated."),
    _Flag("--partitions", "N", "Number of partitions (default: 1)."),
    _Flag("--durability", "sync|os", "Whether writes are synced to disk (default: sync with -dbPath, else os)."),
    _Flag("--account-id", "ID", "AWS account in the ARNs of a new cluster (default: 000000000000)."),
    _Flag("--regions", "A,B", "Run a connected cluster for each region, on consecutive ports. Can be repeated."),
    _Flag("--config", "FILE", "Read the cluster's settings from this file."),
    _Flag("--fault-injection", "", "Enable `trizone fault` with -dbPath. It is always enabled without."),
    _Flag("--read-error-rate", "RATE", "Throttle this share of item reads (0 to 1), until `trizone fault clear`."),
    _Flag("--write-error-rate", "RATE", "Throttle this share of item writes (0 to 1), until `trizone fault clear`."),
    _Flag("--secure", "", "Use TLS, check signatures, enforce policies and encrypt all tables."),
    _Flag("--no-secure", "", "Undo an earlier --secure in the same -dbPath."),
    _Flag("--dax", "", "Start DAX cache nodes."),
    _Flag("--no-dax", "", "Undo an earlier --dax in the same -dbPath."),
    _Flag("-version", "", "Print the version."),
    _Flag("-help", "", "Print this text."),
)
_WITHOUT_EFFECT: Final = (
    _Flag("-delayTransientStatuses", "", "tables and indexes keep a transient status for as long as the work takes"),
    _Flag("-disableTelemetry", "", "Trizone sends no telemetry"),
    _Flag("-optimizeDbBeforeStartup", "", "Trizone compacts its data in the background"),
)
# Keyed by name without dashes, because DynamoDB Local accepts one or two.
_FLAGS: Final = {flag.name.lstrip("-"): flag for flag in (*_EFFECTIVE, *_WITHOUT_EFFECT)}
_ALIASES: Final = {"h": "help", "http-port": "port"}


@dataclass(frozen=True, slots=True, kw_only=True)
class Launch:
    """The container's parsed command line. `notes` has a line for each argument that has no effect."""

    action: Literal["serve", "help", "version"]
    options: StartOptions
    db_path: Path | None
    shared_db: bool
    allowed_origins: tuple[str, ...]
    control_port: int | None
    notes: tuple[str, ...]


def usage() -> str:
    lines = [f"Usage: [-jar {JAR}] [OPTIONS]", "", "Run a Trizone cluster in place of DynamoDB Local.", ""]
    lines += [f"  {f'{flag.name} {flag.value}':<29}{flag.help}" for flag in _EFFECTIVE]
    lines += ["", f"Accepted without effect: JVM options, {', '.join(flag.name for flag in _WITHOUT_EFFECT)}."]
    return "\n".join([*lines, f"Options can also be given in the environment variable {OPTIONS_VARIABLE}."])


def parse(arguments: Sequence[str], variable: str = "") -> Launch:
    """Parse the command line, which overrides `variable`, the value of OPTIONS_VARIABLE. Raises CommandError."""
    try:
        from_variable = shlex.split(variable)
    except ValueError as error:
        raise _refusal(f"cannot read {OPTIONS_VARIABLE}: {str(error).lower()}") from error
    sources = list(_pairs(from_variable)), list(_pairs(arguments))
    pairs = [*sources[0], *sources[1]]
    regions = [[value for name, value in source if name == "--regions"] for source in sources]
    given = dict(pairs)
    # DynamoDB Local keeps its data in the working directory by default.
    if given.pop("-jar", None) and not given.keys() & {"-inMemory", "-dbPath"}:
        if "--control-port" in given:
            raise _refusal(f"--control-port needs -inMemory, because {JAR} keeps its data otherwise")
        given["-dbPath"] = "."
    for first, second in (("-inMemory", "-dbPath"), ("-sharedDb", "--regions"), ("--control-port", "-dbPath")):
        if first in given and second in given:
            raise _refusal(f"{first} cannot be combined with {second}")
    options = StartOptions(
        config=Path(given["--config"]) if "--config" in given else None,
        http_port=_number("-port", given.get("-port"), _PORT_MAX),
        regions=joined_regions(regions[1] or regions[0]),
        fault_injection="--fault-injection" in given,
        read_error_rate=_rate("--read-error-rate", given),
        write_error_rate=_rate("--write-error-rate", given),
        secure=_switch("secure", pairs),
        dax=_switch("dax", pairs),
        partitions=_number("--partitions", given.get("--partitions"), _PARTITIONS_MAX),
        durability=_durability(given.get("--durability")),
        account_id=given.get("--account-id"),
        seeds=tuple(Path(value) for name, value in pairs if name == "--seed"),
        seed_parameters=tuple(value for name, value in pairs if name == "--seed-parameter"),
    )
    reasons = {flag.name: flag.help for flag in _WITHOUT_EFFECT}
    reasons |= {name: "Trizone does not run on a JVM" for name in given if _JVM_OPTION.fullmatch(name)}
    return Launch(
        action="help" if "-help" in given else "version" if "-version" in given else "serve",
        options=options,
        db_path=Path(given["-dbPath"]) if "-dbPath" in given else None,
        shared_db="-sharedDb" in given,
        allowed_origins=_origins(given.get("-cors", "")),
        control_port=_number("--control-port", given.get("--control-port"), _PORT_MAX),
        notes=tuple(f"{name} has no effect: {reasons[name]}" for name in given if name in reasons),
    )


def _pairs(arguments: Sequence[str]) -> Iterator[tuple[str, str]]:
    """Yield each flag's canonical name and its value."""
    rest = iter(arguments)
    for argument in rest:
        if _JVM_OPTION.fullmatch(argument):
            yield argument, ""
        elif argument.startswith("-") and argument != "-jar":
            yield _pair(argument, rest)
        elif PurePath(argument).name == JAR:
            yield "-jar", argument
        elif argument != "-jar":
            hint = "to run another program in this image, name it as the entry point"
            raise CommandError(f"unexpected argument {argument!r}", hint=hint, exit_code=EXIT_USAGE)


def _pair(argument: str, rest: Iterator[str]) -> tuple[str, str]:
    written, equals, value = argument.partition("=")
    name = written.removeprefix("-").removeprefix("-")
    flag = _FLAGS.get(_ALIASES.get(name, name))
    if flag is None:
        raise _refusal(f"unknown option {written}{did_you_mean(written, [one.name for one in _FLAGS.values()])}")
    if not flag.value:
        if equals:
            raise _refusal(f"{written} does not take a value")
        return flag.name, ""
    value = value if equals else next(rest, "")
    if not value or (value.startswith("-") and not equals):
        raise _refusal(f"{written} needs a value: {flag.name} {flag.value}")
    return flag.name, value


def _number(name: str, text: str | None, highest: int) -> int | None:
    if text is None:
        return None
    if not re.fullmatch(r"[0-9]{1,9}", text) or not 1 <= int(text) <= highest:
        raise _refusal(f"{name} must be a number from 1 to {highest}, not {text!r}")
    return int(text)


def _rate(name: str, given: dict[str, str]) -> float | None:
    if (text := given.get(name)) is not None and not re.fullmatch(r"0|0?\.[0-9]+|1(\.0*)?", text):
        raise _refusal(f"{name} must be a number from 0 to 1, not {text!r}")
    return None if text is None else float(text)


def _origins(text: str) -> tuple[str, ...]:
    found = tuple(text.replace(",", " ").split())
    if not all(map(origins.is_pattern, found)):
        raise _refusal(f"-cors must be * or origins such as https://example.com, separated by commas, not {text!r}")
    return found


def _durability(text: str | None) -> Literal["sync", "os"] | None:
    if text not in (None, "sync", "os"):
        raise _refusal(f"--durability must be sync or os, not {text!r}")
    return None if text is None else "sync" if text == "sync" else "os"


def _switch(name: str, pairs: Sequence[tuple[str, str]]) -> bool | None:
    """Return True for --NAME or False for --no-NAME, whichever comes last. Return None if neither is given."""
    return next((flag == f"--{name}" for flag, _ in reversed(pairs) if flag in (f"--{name}", f"--no-{name}")), None)


def _refusal(message: str) -> CommandError:
    return CommandError(message, hint="-help lists the options", exit_code=EXIT_USAGE)

"""The table of faults, from which `trizone fault`, scenarios, the console, the control API and the manual derive. Pure.

Invariant: a name with the same parameters yields the same rules, whichever of them it was given to.
"""

from collections.abc import Collection, Mapping
from dataclasses import asdict, dataclass, replace
from typing import Any, Final, Literal

from runtime.spelling import expected_one_of
from wire.fault_rules import RulesByNode, link_rules, machine_rule

# The values of a fault's parameters, by name.
Arguments = Mapping[str, Any]
TYPE_NAMES: Final = {int: "a whole number", float: "a number", bool: "true or false", str: "text"}
REQUEST_SECONDS_MAX: Final = 86_400
_WEEK_MS: Final = 7 * 24 * 3600 * 1000


class InvalidFault(ValueError):
    """A fault's name, victims or parameters are invalid. The message gives the reason."""


@dataclass(frozen=True, slots=True)
class Parameter:
    name: str
    type: type
    description: str
    minimum: float | None = None
    maximum: float | None = None
    default: Any = None
    is_required: bool = False
    choices: tuple[str, ...] = ()
    # Whether a list of alternatives can be given instead of one value.
    is_repeatable: bool = False

    @property
    def annotation(self) -> Any:
        return Literal[self.choices] if self.choices else self.type

    @property
    def expected(self) -> str:
        if self.choices:
            return f"one of {', '.join(self.choices)}"
        if self.maximum is not None:
            return f"{TYPE_NAMES[self.type]} from {self.minimum} to {self.maximum}"
        if self.is_repeatable:
            return f"{TYPE_NAMES[self.type]}, or a list"
        return TYPE_NAMES[self.type] + ("" if self.minimum is None else f", at least {self.minimum}")

    def checked(self, value: Any) -> Any:
        """Return `value`, or the default if it is None. Raises InvalidFault."""
        if value is None:
            if self.is_required:
                raise InvalidFault(f"`{self.name}` is required. {self.description}")
            return self.default
        if self.is_repeatable and isinstance(value, list | tuple) and value:
            values = list(dict.fromkeys(replace(self, is_repeatable=False).checked(one) for one in value))
            return values if len(values) > 1 else values[0]
        if not (
            type(value) in ((int, float) if self.type is float else (self.type,))
            and (not self.choices or value in self.choices)
            and (self.minimum is None or self.minimum <= value)
            and (self.maximum is None or value <= self.maximum)
        ):
            raise InvalidFault(f"`{self.name}` must be {self.expected}, not {value!r}")
        return value


FOR: Final = Parameter("for", float, "Duration of the fault in seconds.", 0.001, 600, default=60.0)
_NODE: Final = Parameter("victim", str, "A node such as n1, or an AZ such as az-b.", is_required=True)
_END: Final = replace(_NODE, description="A node, router or AZ, such as n1, r1 or az-b.")
_TO: Final = Parameter("to", str, "The other end of the links (default: the rest of the cluster).")
_DIRECTION: Final = Parameter(
    "direction", str, "`out` is the traffic that the victim sends.", default="both", choices=("both", "in", "out")
)
_ONLY: Final = Parameter(
    "only", str, "Without `to`, the processes at the other end.", default="all", choices=("all", "nodes", "routers")
)
LINKS: Final = (_END, _TO, _DIRECTION, _ONLY)


@dataclass(frozen=True, slots=True)
class Fault:
    name: str
    victims: Literal["processes", "nodes", "links", "requests"]
    description: str
    parameters: tuple[Parameter, ...]
    # The fields of its rules (proto/faults.proto). Each is True, or the name of the parameter that has its value.
    fields: Mapping[str, str | bool]
    # Arguments for `trizone fault NAME`.
    example: str = "n1"

    @property
    def acts_once(self) -> bool:
        """Whether the fault ends by itself, and leaves nothing to heal."""
        return "reset" in self.fields or "stall_ms" in self.fields

    @property
    def stops_node(self) -> bool:
        """Whether the victim exits when it next uses its disk."""
        return "sync_fails" in self.fields or "disk_full" in self.fields

    def checked(self, given: Arguments) -> Arguments:
        """Validate the arguments, and fill in the defaults. Raises InvalidFault."""
        known, values = [parameter.name for parameter in self.parameters], normalized(given)
        for name in values:
            if name not in known:
                raise InvalidFault(f"{self.name} has no parameter {name!r}{expected_one_of(name, known)}")
        values = {parameter.name: parameter.checked(values.get(parameter.name)) for parameter in self.parameters}
        if values.get("to") is not None and values.get("only", "all") != "all":
            raise InvalidFault("`only` cannot be combined with `to`")
        self.require_effect(values)
        return values

    def require_effect(self, values: Arguments) -> None:
        if self.fields and not any(self.effects(values).values()):
            raise InvalidFault(f"{self.name} would have no effect; set {' or '.join(map(str, self.fields.values()))}")

    def effects(self, values: Arguments) -> dict[str, Any]:
        """Return the fields of the fault's rules."""
        values = {**values, "for_ms": round(values.get("for", 0) * 1000)}
        return {field: values[source] if isinstance(source, str) else source for field, source in self.fields.items()}

    def zone_rule_id(self, values: Arguments, processes: Collection[str]) -> str:
        """Return the fixed id of a fault that isolates or delays a whole AZ, or else "".

        The list of faults takes the AZ's name from the id, and repeating the fault replaces its rules.
        """
        is_on_all_links = (values.get("to"), values.get("only"), values.get("direction")) == (None, "all", "both")
        prefix = {"isolate": "az", "delay": "slow"}.get(self.name)
        return (
            f"{prefix}-{values['victim']}" if prefix and is_on_all_links and values["victim"] not in processes else ""
        )

    def rules(self, values: Arguments, nodes: Mapping[str, str], routers: Mapping[str, str], id: str) -> RulesByNode:
        """Build the rules for checked arguments. `nodes` and `routers` map ids to AZs. Raises InvalidFault."""
        zones, victim, effects = {**nodes, **routers}, values["victim"], self.effects(values)
        victims = processes_named(victim, zones)
        # The rule of a fault that acts only once just has to be listed while it acts.
        for_s = values.get("for") or values.get("ms", 1000) / 1000
        if self.victims != "links":
            hit = [name for name in victims if name in routers]
            if hit == victims or (hit and self.victims == "processes"):
                raise InvalidFault(f"{self.name} applies only to nodes here, not to {', '.join(hit)}")
            return {name: [machine_rule(for_s=for_s, id=id, **effects)] for name in victims if name in nodes}
        rest = {"all": zones, "nodes": nodes, "routers": routers}[values.get("only", "all")]
        ends: Collection[str] = rest if values["to"] is None else processes_named(values["to"], zones)
        others = [name for name in ends if name not in victims]
        if rules := link_rules(victims, others, routers, effects, direction=values["direction"], for_s=for_s, id=id):
            return rules
        raise InvalidFault(f"there is no link between {victim} and {values['to'] or 'the other routers'}")


KINDS: Final = (
    *("lost-response", "stale-read", "index-lag", "short-page", "unprocessed", "reorder"),
    *("conflict", "throttle", "error", "delay", "duplicate"),
)
_REQUEST_PARAMETERS: Final = (
    Parameter("kind", str, "What happens to the request.", is_required=True, choices=KINDS),
    Parameter("operation", str, "Select this operation, such as PutItem, or `reads` or `writes`.", is_repeatable=True),
    Parameter("table", str, "Select requests that use this table.", is_repeatable=True),
    Parameter("index", str, "Select reads of this index.", is_repeatable=True),
    Parameter("region", str, "Select requests to this region.", is_repeatable=True),
    Parameter("skip", int, "Number of matching requests to let through first.", 0, default=0),
    Parameter("count", int, "Number of faults per router; 0 is no limit (default: 1, or 0 with a probability).", 0),
    Parameter("probability", float, "Chance that a matching request fails; above 0.", 0, 1),
    Parameter("seed", int, "Seed for the probability.", default=0),
    Parameter("spare_retries", bool, "Let each retry or next page through.", default=False),
    Parameter("skip_writes", int, "stale-read, index-lag: writes that the read sees.", 0, default=0),
    Parameter("entries", int, "unprocessed: number of entries to leave unprocessed.", 1, 99, default=1),
    Parameter("error", str, "error: its code.", default="InternalServerError"),
    Parameter("delay_ms", int, "delay: its length in milliseconds.", 1, 60_000, default=1000),
    Parameter("close", bool, "lost-response: close the connection.", default=False),
    Parameter("for", float, "Duration in seconds; 0 is until it is cleared.", 0, REQUEST_SECONDS_MAX, default=600.0),
)
_MS: Final = Parameter("ms", int, "Delay in milliseconds.", 1, 60_000, is_required=True)
_JITTER: Final = Parameter("jitter_ms", int, "Maximum random extra delay in milliseconds.", 0, 30_000, default=0)
_PERCENT: Final = Parameter("percent", float, "Percentage of frames to drop.", 0, 100, is_required=True)
_RATE: Final = Parameter("bytes_per_s", int, "Bytes per second on each link.", 1000, 10**8, is_required=True)
_OFFSET: Final = Parameter("offset_ms", int, "Wall clock offset in milliseconds.", -_WEEK_MS, _WEEK_MS, default=0)
_DRIFT: Final = Parameter(
    "drift_ppm", int, "Drift of the monotonic clock in parts per million.", -500_000, 500_000, default=0
)

# fmt: off
FAULTS: Final = (
    Fault("kill", "processes", "Kill a process, like `kill -9`.", (_NODE,), {"kill": True}),
    Fault("pause", "processes", "Suspend a process, like `kill -STOP`. Its connections stay open.",
          (_NODE, replace(FOR, maximum=60, default=10.0)), {"pause_ms": "for_ms"}, "n1 --for 10"),
    Fault("stall", "nodes", "Block a node's event loop once, as if its process were swapping.",
          (_NODE, _MS), {"stall_ms": "ms"}, "n1 --ms 3000"),
    Fault("cut", "links", "Drop all traffic between two nodes or AZs, or a node and a router.",
          (_END, replace(_END, name="to"), _DIRECTION, FOR), {"cut": True}, "n1 n2 --for 5"),
    Fault("isolate", "links", "Cut a process or an AZ off from the rest of the cluster.",
          (*LINKS, FOR), {"cut": True}, "az-b --for 10"),
    Fault("delay", "links", "Delay the traffic on links, once in each direction, without reordering it.",
          (*LINKS, replace(_MS, minimum=0, maximum=30_000), _JITTER,
           replace(_PERCENT, name="loss_percent", is_required=False), replace(_RATE, is_required=False), FOR),
          {"latency_ms": "ms", "jitter_ms": "jitter_ms", "loss_percent": "loss_percent", "bytes_per_s": "bytes_per_s"},
          "n1 n2 --ms 200 --jitter-ms 50"),
    Fault("loss", "links", "Simulate packet loss. As with TCP, a dropped frame is resent and delays those behind it.",
          (*LINKS, _PERCENT, FOR), {"loss_percent": "percent"}, "n1 n2 --percent 5"),
    Fault("bandwidth", "links", "Limit the bandwidth of links.",
          (*LINKS, _RATE, FOR), {"bytes_per_s": "bytes_per_s"}, "n1 --bytes-per-s 100000"),
    Fault("reset", "links", "Reset connections once. The processes then reconnect.", LINKS, {"reset": True}, "n1 n2"),
    Fault("slow-disk", "nodes", "Slow down every sync of a node's log.",
          (_NODE, _MS, FOR), {"sync_delay_ms": "ms"}, "n1 --ms 100"),
    Fault("hang-reads", "nodes", "Make a node's disk reads hang, with nothing cached. It gives up its leaderships.",
          (_NODE, FOR), {"reads_hang": True}),
    Fault("fail-sync", "nodes", "Make a node's next disk sync fail. The node then exits with status 1.",
          (_NODE, FOR), {"sync_fails": True}),
    Fault("full-disk", "nodes", "Make a node's next write fail as on a full disk. The node then exits with status 1.",
          (_NODE, FOR), {"disk_full": True}),
    Fault("clock", "nodes", "Skew a node's clocks. Negative values set them back or slow them down.",
          (_NODE, _OFFSET, _DRIFT, FOR), {"clock_offset_ms": "offset_ms", "clock_drift_ppm": "drift_ppm"},
          "n1 --offset-ms=-30000"),
    Fault("request", "requests", "Inject a fault into selected DynamoDB requests.",
          _REQUEST_PARAMETERS, {}, "lost-response --operation UpdateItem"),
)
# fmt: on


def fault_name(given: object) -> str:
    """Normalize the spelling of a fault's name."""
    return str(given).casefold().replace("_", "-")


def parameter_name(given: object) -> str:
    """Normalize the spelling of a parameter's name. `seconds` stands for `for`, which is a keyword in Python."""
    return "for" if given == "seconds" else str(given).replace("-", "_")


def normalized(given: Arguments) -> dict[str, Any]:
    """Normalize the names of arguments. Raises InvalidFault."""
    values = {parameter_name(key): value for key, value in given.items()}
    if len(values) < len(given):
        raise InvalidFault(f"two of these keys mean the same: {', '.join(map(str, given))}")
    return values


def find_fault(name: object) -> Fault:
    """Return the fault with this name. Raises InvalidFault."""
    for fault in FAULTS:
        if fault_name(name) == fault.name:
            return fault
    raise InvalidFault(f"unknown fault {name!r}{expected_one_of(str(name), [fault.name for fault in FAULTS])}")


def processes_named(name: str, zones: Mapping[str, str]) -> list[str]:
    """Resolve the name of a process or an AZ. `zones` maps each process to its AZ, if any. Raises InvalidFault."""
    known = [*zones, *sorted(set(zones.values()) - {""})]
    if name not in known:
        raise InvalidFault(f"process or AZ {name!r} not found in this cluster{expected_one_of(name, known)}")
    return [name] if name in zones else [process for process, az in zones.items() if az == name]


def request_rule(values: Arguments) -> dict[str, Any]:
    """Convert the arguments of `request` to a rule for the routers (services.interception.rules)."""
    return {"seconds" if name == "for" else name: value for name, value in values.items()}


def table_json() -> list[dict[str, Any]]:
    """Describe the faults for the console's form."""
    return [
        {"name": fault.name, "description": fault.description, "victims": fault.victims}
        | {"parameters": [asdict(parameter) | {"type": parameter.type.__name__} for parameter in fault.parameters]}
        for fault in FAULTS
    ]

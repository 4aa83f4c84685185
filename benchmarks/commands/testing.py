"""Measure what Trizone, moto and DynamoDB Local cost a test suite.

Measures the time to the first response, the fixture of each test, memory, and a whole suite (benchmarks/suite). With
--base, it also compares start-up times with another commit. Invariant: a suite that fails yields no figure.
"""

import argparse
import json
import os
import statistics
import sys
import tempfile
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, chdir, contextmanager
from pathlib import Path

from benchmarks.harness.checkout import checkout
from benchmarks.harness.process_memory import proportional_mb
from benchmarks.harness.program import argument_parser, echo, echo_conditions, machine, run_program
from benchmarks.load.generators import OwnGenerator, started
from benchmarks.peers.install import Cache, default_cache
from benchmarks.peers.peer import Server, empty_folder
from benchmarks.peers.servers import DynamoDbLocal, Moto
from local.base.errors import CommandError
from local.base.signals import StopRequests
from runtime.clock import SystemClock

SUITE = Path(__file__).resolve().parents[1] / "suite"
TRIZONE = Path(sys.executable).with_name("trizone")
OUTPUT_TIMEOUT_S = 120.0
SUITE_ROUNDS_MAX = 3
FIRST_RESPONSE, IDLE_MEMORY = "Command to first response (s)", "Memory after the start (MB)"
FIXTURE, MEMORY, WALL = "Set-up and tear-down of a test (ms)", "Memory after the suite (MB)", "Whole suite (s)"
OWN_TABLES = "Whole suite, with a new table and index in each test (s)"
UP, RUN, HELP, VERSION = (
    "`trizone up` (s)",
    "`trizone run -- true` (s)",
    "`trizone --help` (s)",
    "`trizone version` (s)",
)
BASE = "base"

# Row -> column -> samples.
Samples = dict[str, dict[str, list[float]]]


class Up(Server):
    """`trizone up` on a new data directory."""

    name = "trizone"
    title = "Trizone"

    def __init__(self, stops: StopRequests, program: Path) -> None:
        super().__init__(stops, echo)
        self.program = program

    def install(self, cache: Cache) -> None:
        """It is installed already."""

    def command(self, folder: Path, port: int) -> Sequence[str | Path]:
        return [self.program, "up", "--data", folder / "data", "--http-port", str(port)]


class Temporary(Up):
    """`trizone up --temporary`."""

    def command(self, folder: Path, port: int) -> Sequence[str | Path]:
        return [self.program, "up", "--temporary", "--http-port", str(port)]


class DynamoDbLocalInMemory(DynamoDbLocal):
    """DynamoDB Local with the flags that test suites use."""

    title = "DynamoDB Local"

    def storage(self, folder: Path) -> Sequence[str | Path]:
        return ["-inMemory"]


class InProcessMoto(Moto):
    """moto's `mock_aws`, which runs in pytest's process. It has no server to start."""

    name = "moto-in-process"
    title = "moto in process"

    def install(self, cache: Cache) -> None:
        super().install(cache)
        (self.packages,) = self._python.parents[1].glob("lib/*/site-packages")


@contextmanager
def serving(server: Server, parent: Path) -> Iterator[float]:
    """Runs the server, and yields the seconds from its command to its first successful ListTables."""
    folder = empty_folder(parent, server.name)
    began = SystemClock.monotonic()
    try:
        server.start(folder)
        yield SystemClock.monotonic() - began
    finally:
        server.stop()


def memory_mb(server: Server) -> float:
    (root,) = server.target().processes.values()
    return proportional_mb([root, *root.children(recursive=True)])


def run_timed(
    command: Sequence[str | Path], stops: StopRequests, environment: Mapping[str, str] | None = None
) -> float:
    """The seconds until the command exits. Raises CommandError if it fails."""
    arguments = [str(argument) for argument in command]
    began = SystemClock.monotonic()
    with started(arguments, stops, arguments[0], environment) as child:
        output = child.read_all(OUTPUT_TIMEOUT_S).decode(errors="replace")
        if status := child.process.wait():
            raise CommandError(f"`{' '.join(arguments)}` exited with status {status}:\n{output}")
    return SystemClock.monotonic() - began


def run_suite(tool: Server, parent: Path, selection: Sequence[str] = ()) -> dict[str, float]:
    """One run of the suite. Its wall time includes the start and stop of the server, whoever starts it."""
    path = parent / "figures.json"
    command = [sys.executable, "-P", "-m", "pytest", "-qx", str(SUITE), f"--tool={tool.name}", f"--figures={path}"]
    environment = {name: value for name, value in os.environ.items() if not name.startswith("AWS_")}
    environment |= {"AWS_ACCESS_KEY_ID": "local", "AWS_SECRET_ACCESS_KEY": "local", "AWS_DEFAULT_REGION": "eu-west-1"}
    environment["AWS_EC2_METADATA_DISABLED"] = "true"
    is_started_by_pytest = isinstance(tool, Temporary | InProcessMoto)
    if isinstance(tool, InProcessMoto):
        command.append(f"--moto-packages={tool.packages}")
    began = SystemClock.monotonic()
    with ExitStack() as stack:
        if not is_started_by_pytest:
            stack.enter_context(serving(tool, parent))
            environment["AWS_ENDPOINT_URL"] = f"http://{tool.target().host}:{tool.target().port}"
        run_timed([*command, *selection], tool.stops, environment)
        figures = json.loads(path.read_text())
        memory = figures["children_mb"] if is_started_by_pytest else memory_mb(tool)
    times = {FIXTURE: figures["fixture_ms"], WALL: SystemClock.monotonic() - began}
    return times if isinstance(tool, InProcessMoto) else times | {MEMORY: memory}


def installed_peers(cache: Cache, stops: StopRequests) -> list[Server]:
    peers: list[Server] = []
    with cache.lock():
        for peer in (Moto(stops, echo), InProcessMoto(stops, echo), DynamoDbLocalInMemory(stops, echo)):
            try:
                peer.install(cache)
            except CommandError as error:
                echo(f"{peer.title} is left out: {error}")
            else:
                echo(f"{peer.title} {peer.version}")
                peers.append(peer)
    return peers


def measure(tools: Sequence[Server], versions: Mapping[str, Up], parent: Path, rounds: int) -> Samples:
    """Measure the tools and versions in turn, so that a change in the machine's speed affects all of them."""
    samples: Samples = defaultdict(lambda: defaultdict(list))
    for number in range(rounds):
        echo(f"round {number + 1} of {rounds}")
        for tool in tools:
            if isinstance(tool, InProcessMoto):
                continue
            with serving(tool, parent) as seconds:
                samples[FIRST_RESPONSE][tool.title].append(seconds)
                samples[IDLE_MEMORY][tool.title].append(memory_mb(tool))
        for column, up in versions.items():
            with serving(up, parent) as seconds:
                samples[UP][column].append(seconds)
            for row, argument in ((HELP, "--help"), (VERSION, "version")):
                samples[row][column].append(run_timed([up.program, argument], up.stops))
        samples[RUN][Up.title].append(run_timed([TRIZONE, "run", "--quiet", "--", "true"], tools[0].stops))
    for tool in list(tools) * min(rounds, SUITE_ROUNDS_MAX):
        echo(f"running the suite against {tool.title}")
        for row, figure in run_suite(tool, parent).items():
            samples[row][tool.title].append(figure)
        samples[OWN_TABLES][tool.title].append(run_suite(tool, parent, ["--own-tables", "-o", "trizone_seed="])[WALL])
    return samples


def table(rows: Mapping[str, Mapping[str, Sequence[float]]], others: Sequence[str]) -> list[str]:
    """A Markdown table of medians, with the ratio of Trizone to each of the other columns."""
    columns = [Up.title, *others]
    lines = [["Measurement", *columns, *(f"Ratio to {other}" for other in others)]]
    for title, samples in rows.items():
        medians = {column: statistics.median(values) for column, values in samples.items()}
        figures = [f"{medians[column]:.3g}" if column in medians else "–" for column in columns]
        ratios = [f"{medians[Up.title] / medians[other]:.2f}" if other in medians else "–" for other in others]
        lines.append([title, *figures, *ratios])
    header, *body = (f"| {' | '.join(cells)} |" for cells in lines)
    return [header, "|---" * len(lines[0]) + "|", *body]


def report(samples: Samples, peers: Sequence[str]) -> list[str]:
    """Trizone against its peers, then its commands against the base."""
    compared = {row: samples[row] for row in (FIRST_RESPONSE, FIXTURE, WALL, OWN_TABLES, IDLE_MEMORY, MEMORY)}
    # The base may have no temporary clusters, so its plain `up` is what they are compared with.
    temporary = samples[UP] | {Up.title: samples[FIRST_RESPONSE][Up.title]}
    commands = {"`trizone up --temporary` (s)": temporary} | {row: samples[row] for row in (UP, RUN, HELP, VERSION)}
    return [*table(compared, peers), "", *table(commands, [BASE] if BASE in samples[UP] else [])]


def compare(options: argparse.Namespace, stops: StopRequests) -> int:
    echo_conditions({name: value for name, value in machine(OwnGenerator()).items() if name != "generator"})
    peers = installed_peers(Cache(options.cache, stops, echo), stops)
    versions = {Up.title: Up(stops, TRIZONE)}
    with ExitStack() as stack:
        if options.base:
            versions[BASE] = Up(stops, stack.enter_context(checkout(options.base)) / ".venv/bin/trizone")
        parent = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="trizone-bench-")))
        # Without a cluster.yaml in the working directory, each version uses its own built-in settings.
        stack.enter_context(chdir(parent))
        samples = measure([Temporary(stops, TRIZONE), *peers], versions, parent, options.rounds)
    echo("\n".join(["", *report(samples, [peer.title for peer in peers])]))
    return 0


def main(arguments: Sequence[str]) -> int:
    parser = argument_parser(__name__, __doc__)
    parser.add_argument("--base", help="a commit, or a clone that is set up, to compare start-up times with")
    parser.add_argument("--rounds", type=int, default=5, help="how often each start is measured (default: 5)")
    parser.add_argument("--cache", type=Path, default=default_cache(), help="where the other tools are installed")
    options = parser.parse_args(arguments)
    if options.rounds < 1:
        parser.error("--rounds must be at least 1")
    return run_program(lambda stops: compare(options, stops))

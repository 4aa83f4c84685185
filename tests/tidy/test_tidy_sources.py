"""Architectural rules that no linter checks: banned calls and imports, import cycles, and the length of functions."""

import ast
import gc
import re
import subprocess
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from functools import cache, cached_property
from graphlib import CycleError, TopologicalSorter
from importlib.util import resolve_name
from pathlib import Path

import pytest

pytestmark = pytest.mark.unit

ROOT = Path(__file__).parents[2]
# Banned calls are checked in PRODUCT. The other rules apply to all PACKAGES.
PRODUCT = ("cli", "client", "dynamo", "local", "node", "replication", "router", "runtime")
PRODUCT += (
    "access",
    "console",
    "dax",
    "server",
    "services",
    "testbed/harness",
    "testbed/histories",
    "topology",
    "wire",
)
PACKAGES = (*PRODUCT, "chaos", "deploy", "load", "plugins", "scripts", "simulation", "testbed", "trizone_server")
# The packages that need an overview.
DESCRIBED = (*(name for name in PACKAGES if name != "testbed/harness"), "benchmarks", "testbed/reports")
FUNCTION_LINES_MAX = 70

# Name of a banned call -> (directories that may use it, the reason).
CLOCKS = ("time.time", "time.time_ns", "time.monotonic", "time.monotonic_ns", "time.perf_counter", "time.sleep")
CLOCKS += ("time.clock_gettime",)
# Path and call. These files run in users' programs and cannot import runtime.clock.
EXEMPT_CALLS = {("services/triggers/bootstrap.py", "time.time"), ("client/trizone/dialer.py", "time.time")}
BANNED_CALLS: dict[str, tuple[tuple[str, ...], str]] = {
    **dict.fromkeys(
        CLOCKS, (("runtime", "testbed/harness", "cli/chaos", "cli/load"), "time is an argument (runtime.clock)")
    ),
    "datetime.datetime.now": (("runtime", "cli/chaos", "cli/load"), "time is an argument (runtime.clock)"),
    "print": ((), "processes log (runtime.logs), commands write through their console"),
    "os.urandom": (("runtime",), "randomness is an argument"),
}
RANDOM_FUNCTIONS = frozenset(
    {"random", "randint", "randrange", "choice", "choices", "shuffle", "sample", "uniform", "randbytes", "getrandbits"}
)
# Invariant 4: no pickle from a socket or a file; not even imported.
BANNED_IMPORTS = frozenset({"pickle", "cPickle", "dill", "cloudpickle", "shelve", "marshal"})
# Prefix of a name -> the only modules that may use it, so that TLS and timeouts are each configured in one place.
# The SDK (client/) and the pytest plugin are separate distributions, with clients of their own.
CLIENT_LIBRARIES: dict[str, tuple[str, ...]] = {
    "http.client": ("wire/http_client.py",),
    "urllib.request": (),
    "grpc.insecure_channel": ("wire/channels.py",),
    "grpc.secure_channel": (),
    # Only catches the exceptions that botocore lets through.
    "urllib3": ("services/archive/s3_store.py",),
}
# Names that differ between operating systems. On macOS, a plain fsync does not survive a power cut.
SYSTEM_NAMES = frozenset({"sys.platform", "ctypes.CDLL", "ctypes.cdll", "os.fsync", "os.fdatasync", "resource.prlimit"})
SYSTEM_PATH = re.compile(r"/(proc|sys)(/|$)")
# The entry point refuses Windows before it can import anything. The others are separate from the server.
OS_SPECIFIC_PATHS = ("runtime/system/", "trizone_server/__main__.py", "plugins/", "client/", "scripts/compose")
LEFTOVER = re.compile(r"\b(TODO|FIXME|XXX|HACK)\b")


@dataclass(frozen=True)
class Module:
    """One parsed source file."""

    path: str
    text: str
    tree: ast.Module

    @cached_property
    def nodes(self) -> tuple[ast.AST, ...]:
        return tuple(ast.walk(self.tree))

    @cached_property
    def imports(self) -> list[ast.Import | ast.ImportFrom]:
        """The import statements, at any depth."""
        return [node for node in self.nodes if type(node) in (ast.Import, ast.ImportFrom)]

    @cached_property
    def references(self) -> list[tuple[int, str]]:
        """The line and the full name of each name and attribute in the module."""
        names = full_names(self)
        return [(node.lineno, dotted(node, names)) for node in self.nodes if type(node) in (ast.Name, ast.Attribute)]


@cache
def sources() -> tuple[str, ...]:
    """Every file that git tracks or would add, which excludes virtual environments and build output."""
    listed = subprocess.run(
        ["git", "ls-files", "--cached", "--others", "--exclude-standard"],
        cwd=ROOT,
        capture_output=True,
        text=True,
        check=False,
    )
    if listed.returncode == 0:
        names = listed.stdout.splitlines()
    else:
        # A source archive has no git.
        names = [
            str(path.relative_to(ROOT)) for directory in (*PACKAGES, "tests") for path in (ROOT / directory).rglob("*")
        ]
    return tuple(sorted(name for name in names if (ROOT / name).is_file()))


@cache
def module_of(name: str) -> Module:
    """A source file, parsed once for all rules."""
    text = (ROOT / name).read_text(encoding="utf-8")
    return Module(name, text, ast.parse(text, name))


def modules(*directories: str) -> Iterator[Module]:
    """All hand-written Python modules in these directories."""
    prefixes = tuple(f"{directory}/" for directory in directories)
    for name in sources():
        if name.endswith(".py") and not name.endswith("_pb2.py") and name.startswith(prefixes):
            yield module_of(name)


@pytest.fixture(scope="module", autouse=True)
def _trees_end_with_the_module() -> Iterator[None]:
    """Keeps the garbage collector from traversing a million syntax nodes, in these tests and in later ones."""
    gc.disable()
    yield
    module_of.cache_clear()
    gc.enable()


def functions(tree: ast.AST, prefix: str = "") -> Iterator[tuple[str, ast.FunctionDef | ast.AsyncFunctionDef]]:
    """Every function with its qualified name."""
    for child in ast.iter_child_nodes(tree):
        if isinstance(child, ast.FunctionDef | ast.AsyncFunctionDef):
            yield prefix + child.name, child
            yield from functions(child, f"{prefix}{child.name}.")
        elif isinstance(child, ast.ClassDef):
            yield from functions(child, f"{prefix}{child.name}.")
        elif not isinstance(child, ast.expr):
            yield from functions(child, prefix)


def full_names(module: Module) -> dict[str, str]:
    """The full name of each imported name: `from time import time as now` gives {"now": "time.time"}."""
    names = {}
    for node in module.imports:
        if isinstance(node, ast.Import):
            for alias in node.names:
                names[alias.asname or alias.name.split(".")[0]] = (
                    alias.name if alias.asname else alias.name.split(".")[0]
                )
        elif isinstance(node, ast.ImportFrom) and node.module and not node.level:
            for alias in node.names:
                names[alias.asname or alias.name] = f"{node.module}.{alias.name}"
    return names


def dotted(node: ast.expr, names: dict[str, str]) -> str:
    """The full dotted name of a name or attribute, such as `time.monotonic`. Empty for other expressions."""
    if isinstance(node, ast.Name):
        return names.get(node.id, node.id)
    if isinstance(node, ast.Attribute):
        before = dotted(node.value, names)
        return f"{before}.{node.attr}" if before else ""
    return ""


def ban_reason(name: str, path: str) -> str:
    """Why the file at `path` may not use `name`. Empty if it may."""
    if name in BANNED_CALLS:
        allowed, reason = BANNED_CALLS[name]
        return "" if path.startswith(allowed) else reason
    module, _, function = name.rpartition(".")
    # random.Random(seed) is how randomness is passed in; the module-level functions share a hidden generator.
    return "randomness is an argument" if module == "random" and function in RANDOM_FUNCTIONS else ""


def test_source_scan_finds_the_product_modules() -> None:
    assert len(list(modules(*PRODUCT))) > 60


def test_banned_calls_are_used_only_where_they_are_allowed() -> None:
    found = []
    for module in modules(*PRODUCT):
        # Not only calls: `clock = time.monotonic` reads the clock as well.
        for line, name in module.references:
            if name and (module.path, name) not in EXEMPT_CALLS and (reason := ban_reason(name, module.path)):
                found.append(f"{module.path}:{line}: {name}: {reason}")
    assert not found, "\n".join(found)


def test_nothing_imports_pickle() -> None:
    found = []
    for module in modules(*PACKAGES):
        for node in module.imports:
            imported = [alias.name for alias in node.names] if isinstance(node, ast.Import) else [node.module or ""]
            found += [
                f"{module.path}:{node.lineno}: {name}" for name in imported if name.split(".")[0] in BANNED_IMPORTS
            ]
    assert not found, "\n".join(found)


def test_http_and_grpc_client_libraries_are_used_only_in_allowlisted_modules() -> None:
    found = []
    for module in modules(*(package for package in PACKAGES if package not in ("client", "plugins"))):
        used = {name for _, name in module.references}
        for library, allowed in CLIENT_LIBRARIES.items():
            if module.path not in allowed and any(f"{name}.".startswith(f"{library}.") for name in used):
                found.append(f"{module.path}: {library}")
    assert not found, "\n".join(found)


def system_specifics(module: Module) -> list[str]:
    """Where a module uses something that only runtime.system may use."""
    found = [(line, name) for line, name in module.references if name in SYSTEM_NAMES]
    texts = (node for node in module.nodes if type(node) is ast.Constant and type(node.value) is str)
    found += [(node.lineno, node.value) for node in texts if SYSTEM_PATH.match(node.value)]
    return [f"{module.path}:{line}: {what}" for line, what in found]


def test_os_specific_code_is_confined_to_the_system_package() -> None:
    others = (module for module in modules(*PACKAGES) if not module.path.startswith(OS_SPECIFIC_PATHS))
    found = [place for module in others for place in system_specifics(module)]
    assert not found, "move these to runtime/system/:\n" + "\n".join(found)


@pytest.mark.parametrize(
    "text", ["from sys import platform as p; p", "import ctypes; ctypes.CDLL(None)", "f'/proc/{1}'", "Path('/proc')"]
)
def test_portability_check_detects_os_specific_code(text: str) -> None:
    assert system_specifics(Module("any.py", text, ast.parse(text, "any.py")))


def runtime_imports(node: ast.AST) -> Iterator[ast.Import | ast.ImportFrom]:
    """The import statements that can run. Those in functions count, and those under `if TYPE_CHECKING:` do not."""
    if isinstance(node, ast.Import | ast.ImportFrom):
        yield node
        return
    is_for_types = isinstance(node, ast.If) and dotted(node.test, {}).endswith("TYPE_CHECKING")
    for child in node.orelse if is_for_types else ast.iter_child_nodes(node):
        if not isinstance(child, ast.expr):
            yield from runtime_imports(child)


def import_cycle(files: Iterable[Module]) -> list[str]:
    """The names of some modules that import each other in a cycle at run time, if there are any."""
    by_name = {re.sub(r"^(client|plugins/pytest)/|\.py$", "", file.path).replace("/", "."): file for file in files}
    known = {name.removesuffix(".__init__") for name in by_name}
    graph = TopologicalSorter()
    for name, module in by_name.items():
        imported = set()
        for node in runtime_imports(module.tree):
            if isinstance(node, ast.Import):
                imported |= {alias.name for alias in node.names}
            else:
                source = resolve_name("." * node.level + (node.module or ""), name.rpartition(".")[0])
                imported |= {full if (full := f"{source}.{alias.name}") in known else source for alias in node.names}
        graph.add(name.removesuffix(".__init__"), *(imported & known))
    try:
        graph.prepare()
    except CycleError as error:
        return error.args[1]
    return []


def test_there_are_no_import_cycles() -> None:
    assert import_cycle(modules(*PACKAGES)) == []


@pytest.mark.parametrize(
    ("text", "is_cycle"),
    [
        ("import p.a", True),
        ("from p import a", True),
        ("from .a import name", True),
        ("def f():\n    from p.a import name", True),
        ("if TYPE_CHECKING:\n    import p.a", False),
        ("if TYPE_CHECKING:\n    pass\nelse:\n    import p.a", True),
    ],
)
def test_import_cycle_is_detected_unless_it_is_only_for_type_checking(text: str, is_cycle: bool) -> None:
    texts = {"p/a.py": "import p.b", "p/b.py": text}
    files = [Module(path, source, ast.parse(source, path)) for path, source in texts.items()]
    assert bool(import_cycle(files)) is is_cycle


def test_no_function_exceeds_the_maximum_number_of_lines() -> None:
    long = {}
    for module in modules(*PACKAGES, "benchmarks", "examples", "tests"):
        for name, function in functions(module.tree):
            lines = (function.end_lineno or function.lineno) - function.lineno + 1
            if lines > FUNCTION_LINES_MAX:
                long[f"{module.path}::{name}"] = lines
    assert long == {}


def test_every_module_has_a_docstring() -> None:
    missing = [
        module.path
        for module in modules(*PACKAGES, "benchmarks", "examples", "tests")
        if not ast.get_docstring(module.tree)
    ]
    assert not missing


def test_every_command_error_has_a_hint() -> None:
    errors = [
        (module, node)
        for module in modules(*PACKAGES)
        for node in module.nodes
        if isinstance(node, ast.Call) and isinstance(node.func, ast.Name) and node.func.id == "CommandError"
    ]
    assert errors
    found = [
        f"{module.path}:{error.lineno}: CommandError without hint="
        for module, error in errors
        if not any(keyword.arg == "hint" for keyword in error.keywords)
    ]
    assert not found, "add a hint on what the user can do next:\n" + "\n".join(found)


def test_no_file_has_a_todo_marker() -> None:
    own = str(Path(__file__).relative_to(ROOT))
    found = []
    for name in sources():
        if name == own or not name.endswith((".py", ".md", ".proto", ".yaml", ".toml", "Makefile", ".sh")):
            continue
        for number, line in enumerate((ROOT / name).read_text(encoding="utf-8").splitlines(), start=1):
            if LEFTOVER.search(line):
                found.append(f"{name}:{number}: {line.strip()}")
    assert not found, "\n".join(found)


@pytest.mark.parametrize("package", [name for name in DESCRIBED if (ROOT / name / "__init__.py").exists()])
def test_every_package_has_an_overview(package: str) -> None:
    assert (ROOT / package / "OVERVIEW.md").exists()


def test_test_files_have_unique_names_and_are_not_in_packages() -> None:
    tests = [name for name in sources() if name.startswith("tests/") and name.endswith(".py")]
    # importlib mode: an __init__.py would make tests/node a package that shadows node.
    assert not [name for name in tests if name.endswith("__init__.py")]
    names = [Path(name).name for name in tests if not name.endswith("conftest.py")]
    assert sorted(names) == sorted(set(names))

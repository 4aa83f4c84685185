"""The process of a Python function: `python bootstrap.py SETTINGS`, where SETTINGS is a JSON object.

Standard input is a socket. Each call arrives as one line: the deadline, a space and the event. The process responds
with one line for the import and one for each call: `+` and the result, or `-` and the error. The result of the import
is the list of the project's source files.

This file imports nothing of Trizone and must run on Python 3.9, because the user may choose the interpreter.
"""

from __future__ import annotations

import ast
import importlib.machinery
import importlib.util
import inspect
import json
import logging
import os
import runpy
import sys
import time
import traceback
import uuid
from collections.abc import Callable
from decimal import Decimal
from functools import cache
from pathlib import Path
from types import ModuleType, SimpleNamespace
from typing import Any
from urllib.parse import quote

# The worker checks these files for changes before each call.
SOURCES_MAX = 200
_SDK_MODULES = ("boto3", "botocore", "dateutil", "jmespath", "s3transfer", "six", "urllib3")
_PACKAGE_FOLDERS = ("site-packages", "dist-packages")
_LIBRARY_FOLDERS = {Path(os.__file__).parent.name, *_PACKAGE_FOLDERS}


class LambdaContext:
    client_context = tenant_id = None

    def __init__(self, arn: str, deadline_ms: int) -> None:
        self.invoked_function_arn = arn
        self.aws_request_id = str(uuid.uuid4())
        self.function_name = os.environ.get("AWS_LAMBDA_FUNCTION_NAME")
        self.function_version = os.environ.get("AWS_LAMBDA_FUNCTION_VERSION")
        self.memory_limit_in_mb = os.environ.get("AWS_LAMBDA_FUNCTION_MEMORY_SIZE")
        self.log_group_name = os.environ.get("AWS_LAMBDA_LOG_GROUP_NAME")
        self.log_stream_name = os.environ.get("AWS_LAMBDA_LOG_STREAM_NAME")
        self.identity = SimpleNamespace(cognito_identity_id=None, cognito_identity_pool_id=None)
        self._deadline_ms = deadline_ms

    def get_remaining_time_in_millis(self) -> int:
        """Return the milliseconds left until the process is killed."""
        # Use the system clock: runtime.clock cannot be imported here, and user code never runs in the simulation.
        return max(0, self._deadline_ms - int(time.time() * 1000))

    def log(self, message: object) -> None:
        sys.stdout.write(str(message))

    def w3c(self) -> dict[str, str]:
        """Return the caller's W3C trace context, which is empty for stream events."""
        return {}


class _LogHandler(logging.StreamHandler):  # type: ignore[type-arg]
    """The handler that Lambda adds to the root logger, with its text or JSON format."""

    request_id = ""

    def filter(self, record: logging.LogRecord) -> bool:
        # Functions may use these fields in their own log formats.
        vars(record).update(aws_request_id=self.request_id, tenant_id=None)
        return bool(super().filter(record))


class _LogFormatter(logging.Formatter):
    _STANDARD = (*vars(logging.makeLogRecord({})), "message", "asctime", "aws_request_id", "tenant_id")

    def format(self, record: logging.LogRecord) -> str:
        at = time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime(record.created)) + f".{int(record.msecs):03}Z"
        request_id, message = getattr(record, "aws_request_id", ""), super().format(record)
        if os.environ.get("AWS_LAMBDA_LOG_FORMAT", "").upper() != "JSON":
            return f"[{record.levelname}]\t{at}\t{request_id}\t{message}"
        extra = {name: value for name, value in vars(record).items() if name not in self._STANDARD}
        line = {"timestamp": at, "level": record.levelname, "message": message, "logger": record.name}
        return json.dumps({**line, "requestId": request_id, **extra}, default=str)


def _set_up_logging() -> _LogHandler:
    handler = _LogHandler(sys.stdout)
    handler.setFormatter(_LogFormatter())
    logging.getLogger().addHandler(handler)
    level = os.environ.get("AWS_LAMBDA_LOG_LEVEL", "").upper().replace("TRACE", "DEBUG")
    if isinstance(logging.getLevelName(level), int):
        logging.getLogger().setLevel(level)
    return handler


class _SdkFinder:
    """Imports the server's copy of boto3 if the function's interpreter has none. On Lambda, boto3 is always there."""

    def __init__(self, folder: str) -> None:
        self._folder = folder

    def find_spec(self, name: str, *_: object, **__: object) -> importlib.machinery.ModuleSpec | None:
        return importlib.machinery.PathFinder.find_spec(name, [self._folder]) if name in _SDK_MODULES else None


class _CallingLines:
    """Adds the calling source line to each DynamoDB request, for the request log. Hooks into botocore's import."""

    def __init__(self, project: str) -> None:
        self._project = project

    def find_spec(self, name: str, *_: object, **__: object) -> None:
        if name == "botocore.session":
            handlers = importlib.import_module("botocore.handlers")
            handlers.BUILTIN_HANDLERS.append(("before-send.dynamodb", self._add_header))

    def _add_header(self, request: Any, **_: object) -> None:
        for frame, line in traceback.walk_stack(inspect.currentframe()):
            if path := _own_path(frame.f_code.co_filename, self._project, os.environ.get("LAMBDA_TASK_ROOT", "")):
                text = f"{path}:{line} in {frame.f_code.co_name}"
                request.headers["x-trizone-caller"] = quote(text, errors="replace")
                return


@cache
def _own_path(filename: str, *roots: str) -> str:
    """Return a source file's path relative to the first root that contains it, or "" for library files."""
    file = Path(filename)
    root = next((Path(one) for one in roots if one and Path(one) in file.parents), None)
    if root is None or filename == __file__ or not _LIBRARY_FOLDERS.isdisjoint(file.parts):
        return ""
    path = file.relative_to(root)
    package = path.parts[0].removesuffix(".py")
    is_installed = package in _SDK_MODULES or any(root.glob(f"{package}-*.dist-info"))
    return "" if is_installed else path.as_posix()


def _import_root(file: Path, project: Path | None) -> Path:
    """Return the directory that belongs on `sys.path` for a handler that is given as a file."""
    root = file.parent
    while root not in (project, root.parent) and (root / "__init__.py").exists():
        root = root.parent
    if root != file.parent:
        return root
    # The file may be in a package without __init__.py. Only its imports show where that package starts.
    folders, depth = [folder.name for folder in file.parents][:-1], 0
    for node in ast.walk(ast.parse(file.read_bytes(), str(file))):
        if isinstance(node, ast.ImportFrom) and node.level:
            depth = max(depth, 0 if project else min(node.level, len(folders)))
        elif isinstance(node, (ast.Import, ast.ImportFrom)):
            names = [node.module or ""] if isinstance(node, ast.ImportFrom) else [one.name for one in node.names]
            for package in {name.partition(".")[0] for name in names}.intersection(folders):
                # Skip names that refer to a sibling of the file or to an installed module.
                is_sibling = importlib.machinery.PathFinder.find_spec(package, [str(file.parent)]) is not None
                if not is_sibling and package not in sys.modules and importlib.util.find_spec(package) is None:
                    depth = max(depth, folders.index(package) + 1)
    return project if project and not depth else file.parents[depth]


def _package_of(file: Path, root: Path) -> str:
    """Return the package that the file belongs to, or "" if there is none or its name resolves to another package."""
    parts = file.parent.relative_to(root).parts if root in file.parents else ()
    if not parts or any("." in part for part in (*parts, file.stem)) or parts[0] in sys.modules:
        return ""
    top = importlib.util.find_spec(parts[0])
    return ".".join(parts) if top and str(root / parts[0]) in (top.submodule_search_locations or ()) else ""


def _add_siblings(file: Path, package: str) -> str:
    """Make the modules next to the file importable by their bare names. Return the package to import the file in."""
    folder, top = str(file.parent), package.partition(".")[0]
    is_regular = bool(package) and (file.parent / "__init__.py").exists()
    if top and importlib.machinery.PathFinder.find_spec(top, [folder]) is not None:
        if is_regular or top == file.stem:
            # app/app.py must not hide its own package.
            importlib.import_module(top)
        else:
            package = ""
    if is_regular:
        # Siblings precede the root's modules, but must not hide the standard library: app/types.py is not `types`.
        root = sys.path.pop(0)
        at = next((at for at, one in enumerate(sys.path) if Path(one).name in _PACKAGE_FOLDERS), len(sys.path))
        sys.path[at:at] = [folder, root]
    else:
        sys.path.insert(0, folder)
    return package


def _import_file(file: Path, root: Path) -> ModuleType:
    package = _add_siblings(file, _package_of(file, root))
    if package:
        return importlib.import_module(package if file.stem == "__init__" else f"{package}.{file.stem}")
    spec = importlib.util.spec_from_file_location(file.stem, file)
    assert spec is not None, "the name ends with .py"
    module = importlib.util.module_from_spec(spec)
    sys.modules.setdefault(file.stem, module)
    exec(compile(file.read_bytes(), file, "exec", dont_inherit=True), module.__dict__)
    return module


def _load(settings: dict[str, str]) -> tuple[Callable[[object, LambdaContext], object], list[str]]:
    """Import the handler. Return it with the project's source files that were imported."""
    source, name = settings["source"], settings["handler"]
    project = Path(settings["root"]) if settings["root"] else None
    is_file = Path(source).is_absolute()
    root = _import_root(Path(source), project) if is_file else Path.cwd()
    sys.path[:0] = dict.fromkeys(map(str, (root, project or root)))
    dotted = Path(source).stem if is_file else source
    if is_file and root in Path(source).parents:
        dotted = ".".join(Path(source).relative_to(root).with_suffix("").parts)
    os.environ.update(LAMBDA_TASK_ROOT=str(root), _HANDLER=f"{dotted}.{name}")
    module = _import_file(Path(source), root) if is_file else importlib.import_module(source)
    handler = _checked_handler(module, name)
    files = [Path(vars(one).get("__file__") or "") for one in list(sys.modules.values()) if type(one) is ModuleType]
    own = [file for file in files if {root, project}.intersection(file.parents)]
    return handler, [str(file) for file in own if _LIBRARY_FOLDERS.isdisjoint(file.parts)][:SOURCES_MAX]


def _checked_handler(module: ModuleType, name: str) -> Callable[[object, LambdaContext], object]:
    handler: Callable[[object, LambdaContext], object] | None = getattr(module, name, None)
    if handler is None:
        defined = [key for key, one in vars(module).items() if inspect.isfunction(one) and not key.startswith("_")]
        raise AttributeError(
            f"{module.__name__} has no handler {name!r}; its functions: {', '.join(defined) or 'none'}"
        )
    if inspect.iscoroutinefunction(handler):
        raise TypeError("a handler cannot be async: call asyncio.run in it")
    try:
        inspect.signature(handler, follow_wrapped=False).bind(None, None)
    except TypeError:
        raise TypeError(f"{name} must be a function that takes two arguments: event and context") from None
    except ValueError:
        pass  # a compiled function may have no signature
    return handler


def _plain(value: object) -> float:
    if isinstance(value, Decimal):
        return int(value) if value.is_finite() and value == value.to_integral_value() else float(value)
    if inspect.iscoroutine(value):
        raise TypeError("a handler cannot be async: call asyncio.run in it")
    raise TypeError(f"the result cannot be written as JSON: it contains a {type(value).__name__}")


def _failure(error: BaseException) -> bytes:
    # The traceback starts at the user's first frame.
    trace = error.__traceback__
    while trace and trace.tb_frame.f_globals.get("__name__", "").partition(".")[0] in ("__main__", "importlib", "ast"):
        trace = trace.tb_next
    traceback.print_exception(type(error), error, trace)
    return b"-%b\n" % " ".join(f"{type(error).__name__}: {error}"[:1000].split()).encode(errors="replace")


def _set_up_interpreter(sdk_folder: str) -> None:
    # Trizone's top-level folders must not hide a project's own `services` or `server`.
    here = Path(__file__).resolve()
    sys.path[:] = [folder for folder in sys.path if Path(folder).resolve() not in (here.parent, here.parents[2])]
    sys.meta_path.append(_SdkFinder(sdk_folder))
    # Cached bytecode would miss an edit of the same length within a second.
    sys.dont_write_bytecode = True
    sys.stdout = os.fdopen(1, "w", buffering=1, encoding="utf-8", errors="replace", closefd=False)
    os.environ.setdefault("AWS_EXECUTION_ENV", f"AWS_Lambda_python{sys.version_info.major}.{sys.version_info.minor}")
    os.environ.setdefault("LAMBDA_RUNTIME_DIR", str(here.parent))
    stream = f"{time.strftime('%Y/%m/%d')}/[{os.environ.get('AWS_LAMBDA_FUNCTION_VERSION')}]{uuid.uuid4().hex}"
    os.environ.setdefault("AWS_LAMBDA_LOG_STREAM_NAME", stream)


def main() -> None:
    """Respond to calls until the worker is gone."""
    settings = json.loads(sys.argv.pop())
    calls, responses = os.fdopen(os.dup(0), "rb"), os.fdopen(os.dup(0), "wb")
    # Redirect stdin, so that a function that reads it cannot consume the next call.
    os.dup2(os.open(os.devnull, os.O_RDONLY), 0)

    def respond(line: bytes) -> None:
        sys.stdout.flush()
        responses.write(line)
        responses.flush()

    _set_up_interpreter(settings["sdk"])
    if gate := os.environ.get("TRIZONE_GATE"):
        # An exploration has started the cluster, and its reruns must not repeat the function's messages.
        runpy.run_path(f"{gate}/firewall.py")["Firewall"](gate)
    if settings.get("calling_lines"):
        sys.meta_path.insert(0, _CallingLines(settings["root"]))
    log_handler = _set_up_logging()
    try:
        handler, sources = _load(settings)
    except BaseException as error:
        respond(_failure(error))
        return
    respond(b"+%b\n" % json.dumps(sources).encode())
    for call in calls:
        deadline_ms, _, event = call.partition(b" ")
        context = LambdaContext(settings["arn"], int(deadline_ms))
        log_handler.request_id = context.aws_request_id
        os.environ["_X_AMZN_TRACE_ID"] = f"Root=1-{int(time.time()):08x}-{uuid.uuid4().hex[:24]};Sampled=0"
        try:
            respond(b"+%b\n" % json.dumps(handler(json.loads(event), context), default=_plain).encode())
        except BaseException as error:
            respond(_failure(error))


if __name__ == "__main__":
    main()

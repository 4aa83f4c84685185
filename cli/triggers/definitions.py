"""Builds the function and the failure destination to register from the arguments of `trizone trigger add`.

Invariant: every failure is a CommandError that names the invalid argument.
"""

import os
import re
import shutil
from contextlib import suppress
from dataclasses import dataclass
from hashlib import blake2b
from pathlib import Path
from typing import Any, Final
from urllib.parse import urlsplit

from pydantic import ValidationError

from cli.triggers.admin import TriggerOperator
from local.base.errors import usage_error
from local.base.invocation import TRIZONE
from topology.settings.error_messages import reason_of
from topology.settings.functions import DestinationSettings, FunctionSettings, handler_in, is_url

_NOTATIONS: Final = "specify file.py:handler, module.handler or a URL"


@dataclass(frozen=True, slots=True)
class FunctionOptions:
    name: str = ""
    timeout_s: int | None = None
    root: str = ""
    python: str = ""
    env: tuple[str, ...] = ()
    role: str = ""


def new_function(operator: TriggerOperator, given: str, options: FunctionOptions) -> FunctionSettings | None:
    """Return the function to register, or None if `given` is the name of a known function."""
    if ":" not in given and not given.endswith(".py"):
        try:
            operator.names.function(given)
        except LookupError as error:
            if not all(handler_in(given)):
                raise usage_error(str(error), _NOTATIONS) from error
        else:
            if options != FunctionOptions():
                hint = "omit --name, --timeout, --root, --python, --env and --role"
                raise usage_error(f"function {given} is already configured", hint)
            return None
    fields, natural_name = _located(given, options.root)
    name = options.name or re.sub(r"[^A-Za-z0-9_]+", "-", natural_name).strip("-")[:64] or "function"
    if options.timeout_s:
        fields["timeout_ms"] = options.timeout_s * 1000
    if options.role:
        fields["role"] = options.role
    wanted = _checked(
        FunctionSettings, name=name, python=_interpreter(options.python), env=_variables(options.env), **fields
    )
    taken = [one.name for one in operator.settings.functions] + [row["function"] for row in operator.rows()]
    with suppress(LookupError):
        if name in taken and (known := operator.names.function(name)) != wanted:
            # The same file is the same function, even if it is added from another directory.
            is_same_file = not options.root and Path(handler_in(wanted.target)[0]).is_absolute()
            if is_same_file and known == wanted.model_copy(update={"root": known.root}):
                return known
            raise usage_error(
                f"function {name} already exists with different settings", "choose another name with --name"
            )
    return wanted


def new_destination(operator: TriggerOperator, given: str) -> DestinationSettings | None:
    """Return the failure destination to register, or None if `given` is empty or names a configured one."""
    if not given or any(one.name == given for one in operator.settings.failure_destinations):
        return None
    target = given if "://" in given else str(Path(given).absolute())
    digest = blake2b(target.encode(errors="replace"), digest_size=6).hexdigest()
    return _checked(DestinationSettings, name=f"failures-{digest}", target=target)


def _checked[Named: (FunctionSettings, DestinationSettings)](kind: type[Named], **fields: Any) -> Named:
    try:
        return kind(**fields)
    except ValidationError as error:
        first = error.errors()[0]
        # Quote only string inputs, because a mapping may hold secrets.
        subject = f"{first['input']!r} " if isinstance(first["input"], str) else ""
        raise usage_error(subject + reason_of(first), f"see `{TRIZONE} trigger add --help`") from error


def _located(given: str, root: str) -> tuple[dict[str, Any], str]:
    """Return the fields `target` and `root` with absolute paths, and a default name for the function."""
    if root and not Path(root).is_dir():
        raise usage_error(
            f"--root: directory {root} not found", "specify the root directory for the function's imports"
        )
    root = root and os.path.abspath(root)
    if is_url(given):
        named = re.search(r"/functions/([^/]+)/invocations", given)
        return {"target": given, "root": root}, named[1] if named else urlsplit(given).netloc
    if "://" in given:
        raise usage_error(f"invalid URL {given!r}", "use a URL such as http://127.0.0.1:9000")
    source, handler = handler_in(f"{given}:handler" if given.endswith(".py") else given)
    if not source:
        hint = _NOTATIONS + ("; for a module in another directory, add --root" if given.startswith(("/", ".")) else "")
        raise usage_error(f"{given!r} does not name a handler", hint)
    here = Path.cwd()
    if given.endswith((".py", f".py:{handler}")):
        path = Path(source).absolute()
        if not path.is_file():
            raise usage_error(f"file {path} not found", _NOTATIONS)
        is_below = not Path(source).is_absolute() and here in path.parent.parents and ".." not in path.parts
        if not root and is_below and not (here / "__init__.py").exists():
            root = str(here)
        fields, stem = {"target": f"{path}:{handler}", "root": root}, path.stem
    else:
        fields, stem = {"target": given, "root": root or str(here)}, source.rpartition(".")[2]
    return fields, stem if handler in ("handler", "lambda_handler") else f"{stem}-{handler}"


def _interpreter(given: str) -> str:
    if not given:
        return ""
    found = shutil.which(Path(given, "bin", "python") if Path(given).is_dir() else given)
    if found is None:
        raise usage_error(
            f"--python: interpreter {given} not found", "specify a Python executable or a virtual environment"
        )
    # Do not resolve symbolic links, which an interpreter needs to find its virtual environment.
    return os.path.abspath(found)


def _variables(given: tuple[str, ...]) -> dict[str, str]:
    variables = {}
    for entry in given:
        name, has_value, value = entry.partition("=")
        if not has_value and name not in os.environ:
            raise usage_error(
                f"--env: {name!r} has no value and is not set in this shell", "specify a value, such as --env STAGE=dev"
            )
        variables[name] = value if has_value else os.environ[name]
    return variables

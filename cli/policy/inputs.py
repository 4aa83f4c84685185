"""Parses the policy files and condition keys that both policy commands accept."""

from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Annotated, Final

import typer

from access.accounts import user_principal
from access.callers import Context, Need, Principal
from access.keys import clock_keys, route_keys
from access.policy import Kind, Policy, load_policy, warnings_of
from cli.console import note
from local.base.errors import usage_error
from runtime.files import read_limited
from topology.settings.yaml_lines import InvalidFile

_TAG: Final = "aws:principaltag/"

ContextOption = Annotated[
    list[str] | None,
    typer.Option("--context", metavar="KEY=VALUE", help="Condition key of the request. Repeat it for more values."),
]


def read_file[Loaded](path: Path, load: Callable[[bytes, str], Loaded]) -> Loaded:
    """Load a policy file or an access file. Raises CommandError."""
    try:
        return load(read_limited(path), str(path))
    except OSError as error:
        raise usage_error(f"cannot read {path}: {error.strerror}", "check the path and its permissions") from error
    except InvalidFile as error:
        raise usage_error(str(error), "fix the errors listed above") from error


def read_policy(path: Path, kind: Kind) -> Policy:
    policy = read_file(path, lambda data, source: load_policy(data, kind, source))
    warn_about([policy])
    return policy


def warn_about(policies: Iterable[Policy]) -> None:
    for warning in warnings_of(policies):
        note(f"warning: {warning}")


def parse_context(options: Sequence[str] | None) -> Context:
    """Parse the values of `--context`. Raises CommandError."""
    context: dict[str, tuple[str, ...]] = {}
    for option in options or ():
        key, equals, value = option.partition("=")
        if not equals or ":" not in key:
            raise usage_error(f"--context {option!r} is not KEY=VALUE", "for example, --context aws:SourceIp=10.0.0.1")
        context[key.lower()] = (*context.get(key.lower(), ()), value)
    return context


def principal_tags(context: Context) -> dict[str, str]:
    return {key.removeprefix(_TAG): values[-1] for key, values in context.items() if key.startswith(_TAG)}


def user_with_policies(paths: Sequence[Path], context: Context) -> Principal:
    """Build a hypothetical user with these policy files. Its name, id and tags come from `context`."""
    policies = tuple(read_policy(path, "identity") for path in paths)
    user = user_principal(context.get("aws:username", ("test",))[-1], policies, principal_tags(context))
    return replace(user, user_id=context.get("aws:userid", (user.user_id,))[-1])


def default_context(need: Need, now_ms: int, *, is_tls: bool = True) -> dict[str, tuple[str, ...]]:
    """Return the condition keys that every request has."""
    context: dict[str, tuple[str, ...]] = {
        **clock_keys(now_ms),
        "aws:securetransport": ("true" if is_tls else "false",),
        **route_keys(need.action),
    }
    if region := "".join(need.resource.split(":")[3:4]):
        context["aws:requestedregion"] = (region,)
    return context

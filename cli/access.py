"""`trizone env`, `trizone console`, and the connection details that `trizone up` prints for a secure cluster.

Invariant: `up` prints a secret only to a terminal, because redirected output often ends up in a log.
"""

import json
import shlex
import sys
from collections.abc import Mapping
from typing import Annotated

import typer

from cli.console import note, say
from cli.console_link import token_part
from cli.options import DataOption, JsonOption
from local.base.errors import CommandError, unknown_name
from local.base.invocation import TRIZONE
from local.clients.console_api import ConsoleApi, NoResponse, Refused
from local.clients.status_probe import settings_with_all_routers
from local.control.access import URL_VARIABLE, control_variables
from local.data_dir.folder import DEFAULT_FOLDER, ClusterFolder
from local.security.credentials import DENIAL_HINT, client_environment, credentials_of
from local.settings.security import is_secured, link_rows
from topology.settings.cluster import ClusterSettings

TIMEOUT_S = 10.0
_SECRETS = ("AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN")
_OPTIONAL = ("AWS_SESSION_TOKEN", "TRIZONE_TLS", "TRIZONE_DAX_ENDPOINT", "TRIZONE_DAX_ENDPOINTS", URL_VARIABLE)

UserOption = Annotated[str, typer.Option("--user", metavar="NAME", help="User in the access file (default: root).")]


def shell_lines(variables: Mapping[str, str]) -> list[str]:
    """Return shell commands that set these variables and unset any that another cluster may have left behind."""
    lines = [f"export {name}={shlex.quote(value)}" for name, value in variables.items()]
    stale = [name for name in _OPTIONAL if name not in variables]
    return [*lines, f"unset {' '.join(stale)}"] if stale else lines


def env(user: UserOption = "", data: DataOption = DEFAULT_FOLDER, as_json: JsonOption = False) -> None:
    """Print the variables that connect the AWS CLI and SDKs to a cluster.

    Set them in your shell with eval "$(trizone env)". On a secure cluster, they include a secret access key.

    With DAX, TRIZONE_DAX_ENDPOINT is the first cache node's URL, and TRIZONE_DAX_ENDPOINTS lists all of them.
    On a temporary cluster, TRIZONE_CONTROL_URL is its control API.

    Example: trizone env
    Example: trizone env --user alice
    """
    folder = ClusterFolder(data)
    variables = client_environment(folder.first_cluster().settings(), user)
    if not user:
        variables |= control_variables(folder)
    typer.echo(json.dumps(variables, indent=2) if as_json else "\n".join(shell_lines(variables)))


def console(
    user: UserOption = "",
    router: Annotated[
        str, typer.Option("--router", metavar="NAME", help="Router that serves the console (default: the first).")
    ] = "",
    data: DataOption = DEFAULT_FOLDER,
) -> None:
    """Print a link to the web console.

    On a secure cluster, the link signs you in. It works once and expires after five minutes.
    On macOS, the link also carries the fault token if fault injection is on.

    Example: trizone console
    Example: trizone console --user alice
    """
    folder = ClusterFolder(data).first_cluster()
    settings = settings_with_all_routers(folder)
    names = [one.id for one in settings.routers]
    if router and router not in names:
        raise unknown_name("router", router, names)
    chosen = settings.router(router or names[0])
    try:
        credentials = credentials_of(settings, user)
    except CommandError:
        if user or not settings.security.certificates:
            raise
        # The operator's certificate may still be readable.
        credentials = None
    if not is_secured(settings):
        typer.echo(settings.console_of(chosen) + token_part(folder, settings, "#"))
        return
    key = credentials if settings.security.access_file else None
    try:
        link = ConsoleApi(settings, chosen, folder.cluster_id(), TIMEOUT_S, key).post("console-link")
    except Refused as error:
        raise CommandError(str(error), hint=DENIAL_HINT) from error
    except NoResponse as error:
        raise CommandError(str(error), hint=folder.commands.status) from error
    # A link for a named user may be meant for another person.
    token = "" if user else token_part(folder, settings, "&")
    typer.echo(f"{settings.console_of(chosen)}#sign-in={link['code']}{token}")
    note(f"the link signs in as {link['principal']}; it works once, within {link['expires_in_s'] // 60} minutes")


def link_lines(settings: ClusterSettings) -> list[str]:
    return [
        f"private link {link['name']} (router {link['router']}): {link['endpoint']}"
        + (f", SDK {link['grpc_address']}" if link["grpc_address"] else "")
        for link in link_rows(settings)
    ]


def show_access(folder: ClusterFolder, settings: ClusterSettings) -> None:
    if settings.security.access_file:
        say(f"users     {settings.security.access_file} (reloaded when it changes)")
    say(f'connect   eval "$({TRIZONE} env{folder.option})" sets these variables:')
    try:
        variables = client_environment(settings)
    except CommandError as error:
        say(f"          {error}; use `{TRIZONE} env --user NAME{folder.option}`")
        return
    is_terminal = sys.stdout.isatty()
    for name, value in variables.items():
        is_shown = is_terminal or name not in _SECRETS
        say(f"          export {name}={shlex.quote(value)}" if is_shown else f"          # {name} is not shown here")

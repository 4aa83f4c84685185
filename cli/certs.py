"""`trizone certs`: create, renew and list the certificates of a cluster and of its private links."""

import json
import re
from datetime import timedelta
from pathlib import Path
from typing import Annotated

import typer
from rich.markup import escape

from cli import console
from cli.options import DEFAULT_DATA_HELP, JsonOption
from local.base.errors import EXIT_FAILED, EXIT_USAGE, CommandError
from local.base.invocation import TRIZONE, option, shortest
from local.base.text_tables import FittedTable
from local.data_dir.folder import ClusterFolder, default_folder
from local.security.certificate_report import report
from local.security.certificates import (
    AUTHORITY,
    LINKS,
    Issuing,
    ensure_certificates,
    ensure_link_authority,
    is_managed_elsewhere,
    issue_link_client,
)
from local.settings.config_file import DEFAULT_CONFIG, read_settings, settings_to_start
from runtime.texts import printable
from topology.settings.certificates import remembered_directory
from topology.settings.cluster import ClusterSettings
from topology.settings.loader import load_settings
from wire.tls import CA_FILE, CERT_FILE, KEY_FILE, ROLE_CA_FILE
from wire.tls_files import utc_text
from wire.tls_roles import NODE, ROLES, ROUTER

_NAME = re.compile(r"[a-z0-9-]{1,32}")

app = typer.Typer(no_args_is_help=True, help="Create, renew and list TLS certificates.")

DataOption = Annotated[
    Path | None, typer.Option("--data", help="Data directory of the cluster.", show_default=DEFAULT_DATA_HELP)
]
ConfigOption = Annotated[
    Path | None, typer.Option("--config", help="Settings file to use instead of a data directory.")
]
DirOption = Annotated[
    Path | None,
    typer.Option("--dir", help="Certificates directory.", show_default="security.certificates in the settings"),
]
NodeHostOption = Annotated[
    list[str] | None,
    typer.Option("--node-host", metavar="HOST", help="Another DNS name or address of a node, or '*' (repeatable)."),
]
RouterHostOption = Annotated[
    list[str] | None,
    typer.Option("--router-host", metavar="HOST", help="Another DNS name or address of a router (repeatable)."),
]
DaysOption = Annotated[
    int | None, typer.Option("--days", min=1, max=3650, help="Lifetime in days.", show_default="365, or as before")
]
NewKeyOption = Annotated[bool, typer.Option("--new-key", help="Also replace the private key.")]


def _find(data: Path | None, config: Path | None, directory: Path | None) -> tuple[ClusterSettings | None, Path]:
    """Return the settings and the certificates directory. The settings are None if only a directory is given."""
    if data is not None and config is not None:
        raise CommandError("--data and --config cannot be combined", hint="pass one of them", exit_code=EXIT_USAGE)
    if directory is not None and data is None and config is None:
        return None, directory
    folder = ClusterFolder(data or default_folder())
    # The regions in one data directory share their certificates.
    folder = folder.first_cluster()
    settings: ClusterSettings | None = None
    if config is not None:
        settings = read_settings(config)
    elif data is None and not folder.exists:
        settings = settings_to_start(DEFAULT_CONFIG)
    elif folder.joined_node() is None:
        settings = folder.settings()
    named = settings.security.certificates if settings else remembered_directory(folder.path)
    if directory is None and not named:
        hint = f"pass --dir DIR, set security.certificates in the settings, or run `{TRIZONE} up --secure`"
        raise CommandError("the settings name no certificates directory", hint=hint, exit_code=EXIT_USAGE)
    return settings, directory or Path(named).expanduser()


def _lifetime(days: int | None) -> timedelta | None:
    return timedelta(days=days) if days else None


def _issue(settings: ClusterSettings | None, directory: Path, issuing: Issuing) -> None:
    if is_managed_elsewhere(directory):
        raise CommandError(
            f"{directory} has certificates, but no {AUTHORITY}/{KEY_FILE} to sign new ones with",
            hint="run this command where the authority's key is kept, or replace the files using your own authority",
            exit_code=EXIT_USAGE,
        )
    written = ensure_certificates(settings or load_settings("", "defaults"), directory, issuing)
    for cert_file in written:
        console.say(printable(f"wrote {shortest(cert_file)}"))
    if not written:
        console.say("no certificate needed a change")
    for link in settings.private_links if settings else ():
        if Path(link.client_ca_file).resolve() == (directory / LINKS / link.name / CA_FILE).resolve():
            ensure_link_authority(directory, link.name)
    if problems := [entry.problem for entry in report(directory) if entry.problem and entry.name in ROLES]:
        hint = "replace it using the authority that signed it, or delete its directory and run this command again"
        raise CommandError(printable(problems[0]), hint=hint)


@app.command()
def create(
    node_host: NodeHostOption = None,
    router_host: RouterHostOption = None,
    days: DaysOption = None,
    data: DataOption = None,
    config: ConfigOption = None,
    directory: DirOption = None,
) -> None:
    """Create a certificate authority and a certificate for each role.

    Existing certificates are replaced only if they lack a host or are due for renewal, so this can run on a schedule.

    Example: trizone certs create --dir certificates
    Example: trizone certs create --config cluster.yaml --dir certificates
    Example: trizone certs create --router-host db.example.com
    """
    settings, directory = _find(data, config, directory)
    hosts = {NODE: node_host or [], ROUTER: router_host or []}
    _issue(settings, directory, Issuing(hosts=hosts, lifetime=_lifetime(days)))
    console.say(printable(f"clients verify the cluster with {shortest(directory / CA_FILE)}"))


@app.command()
def renew(
    days: DaysOption = None,
    new_key: NewKeyOption = False,
    data: DataOption = None,
    config: ConfigOption = None,
    directory: DirOption = None,
) -> None:
    """Renew the certificate of each role now. Running processes use the new files without a restart.

    Example: trizone certs renew
    Example: trizone certs renew --dir certificates --days 90 --new-key
    """
    settings, directory = _find(data, config, directory)
    _require_certificates(directory)
    _issue(settings, directory, Issuing(lifetime=_lifetime(days), renews_all=True, replaces_keys=new_key))


@app.command()
def show(
    as_json: JsonOption = False, data: DataOption = None, config: ConfigOption = None, directory: DirOption = None
) -> None:
    """List the certificates with their hosts and expiry dates. The exit code is 1 if one cannot be used.

    Example: trizone certs show --json
    """
    _, directory = _find(data, config, directory)
    _require_certificates(directory)
    entries = report(directory)
    if as_json:
        listed = [entry.to_json() for entry in entries]
        typer.echo(json.dumps({"directory": str(directory.absolute()), "certificates": listed}, indent=2))
    else:
        table = FittedTable("certificate", "expires", "state", "hosts")
        for entry in entries:
            state = "[red]unusable[/]" if entry.problem else "[yellow]renewal due[/]" if entry.is_due else "valid"
            expires = utc_text(entry.expires_s) if entry.expires_s else "-"
            table.add_row(escape(printable(entry.name)), expires, state, escape(printable(", ".join(entry.hosts))))
        console.show(console.out, table)
        for problem in dict.fromkeys(entry.problem for entry in entries if entry.problem):
            console.say(printable(f"problem: {problem}"))
    if any(entry.problem for entry in entries):
        raise typer.Exit(EXIT_FAILED)


@app.command()
def client(
    link: Annotated[str, typer.Argument(metavar="LINK", help="Name of the private link.")],
    name: Annotated[str, typer.Argument(metavar="NAME", help="Name of the client.")],
    days: DaysOption = None,
    new_key: NewKeyOption = False,
    data: DataOption = None,
    config: ConfigOption = None,
    directory: DirOption = None,
) -> None:
    """Issue or renew the certificate of a private link's client.

    Each link has its own authority, which is created on first use. Its certificates give no access to other ports.

    Example: trizone certs client acme billing --dir certificates
    """
    for given in (link, name):
        if not _NAME.fullmatch(given):
            hint = "use 1 to 32 characters of a-z, 0-9 and -"
            raise CommandError(printable(f"invalid name {given!r}"), hint=hint, exit_code=EXIT_USAGE)
    _, directory = _find(data, config, directory)
    _require_certificates(directory)
    issuing = Issuing(lifetime=_lifetime(days), renews_all=True, replaces_keys=new_key)
    home = issue_link_client(directory, link, name, issuing)
    console.say(printable(f"give the client {CERT_FILE}, {KEY_FILE} and {ROLE_CA_FILE} from {shortest(home)}"))
    console.say(printable(f"the link's client_ca_file is {(directory / LINKS / link / CA_FILE).absolute()}"))


def _require_certificates(directory: Path) -> None:
    if not report(directory):
        hint = f"create them with `{TRIZONE} certs create{option('--dir', shortest(directory))}`"
        raise CommandError(printable(f"there are no certificates in {directory}"), hint=hint)

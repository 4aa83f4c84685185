"""`trizone init`: write a first cluster.yaml for a user, or prepare the data directory that containers share.

Invariants: the command starts no process, and never overwrites the user's settings file.
"""

from pathlib import Path
from typing import Annotated

import typer

from cli.console import say
from cli.options import DEFAULT_DATA_HELP, DaxOption, SecureOption
from dynamo.arns import use_account
from local.base.invocation import TRIZONE
from local.base.processes import usable_cores
from local.data_dir.folder import ClusterFolder, default_folder
from local.security.preparation import last_security, prepare_files, require_files, require_stopped
from local.security.secrets_directory import publish_bundle, with_secrets_outside
from local.settings.config_file import DEFAULT_CONFIG, SHIPPED_CONFIG, read_settings, settings_to_start
from local.settings.ports import spare_ports
from local.settings.resolve import resolve
from local.settings.security import with_security
from local.start.dax_choice import remember_dax, require_same_cache_nodes, with_dax
from local.start.one_cluster import running_in
from local.start.plans import with_account
from runtime.secrets_record import read_record


def init(
    config: Annotated[
        Path | None, typer.Option("--config", help="Settings file.", show_default=str(DEFAULT_CONFIG))
    ] = None,
    data: Annotated[
        Path | None, typer.Option("--data", help="Data directory of the cluster.", show_default=DEFAULT_DATA_HELP)
    ] = None,
    secure: SecureOption = None,
    dax: DaxOption = None,
) -> None:
    """Create a commented cluster.yaml, or prepare a data directory for containers.

    If you give no options and cluster.yaml does not exist, the command creates it for you to edit before `up`.

    Otherwise it prepares the data directory for processes that another tool starts. It starts nothing itself.

    If the directory is already prepared, the command keeps the cluster ID and rejects incompatible settings.

    With --secure, it also creates the access file and the certificates if they are missing.

    Example: trizone init
    Example: trizone init --config deploy/cluster.yaml --data shared
    """
    if config is None and data is None and secure is None and dax is None and not DEFAULT_CONFIG.exists():
        _write_config(DEFAULT_CONFIG)
    else:
        _prepare(config or DEFAULT_CONFIG, data or default_folder(), secure, dax)


def _write_config(path: Path) -> None:
    text = SHIPPED_CONFIG.read_text(encoding="utf-8")
    # Create the file exclusively, because another command may have created it since the check.
    with path.open("x", encoding="utf-8") as file:
        file.write(text)
    say(f"wrote {path} with a description of every setting")
    say(f"start the cluster with: {TRIZONE} up")


def _prepare(config: Path, data: Path, secure: bool | None, dax: bool | None) -> None:
    wanted = settings_to_start(config) if secure or dax else read_settings(config)
    folder = ClusterFolder(data)
    folder.create()
    with folder.lock():
        wanted = with_account(folder, wanted)
        use_account(wanted.account_id)
        wanted = with_security(with_dax(folder, wanted, dax), last_security(folder), folder.path, secure=secure)
        running = running_in(folder, wanted)
        # Compose and Kubernetes keep the secrets in volumes of their own.
        paths = (wanted.security.access_file, wanted.security.certificates)
        if read_record(folder.path) or any(Path(path).is_relative_to(folder.path) for path in paths):
            (wanted,) = with_secrets_outside(folder, {"": wanted}, say, is_stopped=not running).values()
        require_stopped(folder, wanted, running)
        resolved = resolve(
            wanted,
            folder=folder.path,
            previous=folder.previous(),
            http_port=None,
            running=frozenset(),
            # The processes run elsewhere, so the ports that are in use on this machine are irrelevant.
            is_free=lambda _host, _port: True,
            spare_ports=spare_ports(folder.path),
            cores=usable_cores(),
        )
        require_same_cache_nodes(folder, resolved.settings, running)
        # Without --secure, the files may exist only where the processes run.
        if secure:
            prepare_files(resolved.settings, creates=True)
            require_files(resolved.settings, resolved.settings.zones)
        publish_bundle(folder)
        folder.remember(resolved)
        remember_dax(folder, dax)
    say(f"wrote {folder.settings_path} and cluster-id for cluster {folder.cluster_id()}")

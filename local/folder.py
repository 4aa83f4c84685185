"""A cluster's data folder: what lies where, and the lock that lets only one supervisor work in it.

    cluster.yaml   the resolved settings every process reads     cluster-id   the cluster's uuid
    ports.json     which port was asked for and which given      lock         held by the supervisor, names its pid
    fault-token    who has it may inject faults, where those are enabled
    settings-file  names the file that the last `up` was given
    nodes/<id>/    a node's data     logs/<name>.log     run/<name>.pid
    archive/       backups, unless archive.url says otherwise    buckets/     exports and imports, likewise
    nodes/<id>.rebuild    beside it until that node has begun to be rebuilt (node.damage)

The folder of `up --regions` has `trizone-regions.json`, a `lock`, and such a folder for each region.

Used by every command. Law: files appear whole or not at all (written beside, synced, renamed).
"""

from __future__ import annotations

import fcntl
import json
import os
import secrets
import uuid
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import UTC, datetime
from pathlib import Path

import yaml

from archive.locations import with_absolute_folders
from local.errors import EXIT_USAGE, CommandError
from local.invocation import TRIZONE, Commands, option, shortest
from local.processes import ProcessRecord, identify
from local.resolve import PortUse, Previous, Resolved, with_ports
from runtime.files import write_whole
from topology.settings import ClusterSettings, FaultInjectionSettings, SettingsError, load_settings

DEFAULT_FOLDER = Path("data")
DEFAULT_CONFIG = Path("cluster.yaml")
# Beside the folder `tools`, in the repository and where the server is installed (tools.wheel_hook).
SHIPPED_CONFIG = Path(__file__).parents[1] / "cluster.yaml"
HEADER = (
    "# Written by `trizone up` from your settings file; the processes of this cluster read it. Edit yours instead.\n"
)


def read_settings(path: Path, *, is_resolved: bool = False) -> ClusterSettings:
    """The settings in `path`; raises CommandError (usage) with every problem, or when it cannot be read."""
    try:
        data = path.read_bytes()
    except FileNotFoundError:
        raise CommandError(
            f"there is no settings file {path}",
            hint=f"name one with --config, or let `{TRIZONE} init` write a cluster.yaml here",
            exit_code=EXIT_USAGE,
        ) from None
    except OSError as error:
        raise CommandError(
            f"{path} cannot be read: {error}", hint="name another file with --config", exit_code=EXIT_USAGE
        ) from error
    try:
        return with_absolute_folders(load_settings(data, str(path), is_resolved=is_resolved), path.parent.resolve())
    except SettingsError as error:
        raise CommandError(str(error), hint="correct the lines above", exit_code=EXIT_USAGE) from error


def config_option(config: Path) -> str:
    """What to add to `up` so that it reads this settings file."""
    config = config.resolve()
    return "" if config == DEFAULT_CONFIG.resolve() else option("--config", shortest(config))


def settings_to_start(config: Path) -> ClusterSettings:
    """Those of `config`; the built-in ones where a person has written no cluster.yaml yet. Raises CommandError."""
    return read_settings(SHIPPED_CONFIG if config == DEFAULT_CONFIG and not config.exists() else config)


class ClusterFolder:
    """The paths and small files of one cluster. What the system refuses is an OSError, see tools.errors.explain."""

    def __init__(self, path: Path) -> None:
        self.path = path.resolve()
        self._given_path = path
        self._regions_path = self.path / "trizone-regions.json"
        # What to add to a command so that it finds this folder.
        self.option = "" if path == DEFAULT_FOLDER else option("--data", path)
        self.settings_path = self.path / "cluster.yaml"
        self.run_path = self.path / "run"
        self._ports_path = self.path / "ports.json"
        self._id_path = self.path / "cluster-id"
        self._lock_path = self.path / "lock"
        self._token_path = self.path / "fault-token"
        # Says that fault injection was switched on for one run by `up --fault-injection`, not by the settings file.
        self._one_run_path = self.run_path / "fault-injection"
        # Names the settings file of the last `up`.
        self._source_path = self.path / "settings-file"

    def create(self) -> None:
        """Make the folder and its subfolders. Raises CommandError when that is not possible."""
        self.require_one_cluster()
        try:
            # For its owner only: it holds every item in the clear.
            self.path.mkdir(mode=0o700, parents=True, exist_ok=True)
            for folder in (self.run_path, self.path / "logs", self.path / "nodes"):
                folder.mkdir(exist_ok=True)
        except OSError as error:
            hint = "choose a folder that can be written with --data DIR"
            raise CommandError(f"the data folder {self.path} cannot be made: {error}", hint=hint) from error

    @property
    def exists(self) -> bool:
        """Was a cluster ever started here?"""
        return self.settings_path.exists()

    @property
    def up_option(self) -> str:
        """What to add to `up` so that it starts this cluster by the settings file that it was last started by."""
        if root := self.regions_root:
            return root.up_option
        try:
            source = Path(self._source_path.read_text(encoding="utf-8").removesuffix("\n"))
        except (FileNotFoundError, UnicodeDecodeError):
            return self.option
        if not source.exists():
            # Its own copy, lest `up` takes the settings of another cluster that lie here.
            source = self.settings_path if DEFAULT_CONFIG.exists() else DEFAULT_CONFIG
        return config_option(source) + self.option

    @property
    def commands(self) -> Commands:
        """What a person types for this cluster."""
        return Commands(
            up=f"{TRIZONE} up{self.up_option}",
            down=f"{TRIZONE} down{self.option}",
            status=f"{TRIZONE} status{self.option}",
            upgrade=f"{TRIZONE} upgrade{self.option}",
            finish_upgrade=f"{TRIZONE} upgrade finish{self.option}",
        )

    def region(self, name: str) -> ClusterFolder:
        """Where `up --regions` keeps the cluster of a region."""
        return ClusterFolder(self._given_path / name)

    def regions(self) -> dict[str, ClusterFolder]:
        """Those that `up --regions` has made here, by name; none in one cluster's folder. Raises CommandError."""
        if not os.path.isfile(self._regions_path):
            return {}
        try:
            return {name: self.region(name) for name in json.loads(self._regions_path.read_bytes())}
        except (ValueError, TypeError) as error:
            raise CommandError(
                f"{self._regions_path} is damaged: {error}",
                hint=f"delete it, and name the regions again: {TRIZONE} up{self.option} --regions ...",
            ) from error

    def remember_regions(self, names: list[str]) -> None:
        """Note which regions are here."""
        write_whole(self._regions_path, json.dumps(names) + "\n")

    @property
    def regions_root(self) -> ClusterFolder | None:
        """The folder of `up --regions` around it, if it is one of those regions."""
        root = ClusterFolder(shortest(self.path.parent))
        return root if self.path.name in root.regions() else None

    def require_one_cluster(self) -> None:
        """Raises CommandError in the folder of several regions."""
        if regions := self.regions():
            raise CommandError(
                f"{self.path} holds several regions, and this command is for one",
                hint="name it:" + " or".join(folder.option for folder in regions.values()),
                exit_code=EXIT_USAGE,
            )

    def log_path(self, name: str) -> Path:
        """Where the process called `name` writes its output."""
        return self.path / "logs" / f"{name}.log"

    def settings(self) -> ClusterSettings:
        """The resolved settings. Raises CommandError when there is no cluster here."""
        if not self.exists:
            self.require_one_cluster()
            raise CommandError(
                f"there is no cluster in {self.path}",
                hint=f"start one with `{TRIZONE} up{self.option}`, or name its folder with --data",
            )
        return read_settings(self.settings_path, is_resolved=True)

    def previous(self) -> Previous | None:
        """What the last `up` left here, or None for a new folder."""
        if not self.exists:
            return None
        return Previous(self.settings(), self._ports())

    def _ports(self) -> dict[str, PortUse]:
        try:
            uses = json.loads(self._ports_path.read_text())
            return {use["member"] + "." + use["key"]: PortUse(**use) for use in uses}
        except FileNotFoundError:
            return {}
        except (ValueError, TypeError, KeyError) as error:
            raise CommandError(
                f"{self._ports_path} is damaged: {error}",
                hint="delete it: the ports of the settings file are used again",
            ) from error

    def own_settings(self) -> ClusterSettings:
        """The resolved settings as a file to start from: the ports asked for, and nothing that was for one run only."""
        settings = with_ports(self.settings(), {name: use.asked for name, use in self._ports().items()})
        if self._one_run_path.exists():
            settings = settings.model_copy(update={"fault_injection": FaultInjectionSettings()})
        return settings

    def remember(self, resolved: Resolved, *, faults_for_one_run: bool = False) -> None:
        """Write the resolved settings and their ports; a new folder gets its cluster's id.

        Where fault injection is enabled there is a token afterwards; `faults_for_one_run`: no file asks for it.
        """
        if not self.exists and not self._id_path.exists():
            write_whole(self._id_path, f"{uuid.uuid4()}\n")
        uses = [
            {"member": use.member, "key": use.key, "asked": use.asked, "given": use.given}
            for use in resolved.ports.values()
        ]
        if faults_for_one_run:
            self._one_run_path.touch()
        else:
            self._one_run_path.unlink(missing_ok=True)
        if resolved.settings.fault_injection.enabled and not self._token_path.exists():
            write_whole(self._token_path, f"{secrets.token_hex(32)}\n", mode=0o600)
        # Ports first: cluster.yaml is what says that a cluster exists.
        write_whole(self._ports_path, json.dumps(uses, indent=1) + "\n")
        text = yaml.safe_dump(resolved.settings.model_dump(mode="json"), sort_keys=False)
        has_secrets = resolved.settings.regions.token or any(one.env for one in resolved.settings.functions)
        write_whole(self.settings_path, HEADER + text, mode=0o600 if has_secrets else 0o644)

    def remember_source(self, config: Path) -> None:
        """Note by which settings file the cluster is started."""
        write_whole(self._source_path, f"{config.resolve()}\n")

    def cluster_id(self) -> str:
        """The cluster's uuid. Raises CommandError when it is lost.

        It is made with the folder and never again: nodes refuse peers and data of another id, so a new one would lock
        the cluster out of its own data.
        """
        try:
            known = self._id_path.read_text(encoding="utf-8", errors="replace").strip()
        except FileNotFoundError:
            known = None
        if not known:
            raise CommandError(
                f"{self._id_path} is {'missing' if known is None else 'empty'}",
                hint="put it back from a copy of the folder, or start a new cluster in another one with --data DIR",
            )
        return known

    def fault_token(self) -> str:
        """What a call of the fault service must carry. Raises CommandError when there is none."""
        try:
            return self._token_path.read_text(encoding="utf-8").strip()
        except (OSError, UnicodeDecodeError) as error:
            raise CommandError(
                f"there is no fault token in {self.path}: {error.strerror if isinstance(error, OSError) else error}",
                hint=f"start the cluster with `{TRIZONE} up{self.up_option} --fault-injection`, which makes one",
            ) from error

    def set_data_aside(self, data_folder: str, wall_ms: int) -> Path | None:
        """Rename a node's data so that it can start with an empty folder; the new name, or None when it had no data.

        What is left of the old data is evidence, and never deleted by a command. A mark beside the folder comes first:
        should this command end before the node has started, the next start must not take the node for a new one.
        """
        data = self.path / data_folder
        mark = data.with_name(f"{data.name}.rebuild")
        write_whole(mark, "set aside by a command\n")
        if not data.exists():
            return None
        moment = datetime.fromtimestamp(wall_ms / 1000, UTC).strftime("%Y%m%dT%H%M%S")
        aside = data.with_name(f"{data.name}.lost-{moment}.{wall_ms % 1000:03d}Z")
        try:
            data.rename(aside)
        except OSError as error:
            # Whole data beside a mark that says it is lost: no start would take it.
            mark.unlink(missing_ok=True)
            raise CommandError(
                f"{data} cannot be moved to {aside}: {error.strerror}", hint="it must not be a mount point itself"
            ) from error
        return aside

    @contextmanager
    def lock(self) -> Iterator[None]:
        """Hold the folder as its only supervisor. Raises CommandError when another process does."""
        handle = os.open(self._lock_path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o644)
        try:
            try:
                fcntl.flock(handle, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                holder = self.supervisor()
                who = f" (pid {holder.pid})" if holder else ""
                raise CommandError(
                    f"another `trizone up`{who} looks after {self.path}",
                    hint=f"`{TRIZONE} start NAME{self.option}` starts one process again,"
                    f" `{TRIZONE} down{self.option}` stops the cluster",
                ) from None
            me = identify("up", os.getpid())
            os.ftruncate(handle, 0)
            os.pwrite(handle, me.to_json().encode() if me else b"", 0)
            yield
            os.ftruncate(handle, 0)
        finally:
            # Closing releases the lock; the file stays, for removing it would let two processes lock two files.
            os.close(handle)

    def supervisor(self) -> ProcessRecord | None:
        """The live process that holds the lock, if any."""
        try:
            handle = os.open(self._lock_path, os.O_RDWR | os.O_CLOEXEC)
        except FileNotFoundError:
            return None
        try:
            try:
                fcntl.flock(handle, fcntl.LOCK_SH | fcntl.LOCK_NB)
            except BlockingIOError:
                return ProcessRecord.from_json(os.pread(handle, 4096, 0).decode(errors="replace"))
            return None
        finally:
            os.close(handle)

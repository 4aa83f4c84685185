"""The layout of a cluster's data directory, and the lock that limits it to one supervisor.

    cluster.yaml        the resolved settings that every process reads
    cluster-id          the cluster's UUID
    ports.json          the requested and the assigned value of each port
    lock                held by the supervisor, and contains its pid
    fault-token         authorizes fault injection, if that is enabled and the cluster is not secure
    settings-file       the path of the settings file of the last `up`
    root-key-path       the path of the root key, if the environment of `up` set it (local.security.root_key)
    dax.enabled         exists from `--dax` until `--no-dax` (local.start.dax_choice)
    members.json        the nodes and routers that were added or removed (local.data_dir.member_record)
    routers.yaml        cluster.yaml with the current routers, read by routers once one was added or removed
    nodes/<id>/, logs/<name>.log, run/<name>.pid     each node's data, and each process's log and pid file
    nodes/<id>.rebuild  exists until the node's rebuild has begun (node.storage.damaged_store)
    archive/, buckets/  the default locations of backups, and of exports and imports
    secrets.json        where a secure cluster's secrets are (local.security.secrets_directory)
    security/           the public trust bundle, certificates/ca.pem
    compile.log, compile.pid     the background build of `up --compile` (local.compiling.background)

With `up --regions`, the top directory has `trizone-regions.json`, `lock`, `security/` and one such directory per
region. Invariant: files are replaced atomically (written to a temporary file, synced and renamed).
"""

import fcntl
import json
import os
import secrets
import uuid
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from datetime import UTC, datetime
from pathlib import Path

from pydantic import ValidationError

from dynamo.arns import DEFAULT_ACCOUNT
from local.base.errors import EXIT_USAGE, CommandError
from local.base.invocation import DATA_VARIABLE, TRIZONE, Commands, option, shortest
from local.base.processes import ProcessRecord, identify
from local.data_dir.member_record import Members, RemoteNode
from local.data_dir.relocation import with_own_nodes
from local.data_dir.stored_settings import with_own_secrets, write_settings
from local.data_dir.temporary import is_temporary
from local.settings.config_file import DEFAULT_CONFIG, config_option, read_settings
from local.settings.resolve import PortUse, PreviousRun, Resolved, with_ports
from runtime.fault_token import token_path
from runtime.files import write_atomically
from runtime.secret_files import DiskSecretFile
from topology.settings.account import qualified
from topology.settings.cluster import ClusterSettings, FaultInjectionSettings
from wire import catalog_pb2

DEFAULT_FOLDER = Path("data")


def default_folder() -> Path:
    """The data directory of a command without `--data`."""
    return Path(os.environ.get(DATA_VARIABLE) or DEFAULT_FOLDER)


class JoinedNode(RemoteNode):
    """The part of a node's node.json (node.membership.home) that commands need."""

    cluster_id: str
    # joining, member or removed.
    stage: str


def _joined_node(home: Path) -> JoinedNode | None:
    path = home / "node.json"
    try:
        return JoinedNode.model_validate_json(path.read_bytes())
    except FileNotFoundError, NotADirectoryError:
        return None
    except ValidationError as error:
        raise CommandError(f"{path} is damaged", hint="restore it from a copy of the directory") from error


class ClusterFolder:
    """The paths and metadata files of one cluster's data directory. Methods may raise OSError."""

    def __init__(self, path: Path) -> None:
        self.path = path.resolve()
        self._given_path = path
        self._regions_path = self.path / "trizone-regions.json"
        # The `--data` option that selects this directory, or "" for the default directory.
        self.option = "" if path == default_folder() else option("--data", path)
        self.settings_path = self.path / "cluster.yaml"
        self.run_path = self.path / "run"
        self._ports_path = self.path / "ports.json"
        self._members_path = self.path / "members.json"
        self._id_path = self.path / "cluster-id"
        self._lock_path = self.path / "lock"
        # Exists if `up --fault-injection`, and not the settings file, enabled fault injection for this run.
        self._one_run_path = self.run_path / "fault-injection"
        # Contains the path of the settings file of the last `up`.
        self._source_path = self.path / "settings-file"

    def create(self) -> None:
        """Create the directory and its subdirectories. Raises CommandError on failure."""
        self.require_one_cluster()
        self._refuse_single_node()
        try:
            # Only the owner gets access, because the directory may hold every item in plaintext.
            self.path.mkdir(mode=0o700, parents=True, exist_ok=True)
            for folder in (self.run_path, self.path / "logs", self.path / "nodes"):
                folder.mkdir(exist_ok=True)
        except OSError as error:
            hint = "choose a writable directory with --data DIR"
            raise CommandError(f"cannot create data directory {self.path}: {error}", hint=hint) from error

    def _refuse_single_node(self) -> None:
        if node := self.joined_node():
            data = option("--data", self._given_path)
            raise CommandError(
                f"{self.path} is the directory of node {node.id}, not of a cluster",
                hint=f"run that node with `{TRIZONE} node add --join HOST:PORT{data}`, stop it with Ctrl-C, "
                f"or see its cluster with `{TRIZONE} node list{data}`",
                exit_code=EXIT_USAGE,
            )

    @property
    def exists(self) -> bool:
        """Whether a cluster has ever been started in this directory."""
        return self.settings_path.exists()

    @property
    def temporary_directory(self) -> Path | None:
        """The temporary directory that contains this cluster, or None if the cluster is not temporary."""
        return next(filter(is_temporary, self.path.parents[:2]), None)

    @property
    def is_temporary(self) -> bool:
        """Whether the data is deleted when the cluster ends."""
        return self.temporary_directory is not None

    def command(self, arguments: str) -> str:
        """Return the command line that runs `arguments`, such as `stop n1`, on this directory."""
        return f"{TRIZONE} {arguments}{self.option}"

    @property
    def up_option(self) -> str:
        """The options with which `up` restarts this cluster from its last settings file."""
        if root := self.regions_root:
            return root.up_option
        try:
            source = Path(self._source_path.read_text(encoding="utf-8").removesuffix("\n"))
        except FileNotFoundError, UnicodeDecodeError:
            return self.option
        if not source.exists():
            # The file is gone. Use the directory's own copy if `up` would otherwise read an unrelated ./cluster.yaml.
            source = self.settings_path if DEFAULT_CONFIG.exists() else DEFAULT_CONFIG
        return config_option(source) + self.option

    @property
    def commands(self) -> Commands:
        """The command lines to suggest in hints about this cluster."""
        return Commands(
            up=f"{TRIZONE} up{self.up_option}",
            down=f"{TRIZONE} down{self.option}",
            status=f"{TRIZONE} status{self.option}",
            upgrade=f"{TRIZONE} upgrade{self.option}",
        )

    def region(self, name: str) -> ClusterFolder:
        """Return the directory of a region's cluster (`up --regions`), or this directory for the empty name."""
        return ClusterFolder(self._given_path / name)

    def regions(self) -> dict[str, ClusterFolder]:
        """Return the directories of `up --regions` by region, or {} for a single cluster. Raises CommandError."""
        if not os.path.isfile(self._regions_path):
            return {}
        try:
            return {name: self.region(name) for name in json.loads(self._regions_path.read_bytes())}
        except (ValueError, TypeError) as error:
            raise CommandError(
                f"{self._regions_path} is damaged: {error}",
                hint=f"delete the file and specify the regions again: {TRIZONE} up{self.option} --regions ...",
            ) from error

    def remember_regions(self, names: list[str]) -> None:
        write_atomically(self._regions_path, json.dumps(names) + "\n")

    @property
    def regions_root(self) -> ClusterFolder | None:
        """The parent directory if this is one of the regions of `up --regions`, and otherwise None."""
        root = ClusterFolder(shortest(self.path.parent))
        return root if self.path.name in root.regions() else None

    def first_cluster(self) -> ClusterFolder:
        """Return the first region's directory, or this directory if it has no regions."""
        return next(iter(self.regions().values()), self)

    def require_one_cluster(self) -> None:
        """Raise CommandError if this is the top directory of several regions."""
        if regions := self.regions():
            raise CommandError(
                f"{self.path} contains several regions, but this command works on a single region",
                hint="select one with" + " or".join(folder.option for folder in regions.values()),
                exit_code=EXIT_USAGE,
            )

    def log_path(self, name: str) -> Path:
        return self.path / "logs" / f"{name}.log"

    def settings(self) -> ClusterSettings:
        """The resolved settings, with the current nodes and routers as last known. Raises CommandError."""
        self._refuse_single_node()
        return self.members().applied_to(self.founding_settings())

    def founding_settings(self) -> ClusterSettings:
        """The resolved settings as they are in cluster.yaml. Raises CommandError when there is no cluster here."""
        if not self.exists:
            self.require_one_cluster()
            raise CommandError(
                f"there is no cluster in {self.path}",
                hint=f"start one with `{TRIZONE} up{self.option}`, or specify its directory with --data",
            )
        stored = read_settings(self.settings_path, is_resolved=True)
        return with_own_secrets(with_own_nodes(stored, self.path), self.path, (self.regions_root or self).path)

    def members(self) -> Members:
        """Read the record of the nodes and routers that were added or removed. Raises CommandError."""
        try:
            return Members.model_validate_json(self._members_path.read_bytes())
        except FileNotFoundError, NotADirectoryError:
            return Members()
        except ValidationError as error:
            hint = "restore it from a copy of the directory; it lists the nodes and routers that were added or removed"
            raise CommandError(f"{self._members_path} is damaged", hint=hint) from error

    @contextmanager
    def changing_members(self) -> Iterator[Members]:
        """Lock the member record for the duration of the block, and yield its current contents."""
        with (self.path / "members.lock").open("a") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            yield self.members()

    def write_members(self, members: Members) -> None:
        """Replace the member record. The caller must be inside `changing_members`."""
        write_atomically(self._members_path, members.model_dump_json(indent=1) + "\n")

    def record_layout(self, layout: catalog_pb2.Catalog) -> ClusterSettings:
        """Record the cluster's current nodes if the directory is writable, and return the settings with them."""
        founding, known = self.founding_settings(), self.members()
        current = known.with_layout(layout, founding.nodes)
        if current != known:
            # In a container, the directory is read-only.
            with suppress(OSError), self.changing_members() as members:
                self.write_members(members.with_layout(layout, founding.nodes))
        return current.applied_to(founding)

    def node_home(self, node_id: str) -> Path:
        """The directory of a node that was added on this machine. It contains node.json and store/."""
        return self.path / "nodes" / node_id

    def node_stage(self, node_id: str) -> str:
        """Return the stage that an added node has recorded in its node.json: `joining`, `member` or `removed`."""
        try:
            record = _joined_node(self.node_home(node_id))
        except CommandError:
            # The node reports the damage when it is started.
            return "member"
        return record.stage if record is not None else "joining"

    def unjoined_nodes(self) -> list[str]:
        """The added nodes that have not completed their first start."""
        return [node.id for node in self.members().added_nodes if self.node_stage(node.id) == "joining"]

    def joined_node(self) -> JoinedNode | None:
        """Return the record of the joined node that owns this directory, or None for a cluster's directory."""
        return _joined_node(self.path)

    def settings_for_nodes(self) -> Path:
        """Return cluster.yaml, after correcting it if its paths could lead a node into another data directory."""

        def paths(settings: ClusterSettings) -> object:
            return [self.path / node.data_folder for node in settings.nodes], settings.security, settings.private_links

        if paths(own := self.founding_settings()) != paths(read_settings(self.settings_path, is_resolved=True)):
            write_settings(self.settings_path, own)
        return self.settings_path

    def settings_for_routers(self) -> Path:
        """Return the settings file for routers: routers.yaml if any were added or removed, and otherwise cluster.yaml.

        cluster.yaml itself is not updated, because the nodes derive `leaders_az` from its first router.
        """
        members = self.members()
        if not (members.added_routers or members.removed_routers):
            return self.settings_path
        founding, path = self.founding_settings(), self.path / "routers.yaml"
        write_settings(path, founding.model_copy(update={"routers": members.routers(founding.routers)}))
        return path

    def previous(self) -> PreviousRun | None:
        """Return the settings and ports of the last `up`, or None for a new directory."""
        if not self.exists:
            return None
        return PreviousRun(self.founding_settings(), self._ports())

    def _ports(self) -> dict[str, PortUse]:
        try:
            uses = json.loads(self._ports_path.read_text())
            return {use["member"] + "." + use["key"]: PortUse(**use) for use in uses}
        except FileNotFoundError:
            return {}
        except (ValueError, TypeError, KeyError) as error:
            raise CommandError(
                f"{self._ports_path} is damaged: {error}",
                hint="delete the file to revert to the ports in the settings file",
            ) from error

    def own_settings(self) -> ClusterSettings:
        """Return the stored settings as input for another `up`.

        Ports have their requested values, and the last run's options for fault injection are undone.
        """
        settings = with_ports(self.founding_settings(), {name: use.asked for name, use in self._ports().items()})
        if self._one_run_path.exists():
            # Older versions leave the file empty.
            faults = FaultInjectionSettings.model_validate_json(self._one_run_path.read_bytes() or b"{}")
            settings = settings.model_copy(update={"fault_injection": faults})
        return settings

    def remember(self, resolved: Resolved, *, own_faults: FaultInjectionSettings | None = None) -> None:
        """Write the resolved settings and ports, and generate the cluster id and the fault token if they are needed.

        `own_faults` is the section as the settings file has it, without the options that apply only to this run.
        """
        if not self.exists and not self._id_path.exists():
            write_atomically(self._id_path, f"{uuid.uuid4()}\n")
        uses = [
            {"member": use.member, "key": use.key, "asked": use.asked, "given": use.given}
            for use in resolved.ports.values()
        ]
        if own_faults is not None and own_faults != resolved.settings.fault_injection:
            write_atomically(self._one_run_path, own_faults.model_dump_json())
        else:
            self._one_run_path.unlink(missing_ok=True)
        if resolved.settings.fault_injection.enabled:
            DiskSecretFile(token_path(self.path)).update(lambda token: token or f"{secrets.token_hex(32)}\n")
        # Write the ports first, because cluster.yaml marks the cluster as existing.
        write_atomically(self._ports_path, json.dumps(uses, indent=1) + "\n")
        write_settings(self.settings_path, resolved.settings)

    def remember_source(self, config: Path) -> None:
        write_atomically(self._source_path, f"{config.resolve()}\n")

    def account_id(self) -> str:
        """Return the account id of the clusters here, or the default if none exists. Raises CommandError."""
        first = self.first_cluster()
        return first.founding_settings().account_id if first.exists else DEFAULT_ACCOUNT

    def cluster_id(self) -> str:
        """Return the cluster's UUID, qualified with its account. Raises CommandError if the file is missing or empty.

        The id is never regenerated. Nodes reject peers and data with another id, so a new one would lock the cluster
        out of its own data.
        """
        try:
            known = self._id_path.read_text(encoding="utf-8", errors="replace").strip()
        except FileNotFoundError:
            known = None
        if not known:
            raise CommandError(
                f"{self._id_path} is {'missing' if known is None else 'empty'}",
                hint="restore it from a copy of the directory, or start a new cluster elsewhere with --data DIR",
            )
        return qualified(known, self.account_id())

    def fault_token(self) -> str:
        """Return the token that authorizes fault injection. Raises CommandError if there is none."""
        try:
            return token_path(self.path).read_text(encoding="utf-8").strip()
        except (OSError, UnicodeDecodeError) as error:
            hint = f"restart the cluster with `{TRIZONE} up{self.up_option} --fault-injection`"
            if not self.founding_settings().fault_injection.enabled:
                raise CommandError("fault injection is off", hint=hint) from error
            cause = error.strerror if isinstance(error, OSError) else error
            raise CommandError(f"no usable fault token for {self.path}: {cause}", hint=hint) from error

    def set_data_aside(self, data_folder: str, wall_ms: int) -> Path | None:
        """Rename a node's data directory so that the node starts empty. Returns the new path, or None without data.

        The old data is kept as evidence. The rebuild marker is written first, so that even if this command is
        interrupted, the next start does not mistake the node for a new one.
        """
        data = self.path / data_folder
        mark = data.with_name(f"{data.name}.rebuild")
        write_atomically(mark, "set aside by a command\n")
        if not data.exists():
            return None
        moment = datetime.fromtimestamp(wall_ms / 1000, UTC).strftime("%Y%m%dT%H%M%S")
        aside = data.with_name(f"{data.name}.lost-{moment}.{wall_ms % 1000:03d}Z")
        try:
            data.rename(aside)
        except OSError as error:
            # A node refuses to start with intact data next to a rebuild marker.
            mark.unlink(missing_ok=True)
            raise CommandError(
                f"cannot move {data} to {aside}: {error.strerror}", hint="check that it is not a mount point"
            ) from error
        return aside

    @contextmanager
    def lock(self) -> Iterator[None]:
        """Hold the supervisor lock for the duration of the block. Raises CommandError if another process holds it."""
        handle = os.open(self._lock_path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o644)
        try:
            try:
                fcntl.flock(handle, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                holder = self.supervisor()
                who = f" (pid {holder.pid})" if holder else ""
                raise CommandError(
                    f"another `trizone up`{who} is already supervising {self.path}",
                    hint=f"restart a process with `{TRIZONE} start NAME{self.option}`,"
                    f" or stop the cluster with `{TRIZONE} down{self.option}`",
                ) from None
            me = identify("up", os.getpid())
            os.ftruncate(handle, 0)
            # `trizone down` has to work on a full disk. The lock is valid even if its holder cannot be recorded.
            with suppress(OSError):
                os.pwrite(handle, me.to_json().encode() if me else b"", 0)
            yield
            os.ftruncate(handle, 0)
        finally:
            # Closing releases the lock. The file stays, because deleting it would let two processes lock different
            # files.
            os.close(handle)

    def supervisor(self) -> ProcessRecord | None:
        """Return the process that holds the supervisor lock, or None."""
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

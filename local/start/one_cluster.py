"""The steps of `trizone up` for one cluster, which may be one of several regions."""

import shlex
import shutil
import sys
from collections.abc import Callable, Collection
from pathlib import Path

from local.base.errors import CommandError, usage_error
from local.base.invocation import TRIZONE, Commands, shortest
from local.base.processes import ProcessTable, usable_cores, wait_for_end
from local.clients.node_admin import Operator
from local.data_dir.folder import ClusterFolder
from local.security.preparation import last_security, policy_warnings, prepare_files, require_files, require_stopped
from local.security.root_key import key_path, require_root_key
from local.settings.ports import is_free, spare_ports
from local.settings.region_layout import ports_of
from local.settings.resolve import Resolved, resolve
from local.settings.security import is_secured, with_security
from local.start.dax_choice import require_same_cache_nodes
from local.start.options import StartOptions
from local.status.member_discovery import Surveyor, require_recent_version
from local.supervision.supervisor import Echo, Supervisor
from runtime.clock import SystemClock
from topology.base.addresses import is_loopback
from topology.settings.certificates import operator_certificates
from topology.settings.cluster import ClusterSettings

FINISH_TIMEOUT_S = 3.0
FINISH_POLL_S = 0.2


def in_region(region: str, echo: Echo) -> Echo:
    """Prefix each line with the region's name, if there is one."""
    return (lambda line: echo(f"{region}: {line}")) if region else echo


def with_faults(folder: ClusterFolder, settings: ClusterSettings, options: StartOptions) -> ClusterSettings:
    """Apply the options for fault injection. Raises CommandError if a running router would ignore a new error rate."""
    faults = settings.fault_injection.model_copy(update=options.fault_settings)
    has_rates = options.read_error_rate is not None or options.write_error_rate is not None
    is_too_late = has_rates and running_in(folder, settings) & {router.id for router in settings.routers}
    if is_too_late and faults != folder.founding_settings().fault_injection:
        hint = f"stop it with `{folder.commands.down}`, or use `{folder.command('fault request')}`"
        raise usage_error("cannot change the error rates that a running cluster started with", hint)
    return settings.model_copy(update={"fault_injection": faults})


def running_in(folder: ClusterFolder, settings: ClusterSettings) -> frozenset[str]:
    """Return the names of a cluster's running processes, including cache nodes that `settings` no longer lists."""
    names = set(folder.members().applied_to(settings).zones)
    names |= {node.id for node in folder.founding_settings().dax.nodes} if folder.exists else set()
    return frozenset(record.name for record in ProcessTable(folder.run_path).live(names))


def resolve_here(
    folder: ClusterFolder,
    wanted: ClusterSettings,
    http_port: int | None,
    commands: Commands,
    *,
    taken: Collection[int] = (),
    avoided: Collection[int] = (),
    keeps_ports: bool = False,
    secure: bool | None = None,
    claim: Callable[[int], bool] = lambda _port: True,
) -> Resolved:
    """Resolve the settings against this machine's ports and cores, and create and check the security files.

    `taken` are the ports of other clusters, which may not be listening yet. `avoided` are ports to choose only if no
    other is free. `secure` is `--secure` or `--no-secure`.
    `claim` reserves a port against other clusters that are starting (local.settings.ports.PortClaims).
    """
    previous, members = folder.previous(), folder.members()
    running = running_in(folder, wanted)
    if running:
        # Check this before the stored settings change, because an older version could not read them.
        require_recent_version(folder, Surveyor(folder).poll().responses)
    wanted = with_security(wanted, last_security(folder), folder.path, secure=secure)
    require_stopped(folder, wanted, running)
    retired: set[int] = set()
    if previous is not None:
        # Removed members stay in cluster.yaml, but their ports are unused. The ports of added members are taken.
        founding, current = ports_of([previous.settings]), ports_of([members.applied_to(previous.settings)])
        removed = {*members.removed_nodes, *members.removed_routers}
        retired = {use.given for use in previous.ports.values() if use.member in removed}
        remote = {node.port for node in members.remote_nodes}
        taken = {*taken, *(current - founding - remote)}
    resolved = resolve(
        wanted,
        folder=folder.path,
        previous=previous,
        http_port=http_port,
        running=running,
        is_free=lambda host, port: port in retired or (port not in taken and is_free(host, port) and claim(port)),
        spare_ports=spare_ports(folder.path, avoided=avoided),
        cores=usable_cores(),
        commands=commands,
        keeps_ports=keeps_ports,
    )
    require_same_cache_nodes(folder, resolved.settings, running)
    # Settings that name the wrong root key must not replace the ones that work.
    current_settings = members.applied_to(resolved.settings)
    require_root_key(folder, current_settings, current_settings.zones)
    prepare_files(current_settings, creates=bool(secure))
    require_files(current_settings, current_settings.zones)
    return resolved


def warn_of_risks(settings: ClusterSettings, echo: Echo, *, is_temporary: bool = False) -> None:
    """Print warnings about settings that let others read, change or break the cluster."""
    listening = [f"{node.id} on {node.bind_host}" for node in settings.nodes if not is_loopback(node.bind_host)]
    listening += [f"{node.id} on {node.bind_host}" for node in settings.dax.nodes if not is_loopback(node.bind_host)]
    if listening and not settings.security.certificates:
        echo(
            f"warning: other machines can reach nodes {', '.join(listening)}; gRPC is neither encrypted nor"
            " authenticated, so anyone who can reach their ports can read and change all data"
        )
    if settings.security.access_file and not settings.security.certificates:
        echo("warning: security.certificates is not set, so anyone who can reach a node's port can bypass the policies")
    for warning in policy_warnings(settings):
        echo(f"warning: {warning}")
    if settings.kinesis.record_bytes_max is not None:
        echo("warning: kinesis.record_bytes_max has no effect, because Kinesis decides which records are too large")
    if is_temporary and settings.archive.url:
        echo(
            f"warning: the archive {settings.archive.url} is not temporary; backups written to it stay,"
            " and DeleteBackup also deletes those of other clusters"
        )
    faults = settings.fault_injection
    if faults.read_error_rate or faults.write_error_rate:
        shares = f"{100 * faults.read_error_rate:g} % of reads and {100 * faults.write_error_rate:g} % of writes"
        echo(f"{shares} are throttled until `{TRIZONE} fault clear`")
    if faults.enabled and not is_temporary:
        echo("warning: fault injection is on; anyone who can read the file fault-token can break the cluster")


def bring_up(cluster: Supervisor, folder: ClusterFolder, echo: Echo) -> None:
    """Start the processes that are not running. If none was running, also finish any pending upgrade."""

    def finish_upgrade() -> None:
        settings = folder.settings()
        with Operator(settings.nodes, folder.commands, certificates=operator_certificates(settings)) as operator:
            finish_after_start(operator, echo)

    cluster.up(before_cache_nodes=None if cluster.running() else finish_upgrade)
    settings = folder.settings()
    if settings.security.encryption == "all" and not folder.is_temporary:
        echo(
            f"the root key is {key_path(folder, settings)};"
            " back it up, because encrypted tables and their backups cannot be read without it"
        )


def installed_client() -> str:
    """Return the command for the AWS CLI (on PATH or next to this Python), else `curl`, or "" if both are missing."""
    if shutil.which("aws"):
        return "aws"
    if beside := shutil.which("aws", path=Path(sys.executable).parent):
        return shlex.quote(str(shortest(Path(beside))))
    return "curl" if shutil.which("curl") else ""


def first_command(settings: ClusterSettings, client: str) -> str:
    """A command that lists the cluster's tables with `client`, a result of `installed_client`.

    For a secure cluster, it relies on the variables of `trizone env`.
    """
    region, endpoint = settings.regions.own or "us-east-1", settings.endpoint_of(settings.routers[0])
    if not client:
        return f"any DynamoDB client with endpoint {endpoint} and region {region}; `pip install awscli` installs one"
    if is_secured(settings):
        return f"{'aws' if client == 'curl' else client} dynamodb list-tables"
    if client == "curl":
        return (
            f"curl {shlex.quote(endpoint)} --aws-sigv4 aws:amz:{region}:dynamodb --user local:local"
            " -H 'Content-Type: application/x-amz-json-1.0' -H 'X-Amz-Target: DynamoDB_20120810.ListTables' -d '{}'"
        )
    return (
        f"AWS_ACCESS_KEY_ID=local AWS_SECRET_ACCESS_KEY=local {client} dynamodb list-tables"
        f" --region {region} --endpoint-url {endpoint}"
    )


def finish_after_start(operator: Operator, echo: Callable[[str], None]) -> None:
    """Finish a pending upgrade after a full start, when no process of an older version can be left.

    Retries briefly, because routers register with the catalog leader shortly after they start serving. On failure, the
    cluster keeps running at its old level.
    """
    clock = SystemClock()
    deadline = clock.monotonic() + FINISH_TIMEOUT_S
    while True:
        try:
            operator.finish_upgrade()
            return
        except CommandError as error:
            if clock.monotonic() > deadline:
                echo(f"{error}; {error.hint}")
                return
        wait_for_end([], FINISH_POLL_S)

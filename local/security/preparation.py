"""Creates and checks the access file, the certificates and the files of private links before a process starts.

Invariant: an existing access file is never changed, and neither are certificates from another authority.
"""

import os
from collections.abc import Collection
from contextlib import suppress
from pathlib import Path

from access.accounts import new_access_file
from access.policy import Policy, load_policy, warnings_of
from dynamo.arns import use_account
from local.base.errors import EXIT_USAGE, CommandError
from local.base.invocation import TRIZONE
from local.data_dir.folder import ClusterFolder
from local.data_dir.member_record import local_nodes
from local.security.credentials import read_accounts
from local.settings.security import LINK_PATHS, changed_paths
from runtime.files import read_limited, write_atomically
from topology.settings.certificates import certificates_of, operator_certificates
from topology.settings.cluster import ClusterSettings
from topology.settings.security import PrivateLink, SecuritySettings
from topology.settings.yaml_lines import InvalidFile
from wire.tls import CA_FILE, CertificateProblem, Certificates
from wire.tls_roles import NODE, ROUTER


def last_security(folder: ClusterFolder) -> SecuritySettings | None:
    """Return the last run's security settings, or None for a new directory."""
    return folder.founding_settings().security if folder.exists else None


def prepare_files(settings: ClusterSettings, *, creates: bool = False) -> None:
    """Issue the certificates that are missing or about to expire, if this machine has the certificate authority.

    With `creates`, first create the access file and the authority unless they exist. Raises CommandError.
    """
    security = settings.security
    if creates and security.access_file and not (path := Path(security.access_file)).exists():
        path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        write_atomically(path, new_access_file(), mode=0o600)
    if not security.certificates:
        return
    # Imported here, because every command loads this module and the X.509 library takes 50 ms to load.
    from local.security.certificates import AUTHORITY, LINKS, ensure_certificates, ensure_link_authority

    directory = Path(security.certificates)
    if creates or os.path.exists(directory / AUTHORITY):
        ensure_certificates(settings, directory)
        for link in settings.private_links:
            if creates and Path(link.client_ca_file) == directory / LINKS / link.name / CA_FILE:
                ensure_link_authority(directory, link.name)


def require_stopped(folder: ClusterFolder, settings: ClusterSettings, running: Collection[str]) -> None:
    """Raise CommandError if the security settings would change while any process is `running`."""
    if running and (changed := changed_paths(folder.founding_settings().security, settings.security)):
        raise CommandError(
            f"cannot change {' and '.join(changed)} while the cluster is running",
            hint=f"stop it with `{(folder.regions_root or folder).commands.down}`, then run this command again",
            exit_code=EXIT_USAGE,
        )


def require_files(settings: ClusterSettings, names: Collection[str]) -> None:
    """Raises CommandError unless the processes `names` have the files that they need in order to start."""
    routers = [router for router in settings.routers if router.id in names]
    cache_nodes = [node for node in settings.dax.nodes if node.id in names]
    if (routers or cache_nodes) and settings.security.access_file:
        read_accounts(settings)
    for node in local_nodes(settings):
        if node.id in names:
            _require_certificate(settings, certificates_of(settings, NODE, node.id), node.host)
    # The command itself needs the operator certificate, to check that the processes have started.
    _require_certificate(settings, operator_certificates(settings), "")
    for router in routers:
        _require_certificate(settings, certificates_of(settings, ROUTER, router.id), router.http_host)
        for link in settings.links_of(router.id):
            require_link_files(link)
    for cache_node in cache_nodes:
        _require_certificate(settings, certificates_of(settings, ROUTER, cache_node.id), cache_node.host)


def _require_certificate(settings: ClusterSettings, certificates: Certificates | None, host: str) -> None:
    try:
        if certificates is not None:
            certificates.check(host)
    except CertificateProblem as error:
        hint = (
            f"put valid certificates in {settings.security.certificates}; `{TRIZONE} up --secure` creates missing ones"
        )
        raise CommandError(str(error), hint=hint, exit_code=EXIT_USAGE) from error


def policy_warnings(settings: ClusterSettings) -> list[str]:
    """Return warnings about the access file and the private links' policies. Unusable files are reported elsewhere."""
    use_account(settings.account_id)
    policies: list[Policy] = []
    if settings.security.access_file:
        with suppress(CommandError):
            policies += read_accounts(settings).policies
    for path in filter(None, (link.policy_file for link in settings.private_links)):
        with suppress(OSError, InvalidFile):
            policies.append(load_policy(read_limited(Path(path)), "endpoint", path))
    return warnings_of(policies)


def require_link_files(link: PrivateLink) -> None:
    """Raises CommandError unless the link's files are readable and its policy is valid."""
    for key in LINK_PATHS:
        if not (path := getattr(link, key)):
            continue
        try:
            data = read_limited(Path(path))
            if key == "policy_file":
                load_policy(data, "endpoint", path)
        except OSError as error:
            text = f"private link {link.name}: cannot read {key} {path}: {error.strerror}"
            hint = f"correct the path, or create the file; `{TRIZONE} certs --help` explains how to get certificates"
            raise CommandError(text, hint=hint, exit_code=EXIT_USAGE) from error
        except InvalidFile as error:
            raise CommandError(str(error), hint="fix the errors listed above", exit_code=EXIT_USAGE) from error

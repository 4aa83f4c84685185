"""The checks of the access file, the certificates and their file permissions for `trizone doctor`.

Invariants: the checks change nothing. They report nothing for a cluster without an access file and certificates.
"""

import os
import shlex
import stat
from collections.abc import Iterator
from pathlib import Path

from cli.inspection.findings import DoctorFinding, good, problem, warning
from local.base.errors import CommandError
from local.base.invocation import TRIZONE
from local.security.certificate_report import Entry, report
from local.security.credentials import read_accounts
from local.security.preparation import policy_warnings, require_link_files
from runtime.plurals import counted
from topology.settings.cluster import ClusterSettings
from wire.tls import KEY_FILE
from wire.tls_files import utc_text

_ACCESS = "access"
_TLS = "certificates"


def check_security(settings: ClusterSettings, option: str) -> Iterator[DoctorFinding]:
    """Check the access file, certificates and private links. `option` is the `--data` option for hints."""
    security = settings.security
    secure = f"stop the cluster, and start it with `{TRIZONE} up --secure{option}`"
    if security.access_file:
        yield _access_finding(settings)
        yield from _permission_findings(_ACCESS, Path(security.access_file))
    for text in policy_warnings(settings):
        yield warning(_ACCESS, text, "remove these conditions, or check what they do with `trizone policy test`")
    if security.access_file and not security.certificates:
        text = "there is an access file but no TLS, so anyone who can reach a node's port can bypass the policies"
        yield warning(_ACCESS, text, secure)
    if security.certificates and not security.access_file:
        yield warning(_ACCESS, "there is TLS but no access file, so any client can read and change all data", secure)
    if security.certificates:
        entries = report(Path(security.certificates))
        yield from certificate_findings(security.certificates, entries, option)
        for entry in entries:
            yield from _permission_findings(_TLS, entry.path.with_name(KEY_FILE))
    for link in settings.private_links:
        try:
            require_link_files(link)
        except CommandError as error:
            yield problem("private link", str(error), error.hint)
        if link.key_file:
            yield from _permission_findings("private link", Path(link.key_file))


def _access_finding(settings: ClusterSettings) -> DoctorFinding:
    try:
        accounts = read_accounts(settings)
    except CommandError as error:
        return problem(_ACCESS, str(error), "fix the file; until then no router can start, or reload it")
    if (role := settings.dax.role) and role not in accounts.roles:
        text = f"the role {role} (dax.role) is not in {settings.security.access_file}, so DAX cannot access any table"
        return problem(_ACCESS, text, "add the role to the access file, or change dax.role")
    contents = f"{counted(len(accounts.users), 'user')} and {counted(len(accounts.roles), 'role')}"
    return good(_ACCESS, f"{settings.security.access_file} is valid, with {contents}")


def certificate_findings(directory: str, entries: list[Entry], option: str) -> Iterator[DoctorFinding]:
    """Report the certificates that are unusable or due for renewal. If there are none, report the next expiry."""
    if not entries:
        advice = f"put your own there, or create them with `{TRIZONE} up --secure{option}`"
        yield problem(_TLS, f"there are no certificates in {directory}", advice)
        return
    renew = f"run `{TRIZONE} certs renew{option}`, or replace it if it comes from your own authority"
    for entry in entries:
        if entry.problem:
            yield problem(_TLS, entry.problem, renew)
        elif entry.is_due:
            yield warning(_TLS, f"{entry.path} expires soon, on {utc_text(entry.expires_s)}", renew)
    if not any(entry.problem or entry.is_due for entry in entries):
        first = utc_text(min(entry.expires_s for entry in entries))
        yield good(_TLS, f"{counted(len(entries), 'certificate')} in {directory}; the first expires on {first}")


def _permission_findings(about: str, path: Path) -> Iterator[DoctorFinding]:
    if os.path.exists(path) and is_open_to_others(path):
        yield warning(about, f"other users have access to {path}", f"chmod 600 {shlex.quote(str(path))}")


def is_open_to_others(path: Path) -> bool:
    file = path.stat()
    # Kubernetes mounts a Secret as a file that belongs to root, and grants access through the group.
    return bool(file.st_mode & (stat.S_IRWXO | (stat.S_IRWXG if file.st_uid == os.getuid() else 0)))

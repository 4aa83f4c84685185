"""The checks of the root key, encrypted tables and leftover plaintext for `trizone doctor`.

Invariants: the checks only read, and report nothing for a cluster that encrypts nothing.
"""

import os
import shlex
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from cli.inspection.findings import DoctorFinding, Level, good, problem, warning
from cli.inspection.security import is_open_to_others
from cli.inspection.stores import ignore_damage, is_set_aside, newest_catalog, node_folders, open_node_store
from local.base.errors import CommandError
from local.base.invocation import TRIZONE
from local.clients.console_api import NoResponse
from local.clients.status_probe import query_cluster
from local.data_dir.folder import ClusterFolder
from local.data_dir.member_record import local_nodes
from local.security.root_key import (
    CannotDecrypt,
    copy_path,
    encrypted_stores,
    key_path,
    require_matching,
    require_outside,
)
from local.status.encryption import EncryptionStatus, encryption_status, may_encrypt, query_encryption, table_lines
from node.storage.sync_mark import kept_logs
from runtime.files import is_mounted_read_only
from runtime.root_key import RootKeyUnavailable, is_generated, open_root_key
from runtime.texts import printable
from topology.catalog.tables import tables_of
from topology.settings.cluster import ClusterSettings
from topology.status.table_status import encryption_report

_KEY = "root key"
_TABLES = "encryption"
_SAME_FILE = "give every node and router the same root key file, with all of its lines"
_RESTORE = "make its directory writable and restart the cluster, which restores it from the other copy"
# Advice for each kind of problem. Any other kind concerns a router's root key.
_ADVICE = {
    "inaccessible": "enable the table's KMS key again, before the table is archived",
    "restart": "stop and start the routers, one at a time",
    "archived": "enable the table's KMS key again, and restore the backup that DescribeTable names in ArchivalSummary",
}


def check_encryption(folder: ClusterFolder, settings: ClusterSettings) -> Iterator[DoctorFinding]:
    """Check the root key and the encrypted tables. For a new cluster, `settings` are those it will start with."""
    has_stores = bool(encrypted_stores(folder, settings))
    status = _status(folder, settings) if folder.exists else None
    is_in_use = has_stores or bool(status and status.root_key_id)
    path = key_path(folder, settings)
    try:
        require_outside(folder, settings, is_in_use=is_in_use)
    except CommandError as error:
        yield problem(_KEY, str(error), error.hint)
    if is_in_use:
        try:
            require_matching(folder, settings, settings.zones)
            yield from _key_findings(folder, settings, status.root_key_id if status else "")
            yield from _store_findings(folder, settings)
        except CommandError as error:
            yield problem(_KEY, str(error), error.hint)
    elif settings.security.encryption == "all":
        yield key_finding(path, "") if os.path.exists(path) else good(_KEY, f"{path} will be created; keep a copy")
    if status is not None:
        yield from table_findings(status, folder.option)
    if is_in_use:
        yield good(
            _TABLES, "sort keys stay readable on disk; if they are secret, store the data on an encrypted volume"
        )
        yield from _leftovers(folder)


def _status(folder: ClusterFolder, settings: ClusterSettings) -> EncryptionStatus | None:
    """Get the status from the routers or from stopped nodes' stores. Return None if no encryption is found."""
    with suppress(CommandError):
        cluster_id = folder.cluster_id()
        nodes, routers = query_cluster(settings, cluster_id)
        if may_encrypt(settings, nodes):
            with suppress(NoResponse):
                return query_encryption(settings, cluster_id, nodes, routers)
        if encrypted_stores(folder, settings):
            report = encryption_report(tables_of(newest_catalog(folder.path)), settings.kms.endpoint)
            return encryption_status(report, {}, nodes if any(node.status for node in nodes) else ())
    return None


def _store_findings(folder: ClusterFolder, settings: ClusterSettings) -> Iterator[DoctorFinding]:
    """Report the stopped nodes whose store cannot be decrypted, because the node's key file is missing or altered."""
    for node in local_nodes(settings):
        try:
            with open_node_store(folder.path, node.id, on_damage=ignore_damage):
                pass
        except CannotDecrypt as error:
            yield problem(_TABLES, str(error), error.hint)
        except CommandError:
            continue  # the node is running, or the check of the data directory has reported the error


def _key_findings(folder: ClusterFolder, settings: ClusterSettings, version: str) -> Iterator[DoctorFinding]:
    """Check both copies of the root key. Either one is enough, so the loss of the other is only a warning."""
    path, copy = key_path(folder, settings), copy_path(folder, settings)
    first = key_finding(path, version)
    # Kubernetes has no volume for the copy.
    if copy and is_mounted_read_only(copy.parent) and not os.path.exists(copy):
        copy = None
    if copy is None or (first.level is Level.OK and not is_generated(path.read_text(errors="replace"))):
        yield first
        return
    second = key_finding(copy, version)
    for one, other in ((first, second), (second, first)):
        is_restorable = one.advice == _SAME_FILE and other.level is Level.OK
        yield warning(_KEY, one.text, _RESTORE) if is_restorable else one


def key_finding(path: Path, version: str) -> DoctorFinding:
    """Check that the root key file contains `version`, if one is given, and that other users cannot read it."""
    try:
        versions = open_root_key(str(path)).versions()
    except RootKeyUnavailable as error:
        return problem(_KEY, str(error), _SAME_FILE)
    if version and version not in versions:
        return problem(_KEY, f"{path} lacks version {version}, which the cluster uses", _SAME_FILE)
    if is_open_to_others(path):
        return problem(_KEY, f"other users have access to {path}", f"chmod 600 {shlex.quote(str(path))}")
    return good(_KEY, f"{path} is valid, and other users cannot read it; keep a copy in a safe place")


def table_findings(status: EncryptionStatus, option: str) -> Iterator[DoctorFinding]:
    """Report the encrypted tables, and any problems that keep them from serving or from being encrypted."""
    for line in table_lines(status):
        yield good(_TABLES, line)
    for one in status.problems:
        if one.kind == "delayed":
            advice = f"start the node, or remove it with `{TRIZONE} node remove NAME{option}` and erase its disk"
            yield warning(_TABLES, one.text, advice)
        elif one.kind == "node key":
            # A node's message has the remedy after a semicolon, unless the problem resolves itself.
            cause, _, remedy = printable(one.text).partition("; ")
            yield problem(_TABLES, cause, remedy) if remedy else warning(_TABLES, cause, "wait for it to finish")
        else:
            yield problem(_TABLES, printable(one.text), _ADVICE.get(one.kind, _SAME_FILE))


def _leftovers(folder: ClusterFolder) -> Iterator[DoctorFinding]:
    """Report unused directories that may still hold plaintext, because no node rewrites them."""
    found: list[Path] = []
    # Ignore missing stores and unreadable members, which the check of the data directory reports.
    with suppress(CommandError):
        removed = folder.members().removed_nodes
        for name, store in node_folders(folder.path).items():
            found += [store] if is_set_aside(name) or name in removed else [log.parent for log in kept_logs(store)[:1]]
    for path in found:
        text = f"{path} is no longer in use, and may hold plaintext from before the encryption"
        yield warning("plaintext", text, "delete the directory if you do not need it")

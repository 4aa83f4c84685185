"""Refreshes a router's copy of the aliases and tags (labels) of KMS keys, which policy conditions can use.

It also copies what the stored key policies restrict. Invariant: the keys are read only every AGE_S_MAX, unless a key
policy restricts one, or a policy that covers the use of a table's key mentions aliases or tags.
"""

import asyncio
from contextlib import suppress
from functools import partial
from typing import Final

from access.callers import Context
from access.keys import key_names
from dynamo.arns import root_arn
from dynamo.errors import DynamoError
from router.access.files import AccessFiles
from router.access.key_labels import labels_in, restriction_message
from services.jobs.cluster import Cluster
from services.kms.key_policies import restricted_actions
from services.kms.keys import Key
from services.kms.permissions import labels_of
from services.kms.store import KeyStore

REFRESH_INTERVAL_S: Final = 5.0
FIRST_READ_RETRY_S: Final = 0.1
# Labels older than this are dropped, so that requests fail rather than use stale ones. AWS allows the same delay.
AGE_S_MAX: Final = 300.0


class LabelFollower:
    """Keeps the authorizer's key labels current. Runs in each router and cache node that has an access file."""

    def __init__(self, cluster: Cluster, access: AccessFiles) -> None:
        self._cluster = cluster
        self._access = access
        self._labels = cluster.authorizer.key_labels
        self._lock = asyncio.Lock()
        self._read_at_s = 0.0
        self._in_file = labels_in(access.accounts.policies)
        if cluster.settings.kms.endpoint:
            self._labels.default = {}
        else:
            self._labels.restricted = None

    async def run(self) -> None:
        woken = asyncio.Event()

        def files_changed() -> None:
            if (in_file := labels_in(self._access.accounts.policies)) != self._in_file:
                self._in_file = in_file
                woken.set()

        self._labels.wake = partial(asyncio.get_running_loop().call_soon_threadsafe, woken.set)
        self._labels.refresh = self.refresh
        self._access.listeners.append(files_changed)
        while True:
            woken.clear()
            await self.refresh()
            # During an upgrade, an older router can still store a key policy that restricts.
            pause_s = REFRESH_INTERVAL_S if self._is_needed() or self._labels.restricted else AGE_S_MAX
            with suppress(TimeoutError):
                async with asyncio.timeout(FIRST_READ_RETRY_S if self._labels.restricted is None else pause_s):
                    await woken.wait()

    def _is_needed(self) -> bool:
        return bool(self._in_file or self._labels.missed)

    async def refresh(self) -> None:
        """Read the policies of the KMS keys again, and their aliases and tags if a policy needs them."""
        labels, clock = self._labels, self._cluster.clock
        if self._cluster.settings.kms.endpoint:
            names = key_names(self._in_file) or "the aliases or tags of keys"
            warning = f"policies use {names}, which are always absent for the keys of an external KMS"
            self._cluster.authorizer.warnings.report("external KMS", warning if self._is_needed() else "")
            return
        async with self._lock:
            # If no policy needs the copy, clear it so that it cannot go stale.
            found: dict[str, Context] = {}
            try:
                if labels.restricted is None:
                    # Tables with a key are unavailable until the first read, so it must not need a leader.
                    self._copy_restrictions(await KeyStore(self._cluster).stored_keys(consistent=False))
                keys = await KeyStore(self._cluster).stored_keys()
                self._copy_restrictions(keys)
                if self._is_needed():
                    found = {arn: {} for arn in labels.missed}
                    found |= await self._read(keys)
                    self._read_at_s = clock.monotonic()
            except DynamoError:
                if clock.monotonic() - self._read_at_s < AGE_S_MAX:
                    return
                found = {}
            previous, labels.by_arn = labels.by_arn, found
            if any(found.get(arn) != known for arn, known in previous.items()):
                # Invalidate the callers' cached authorization decisions.
                self._access.changed()

    def _copy_restrictions(self, keys: list[Key]) -> None:
        found = {key.arn: actions for key in keys if (actions := restricted_actions(key.policy, root_arn()))}
        previous, self._labels.restricted = self._labels.restricted or {}, found
        for arn in {*previous, *found}:
            self._cluster.authorizer.warnings.report(
                arn, restriction_message(arn, min(found[arn])) if arn in found else ""
            )
        if found != previous:
            self._access.changed()

    async def _read(self, keys: list[Key]) -> dict[str, Context]:
        aliases: dict[str, list[str]] = {}
        for alias in await KeyStore(self._cluster).stored_aliases():
            aliases.setdefault(alias.key_id, []).append(alias.name)
        return {key.arn: labels_of(key, aliases.get(key.id, ())) for key in keys}

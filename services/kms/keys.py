"""A key of the built-in KMS and its state transitions. Pure.

Automatic rotation needs no background work, because `Key.at` derives the due rotations from the current time.
"""

from dataclasses import dataclass, field, replace
from typing import Final

from services.kms import errors
from services.kms.names import key_arn
from services.kms.port import KmsRefused

ENABLED: Final = "Enabled"
DISABLED: Final = "Disabled"
PENDING_DELETION: Final = "PendingDeletion"
# An internal state. The secret is erased, but aliases and the copy in the archive may still have to be deleted.
DELETED: Final = "Deleted"

DEFAULT_ROTATION_DAYS: Final = 365
ON_DEMAND_ROTATIONS_MAX: Final = 25
# Older rotations are no longer listed. Their key material still decrypts.
ROTATIONS_LISTED_MAX: Final = 100


@dataclass(frozen=True, slots=True, kw_only=True)
class Key:
    """A KMS key. The field names are part of the stored format and must not change."""

    region: str
    id: str
    is_aws_managed: bool = False
    created_ms: int = 0
    state: str = ENABLED
    deletion_ms: int = 0
    description: str = ""
    # Empty for the default policy.
    policy: str = ""
    tags: dict[str, str] = field(default_factory=dict)
    # The secret from which all key material is derived, wrapped by the root key and base64-encoded.
    wrapped_secret: str = field(default="", repr=False)
    # Identifies the secret in ciphertexts and in the archive. It equals the key id, except for AWS managed keys, whose
    # key ids collide between two clusters with the same cluster id.
    secret_id: str = ""
    # The number of rotations so far, which selects the current key material.
    generation: int = 0
    # The time and the RotationType of the latest rotations, oldest first.
    rotations: tuple[tuple[int, str], ...] = ()
    on_demand_rotations: int = 0
    # Zero while automatic rotation is off.
    rotation_days: int = 0
    next_rotation_ms: int = 0

    @property
    def arn(self) -> str:
        return key_arn(self.region, self.id)

    def at(self, now_ms: int, day_ms: int) -> Key:
        """Return the key with all automatic rotations that are due by `now_ms` applied."""
        if self.state != ENABLED or not self.rotation_days or now_ms < self.next_rotation_ms:
            return self
        period_ms = self.rotation_days * day_ms
        due = range(self.next_rotation_ms, now_ms + 1, period_ms)
        listed = [(at_ms, "AUTOMATIC") for at_ms in due[-ROTATIONS_LISTED_MAX:]]
        return replace(self._rotated(len(due), listed), next_rotation_ms=due[-1] + period_ms)

    def _rotated(self, count: int, listed: list[tuple[int, str]]) -> Key:
        rotations = (*self.rotations, *listed)[-ROTATIONS_LISTED_MAX:]
        return replace(self, generation=self.generation + count, rotations=rotations)

    def check_not_pending_deletion(self) -> None:
        if self.state == PENDING_DELETION:
            raise KmsRefused("KMSInvalidStateException", f"{self.arn} is pending deletion.")

    def check_enabled(self) -> None:
        self.check_not_pending_deletion()
        if self.state != ENABLED:
            raise KmsRefused("DisabledException", f"{self.arn} is disabled.")

    def check_customer_managed(self) -> None:
        if self.is_aws_managed:
            raise errors.reserved_for_dynamodb(self.arn)

    def enabled(self, now_ms: int) -> Key:
        """Return the enabled key. A rotation that became due while the key was disabled is scheduled for now."""
        self.check_not_pending_deletion()
        return replace(self, state=ENABLED, next_rotation_ms=max(self.next_rotation_ms, now_ms))

    def disabled(self) -> Key:
        self.check_not_pending_deletion()
        return replace(self, state=DISABLED)

    def with_description(self, description: str) -> Key:
        self.check_not_pending_deletion()
        return replace(self, description=description)

    def with_tags(self, tags: dict[str, str]) -> Key:
        self.check_not_pending_deletion()
        return replace(self, tags=tags)

    def is_due_for_deletion(self, now_ms: int) -> bool:
        return self.state == PENDING_DELETION and self.deletion_ms <= now_ms

    def erased_if_due(self, now_ms: int) -> Key:
        return Key(region=self.region, id=self.id, state=DELETED) if self.is_due_for_deletion(now_ms) else self

    def with_deletion_at(self, deletion_ms: int) -> Key:
        self.check_not_pending_deletion()
        return replace(self, state=PENDING_DELETION, deletion_ms=deletion_ms)

    def with_deletion_cancelled(self) -> Key:
        if self.state != PENDING_DELETION:
            raise KmsRefused("KMSInvalidStateException", f"{self.arn} is not pending deletion.")
        return replace(self, state=DISABLED, deletion_ms=0)

    def with_rotation_every(self, days: int, now_ms: int, day_ms: int) -> Key:
        """Return the key with a new rotation period (0 turns it off). An unchanged period keeps its schedule."""
        self.check_enabled()
        if days == self.rotation_days:
            return self
        return replace(self, rotation_days=days, next_rotation_ms=now_ms + days * day_ms)

    def rotated_on_demand(self, now_ms: int) -> Key:
        self.check_enabled()
        if self.on_demand_rotations >= ON_DEMAND_ROTATIONS_MAX:
            raise errors.limit_exceeded(
                "The on-demand rotations limit has been reached for the given keyId. "
                f"No more on-demand rotations can be performed for this key: {self.arn}"
            )
        return replace(self._rotated(1, [(now_ms, "ON_DEMAND")]), on_demand_rotations=self.on_demand_rotations + 1)

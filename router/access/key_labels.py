"""The labels of the tables' KMS keys: IAM condition keys such as their aliases and tags.

The authorizer cannot wait for KMS, so `services.kms.labels` keeps a copy of the labels here once a policy needs them.
Invariant: a condition is never evaluated on a KMS key that is not in the copy yet.
"""

from collections.abc import Awaitable, Callable, Iterable, Mapping
from typing import Final

from access.callers import Context
from access.policy import Policy

_LABELS: Final = ("aws:resourcetag/", "kms:resourcealiases", "kms:keyorigin", "kms:multiregion")
TABLE_KEY_ACTIONS: Final = ("kms:DescribeKey", "kms:CreateGrant", "kms:Decrypt")
_MISSED_MAX: Final = 4096


def labels_in(policies: Iterable[Policy | None], actions: Iterable[str] = TABLE_KEY_ACTIONS) -> set[str]:
    """Return the condition keys on a KMS key's labels (tags, aliases and so on) that `policies` use for `actions`."""
    with_keys = [policy for policy in policies if policy is not None and policy.keys]
    statements = (one for action in actions for policy in with_keys for one in policy.statements_for(action))
    return {key for statement in statements for key in statement.keys if key.startswith(_LABELS)}


def restriction_message(arn: str, action: str) -> str:
    return (
        f"The policy of {arn} restricts {action}, which is denied to everyone because Trizone cannot evaluate key "
        "policies. As the root user, restore the default policy with PutKeyPolicy"
    )


async def _nothing() -> None:
    pass


class KeyLabels:
    """The local copy of the labels of KMS keys. `find` is thread-safe."""

    def __init__(self) -> None:
        # Replaced as a whole.
        self.by_arn: Mapping[str, Context] = {}
        # What `find` returns for a key that is not in `by_arn`.
        self.default: Context | None = None
        # The ARNs that `find` did not find. The next copy includes them, without labels if the keys do not exist.
        self.missed: frozenset[str] = frozenset()
        # The actions that stored key policies restrict, by ARN. None until the keys have been read.
        self.restricted: Mapping[str, frozenset[str]] | None = {}
        # Set by the task that maintains the copy. `wake` requests an update from any thread, and `refresh` awaits it.
        self.wake: Callable[[], object] = lambda: None
        self.refresh: Callable[[], Awaitable[None]] = _nothing

    def find(self, arn: str) -> Context | None:
        """Return the labels of a KMS key. If it is not in the copy yet, request a new copy and return `default`."""
        if (labels := self.by_arn.get(arn)) is not None:
            return labels
        if arn not in self.missed:
            self.missed = frozenset((arn, *(self.missed if len(self.missed) < _MISSED_MAX else ())))
            self.wake()
        return self.default

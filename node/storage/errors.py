"""The exceptions of all store implementations. Pure.

Invariant: a store that has raised StoreError is not used again. Its contents are unknown until it is reopened.
"""


class StoreError(Exception):
    """The store cannot be opened, read, written or synced. The message names the directory and the reason."""


class StoreDamaged(StoreError):
    """The data on disk is corrupt, or acknowledged writes are missing. The node's replicas must be rebuilt."""

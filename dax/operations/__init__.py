"""The data operations of DAX: DynamoDB requests served from the caches and from the node's own router core."""

from dax.operations.data import DataOperations

__all__ = ["DataOperations"]

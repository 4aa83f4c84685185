"""The PartiQL operations: ExecuteStatement, BatchExecuteStatement and ExecuteTransaction.

A statement reads and writes only by running native operations, so it can do nothing that they cannot.
"""

from router.operations.statements.batch_execute import batch_execute_statement
from router.operations.statements.execute import execute_statement
from router.operations.statements.execute_transaction import execute_transaction

__all__ = ["batch_execute_statement", "execute_statement", "execute_transaction"]

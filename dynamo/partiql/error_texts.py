"""Error messages for PartiQL statements.

Invariant: they match DynamoDB's exactly. They come from responses recorded by public conformance suites
(paritysuite/dynamodb-conformance, floci) or, where those have none, from DynamoDB Local.
"""

from dynamo.errors import DynamoError, validation

INCOMPLETE_KEY = "Where clause does not contain a mandatory equality on all key attributes"
PARAMETER_COUNT = "Number of parameters in request and statement don't match."
TOO_DEEP = "Nesting of expressions is too deep"
ALIASING = "Aliasing is not supported"
OVERLAPPING = "Overlapping conditions with range keys are not supported in where clause"
TOO_MANY_READS = "Too many decomposed read operations for a given query."
NO_SUCH_INDEX = "The table does not have the specified index"
WRITE_ON_INDEX = "This operation is not supported on an index"
EMPTY_PATH_COMPONENT = "Path component cannot be an empty string"
CONSISTENT_READ_ON_GLOBAL_INDEX = "Strongly consistent read is not supported on Global Secondary Indexes"
MULTIPLE_KEY_ATTRIBUTES = (
    "PartiQL statements cannot be executed on tables with multi-attribute HASH keys or multi-attribute RANGE keys."
)
EXISTS_OUTSIDE_TRANSACTION = "EXISTS can only be used in ExecuteTransaction write requests."
BATCH_NEEDS_KEY = "Select statements within BatchExecuteStatement must specify the primary key in the where clause."
BATCH_MIXED = "Read and write requests together in the same batch is not supported."
TRANSACTION_MIXED = "ExecuteTransaction API does not support both read and write operations in the same request."
TRANSACTION_NEEDS_KEY = "Select statements within ExecuteTransaction must specify the primary key in the where clause."
TRANSACTION_READS_INDEX = "Reads on indices are not supported within transactions."
TRANSACTION_RETURNING = "RETURNING clause is not supported in ExecuteTransaction."
EXISTS_ON_INDEX = "Operations on indices are not supported in transactions"
EXISTS_NEEDS_CONDITION = "EXISTS() must contain a single item read with additional condition"
DUPLICATE_ITEM = "Duplicate primary key exists in table"
INVALID_NEXT_TOKEN = "Invalid NextToken"
NEXT_TOKEN_MISMATCH = "NextToken does not match request"
INVALID_IN = (
    "IN operator must have a left hand argument of type Variable Reference and right hand argument of type Seq with at "
    "least one member"
)
INVALID_TABLE_NAME = (
    "Table name should be within the length [3, 255] and only contain 'a-z', 'A-Z', '0-9', '-', '_', '.'."
)
ORDER_BY_WITHOUT_WHERE = "Must have WHERE clause in the statement when using ORDER BY clause."
ORDER_BY_WITHOUT_PARTITION = (
    "Must have at least one non-optional hash key condition in WHERE clause when using ORDER BY clause."
)
ORDER_BY_NEEDS_PARTITION = (
    "Must have hash key in ORDER BY clause when more than one hash key condition specified in WHERE clause."
)


def malformed(detail: str) -> DynamoError:
    """Return the error for a statement with a syntax error. `detail` may be empty."""
    return validation(f"Statement wasn't well formed, can't be processed: {detail}")


def located(message: str, text: str, start: int, length: int) -> DynamoError:
    """Return the error `message at line:column:length` for a span of `text`. Lines and columns start at 1."""
    line = text.count("\n", 0, start) + 1
    column = start - (text.rfind("\n", 0, start) + 1) + 1
    return validation(f"{message} at {line}:{column}:{length}")


def duplicate_item() -> DynamoError:
    """Return the error for an INSERT of a key that already exists (API reference: ExecuteStatement)."""
    return DynamoError("DuplicateItemException", DUPLICATE_ITEM)

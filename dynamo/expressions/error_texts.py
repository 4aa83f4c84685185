"""Error messages for invalid expressions.

Invariant: they match DynamoDB's recorded responses exactly, including the semicolon that some end with.
"""

from dynamo.errors import DynamoError, validation

ATTRIBUTE_MISSING = "The provided expression refers to an attribute that does not exist in the item"
DOCUMENT_PATH_INVALID = "The document path provided in the update expression is invalid for update"
PATHS_OVERLAP = "Two document paths overlap with each other; must remove or rewrite one of these paths"
OPERAND_TYPE_INCORRECT = "An operand in the update expression has an incorrect data type"
# The equivalent of OPERAND_TYPE_INCORRECT for the legacy AttributeUpdates.
ATTRIBUTE_TYPE_MISMATCH = "Type mismatch for attribute to update"
ITEM_TOO_LARGE = "Item size to update has exceeded the maximum allowed size"
NESTING_TOO_DEEP = (
    "Nesting Levels have exceeded supported limits: Attributes in the item have nested levels beyond supported limit"
)


def invalid_expression(parameter: str, detail: str) -> DynamoError:
    """Return the ValidationException for an error in the request member `parameter`, such as UpdateExpression."""
    return validation(f"Invalid {parameter}: {detail}")


def undefined_placeholder(placeholder: str) -> str:
    if placeholder[0] == "#":
        return f"An expression attribute name used in the document path is not defined; attribute name: {placeholder}"
    return f"An expression attribute value used in expression is not defined; attribute value: {placeholder}"


def operand_count(function: str, count: int) -> str:
    return (
        "Incorrect number of operands for operator or function; "
        f"operator or function: {function}, number of operands: {count}"
    )


def operand_type(operator: str, type_name: str) -> str:
    """Return the message for an operand of an unsupported type. `type_name` is a short name such as N or BOOL."""
    return (
        f"Incorrect operand type for operator or function; operator or function: {operator}, operand type: {type_name}"
    )


def document_path_required(function: str) -> str:
    return f"Operator or function requires a document path; operator or function: {function}"


def function_misused(function: str) -> str:
    return f"The function is not allowed to be used this way in an expression; function: {function}"

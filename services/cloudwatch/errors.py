"""CloudWatch's errors for invalid parameters."""

from dynamo.errors import DynamoError


def invalid_value(message: str) -> DynamoError:
    return DynamoError("InvalidParameterValueException", message)


def invalid_combination(message: str) -> DynamoError:
    return DynamoError("InvalidParameterCombinationException", message)


def missing_parameter(name: str) -> DynamoError:
    return DynamoError("MissingRequiredParameterException", f"The parameter {name} is required.")


def invalid_next_token() -> DynamoError:
    return DynamoError("InvalidNextToken", "The NextToken is not valid for this request.")

"""Validates requests against AWS's service models and DynamoDB's additional rules. See dynamo/OVERVIEW.md."""

from dynamo.requests.create_table import CreateTableRequest, parse_create_table
from dynamo.requests.validator import RequestValidator, operation_names, validator_for

__all__ = ["CreateTableRequest", "RequestValidator", "operation_names", "parse_create_table", "validator_for"]

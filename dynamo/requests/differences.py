"""The ways in which DynamoDB differs from its public service model: limits, ordering and table name rules.

Invariant: the model applies unless a difference was observed in DynamoDB's responses, including those recorded in
dynalite's test suite.
"""

import re
from typing import Final

from dynamo.limits import KEY_SCHEMA_ELEMENTS_MAX
from dynamo.wording import ONE_ERROR

# The order in which DynamoDB lists the values of an enumeration. Other enumerations use the model's order.
ENUM_ORDER: Final[dict[str, tuple[str, ...]]] = {
    "ScalarAttributeType": ("B", "N", "S"),
    "KeyType": ("HASH", "RANGE"),
    "ExportFormat": ("ION", "DYNAMODB_JSON"),
    "ConditionalOperator": ("OR", "AND"),
    "ReturnValue": ("ALL_NEW", "UPDATED_OLD", "ALL_OLD", "NONE", "UPDATED_NEW"),
    "ProjectionType": ("ALL", "INCLUDE", "KEYS_ONLY"),
    "Select": ("SPECIFIC_ATTRIBUTES", "COUNT", "ALL_ATTRIBUTES", "ALL_PROJECTED_ATTRIBUTES"),
    "ComparisonOperator": (
        *("IN", "NULL", "BETWEEN", "LT", "NOT_CONTAINS", "EQ", "GT"),
        *("NOT_NULL", "NE", "LE", "BEGINS_WITH", "GE", "CONTAINS"),
    ),
}

# The order in which violations of a structure's members are reported. Other members follow in the model's order.
MEMBER_ORDER: Final[dict[str, tuple[str, ...]]] = {
    "PutItemInput": (
        *("ReturnConsumedCapacity", "TableName", "Item", "ConditionalOperator", "Expected"),
        *("ReturnValues", "ReturnItemCollectionMetrics"),
    ),
    "GetItemInput": ("ReturnConsumedCapacity", "AttributesToGet", "TableName", "Key"),
    "UpdateItemInput": ("ReturnConsumedCapacity", "TableName", "ReturnItemCollectionMetrics", "ReturnValues", "Key"),
    "DeleteItemInput": ("ReturnConsumedCapacity", "TableName", "ReturnValues", "ReturnItemCollectionMetrics", "Key"),
    "QueryInput": (
        *("Select", "IndexName", "ReturnConsumedCapacity", "QueryFilter", "TableName", "ConditionalOperator"),
        *("AttributesToGet", "Limit", "KeyConditions"),
    ),
    "ScanInput": (
        *("Select", "IndexName", "TotalSegments", "ReturnConsumedCapacity", "TableName", "ConditionalOperator"),
        *("ScanFilter", "Segment", "Limit", "AttributesToGet"),
    ),
    "BatchGetItemInput": ("ReturnConsumedCapacity", "RequestItems"),
    "BatchWriteItemInput": ("ReturnConsumedCapacity", "ReturnItemCollectionMetrics", "RequestItems"),
    "WriteRequest": ("DeleteRequest", "PutRequest"),
    "TransactWriteItemsInput": (
        *("TransactItems", "ClientRequestToken", "ReturnConsumedCapacity", "ReturnItemCollectionMetrics"),
    ),
    "Put": ("Item", "ReturnValuesOnConditionCheckFailure", "TableName"),
    "Update": ("ReturnValuesOnConditionCheckFailure", "UpdateExpression", "Key", "TableName"),
    "Delete": ("ReturnValuesOnConditionCheckFailure", "Key", "TableName"),
    "ConditionCheck": ("ConditionExpression", "ReturnValuesOnConditionCheckFailure", "Key", "TableName"),
    "ExecuteTransactionInput": ("ClientRequestToken", "TransactStatements", "ReturnConsumedCapacity"),
    "CreateTableInput": (
        *("TableName", "BillingMode", "ProvisionedThroughput", "KeySchema", "AttributeDefinitions"),
        *("GlobalSecondaryIndexes", "LocalSecondaryIndexes"),
    ),
    "ProvisionedThroughput": ("WriteCapacityUnits", "ReadCapacityUnits"),
    "LocalSecondaryIndex": ("Projection", "IndexName", "KeySchema"),
    "GlobalSecondaryIndex": ("Projection", "IndexName", "ProvisionedThroughput", "KeySchema"),
    "Projection": ("ProjectionType", "NonKeyAttributes"),
}

# The members that a message lists when it quotes a structure, where they differ from the above.
QUOTED_MEMBERS: Final[dict[str, tuple[str, ...]]] = {
    "WriteRequest": ("PutRequest", "DeleteRequest"),
    "PutRequest": ("Item", "WorkloadProfileName"),
    "AttributeValue": (
        *("S", "N", "B", "INT", "DECIMAL", "DOUBLE", "SS", "NS", "BS", "INTSET", "DECIMALSET", "DOUBLESET"),
        *("M", "L", "NULL", "BOOL"),
    ),
}

# Members that DynamoDB requires although the model does not.
REQUIRED: Final[dict[str, tuple[str, ...]]] = {
    "CreateTableInput": ("AttributeDefinitions", "KeySchema"),
    "ShardFilter": ("Type",),
}

# Maximum lengths by (structure, member), where DynamoDB is stricter than the model.
LENGTH_MAX: Final[dict[tuple[str, str], int]] = {
    ("CreateTableInput", "KeySchema"): KEY_SCHEMA_ELEMENTS_MAX,
    ("LocalSecondaryIndex", "KeySchema"): KEY_SCHEMA_ELEMENTS_MAX,
    ("GetItemInput", "AttributesToGet"): 255,
    ("KeysAndAttributes", "AttributesToGet"): 255,
    ("QueryInput", "AttributesToGet"): 255,
    ("ScanInput", "AttributesToGet"): 255,
}

# Minimum lengths by (structure, member), lowered because DynamoDB has a specific message for shorter values.
LENGTH_MIN: Final[dict[tuple[str, str], int]] = {
    ("BatchWriteItemInput", "RequestItems"): 0,
    ("DescribeStreamInput", "StreamArn"): 0,
    ("GetShardIteratorInput", "StreamArn"): 0,
    ("ListStreamsInput", "ExclusiveStartStreamArn"): 0,
}

# Violations that are reported without the value, and with a capitalised member name, if they are the request's only
# violation. Each operation's pattern captures the path and the rule.
REPORTED_WITHOUT_VALUE: Final[dict[str, re.Pattern[str]]] = {
    "Query": re.compile(
        "Value '.*' at '(limit|indexName|attributesToGet)' (failed to satisfy constraint: Member must have .*)"
    ),
    "Scan": re.compile("Value '.*' at '(totalSegments)' (failed to satisfy constraint: Member must have .*)"),
    "SearchVectors": re.compile(
        "Value '.*' at '(searchVector|indexName|topK)' (failed to satisfy constraint: Member must have .*)"
    ),
    "BatchGetItem": re.compile(
        r"Value '.*' at '(requestItems(?:\..*\.member\.keys)?)' (failed to satisfy constraint: Member must have .*)",
        re.DOTALL,
    ),
    **dict.fromkeys(
        ("TransactGetItems", "TransactWriteItems"),
        re.compile(
            "Value '.*' at '(transactItems|clientRequestToken)' (failed to satisfy constraint: Member must have .*)",
            re.DOTALL,
        ),
    ),
}

# Violations that hide all others of the request, by (operation, path).
REPORTED_ALONE: Final = frozenset({("TransactWriteItems", "clientRequestToken")})

_NOT_IN_SET: Final = "Failed to satisfy constraint: Member must satisfy enum value set: "
# The message for a request's only violation, by (operation, path). `{}` is the usual text of the violation. The
# mistakes are DynamoDB's: ALL means AND, and UPDATE_NEW means UPDATED_NEW.
OWN_MESSAGES: Final[dict[tuple[str, str], str]] = {
    ("UpdateItem", "returnConsumedCapacity"): "{}",
    ("SearchVectors", "returnConsumedCapacity"): "{}",
    ("Scan", "conditionalOperator"): f"{_NOT_IN_SET}[ALL, OR]",
    ("PutItem", "conditionalOperator"): f"{ONE_ERROR}{_NOT_IN_SET}[ALL, OR]",
    ("PutItem", "returnValues"): f"{ONE_ERROR}{_NOT_IN_SET}[ALL_OLD, UPDATED_OLD, ALL_NEW, UPDATE_NEW, NONE]",
    ("CreateTable", "tableClass"): (
        "Invalid table-class parameter provided. Please try again with a valid table-class value: "
        "[STANDARD, STANDARD_INFREQUENT_ACCESS]."
    ),
}

# Python equivalents of the model's patterns that use Java-only syntax, by shape name.
PATTERN_IN_PYTHON: Final[dict[str, str]] = {
    # Lambda's tags. This approximation does not distinguish letters, spaces and digits from other non-ASCII characters.
    **dict.fromkeys(("TagKey", "TagValue"), r"[\w .:/=+\-@\u00A0-\U0010FFFF]*"),
    **dict.fromkeys(("AutoScalingPolicyName", "PolicyName"), r"[\x20-\x7E]+"),
    "AutoScalingRoleArn": r"[\u0020-\uD7FF\uE000-\uFFFD\U00010000-\U0010FFFF\r\n\t]*",
}

# These operations report an invalid table name before other errors, and an empty name as shorter than 3 characters.
NAMING_OPERATIONS: Final = frozenset({"CreateTable"})

# These operations report an empty table name together with other violations. The others report it alone.
EMPTY_NAME_WITH_OTHERS: Final = frozenset({"UpdateItem"})

# These operations reject a null member with a SerializationException. The others treat it as absent.
NULL_REJECTING_OPERATIONS: Final = frozenset({"SearchVectors"})

# These operations report a missing TableName before other errors, as "The parameter 'TableName' is required ...".
TABLE_NAME_FIRST_OPERATIONS: Final = frozenset(
    {"CreateTable", "DeleteTable", "DescribeTable", "UpdateTable", "UpdateTimeToLive", "DescribeTimeToLive"}
)

# These operations report a missing ResourceArn before other errors, as "Invalid TableArn".
RESOURCE_ARN_FIRST_OPERATIONS: Final = frozenset({"TagResource", "UntagResource", "ListTagsOfResource"})

TABLE_NAME_PATTERN: Final = "[a-zA-Z0-9_.-]+"

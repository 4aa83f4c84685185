"""The DynamoDB limits that Trizone enforces. Each is defined only here, with its unit in its name.

Source: developer guide, "Quotas in Amazon DynamoDB".
"""

# Attribute names (UTF-8) plus values, as measured by dynamo.values.item_size.
ITEM_BYTES_MAX = 400 * 1024
PARTITION_KEY_BYTES_MAX = 2048
SORT_KEY_BYTES_MAX = 1024
# The items with one partition key plus their local index entries. Applies only to tables with local indexes.
ITEM_COLLECTION_BYTES_MAX = 10 * 1024**3
# A top-level attribute is level 1, so a value can be inside at most 31 lists or maps (observed on DynamoDB).
NESTING_LEVELS_MAX = 32
ATTRIBUTE_NAME_BYTES_MAX = 65_535
KEY_ATTRIBUTE_NAME_BYTES_MAX = 255

NUMBER_DIGITS_MAX = 38
# The exponents of the largest and the smallest magnitude, 9.99E+125 and 1E-130.
NUMBER_EXPONENT_MAX = 125
NUMBER_EXPONENT_MIN = -130

TABLE_NAME_CHARACTERS_MIN = 3
TABLE_NAME_CHARACTERS_MAX = 255
# Data plane operations accept an ARN instead of a table name.
TABLE_ARN_CHARACTERS_MAX = 1024
KEY_SCHEMA_ELEMENTS_MAX = 2
LIST_TABLES_PAGE_MAX = 100

EXPRESSION_BYTES_MAX = 4096
# Trizone's own limits on the attributes in one legacy parameter (such as Expected or AttributeUpdates) and on the
# values in all its IN lists. A node takes about 300 ms to parse this many attributes, and 100 ms for this many values.
LEGACY_ATTRIBUTES_MAX = 32_768
LEGACY_LISTED_VALUES_MAX = 131_072
EXPRESSION_OPERATORS_MAX = 300
EXPRESSION_IN_OPERANDS_MAX = 100
EXPRESSION_PLACEHOLDER_BYTES_MAX = 255
# The combined size of a request's ExpressionAttributeNames and ExpressionAttributeValues.
EXPRESSION_SUBSTITUTIONS_BYTES_MAX = 2 * 1024 * 1024

# A Query or Scan page ends with the entry that brings its total size to this limit.
PAGE_BYTES_MAX = 1024 * 1024
BATCH_GET_KEYS_MAX = 100
# The total size of the items in a BatchGetItem response. The remaining keys are returned as UnprocessedKeys.
BATCH_GET_BYTES_MAX = 16 * 1024 * 1024
# The JSON size of a BatchGetItem response's items, which can be ten times their size. It must fit in one SDK message.
BATCH_GET_RESPONSE_BYTES_MAX = 32 * 1024 * 1024
BATCH_WRITE_REQUESTS_MAX = 25

# The maximum of one provisioned throughput setting. DynamoDB rejects larger values as "out of bounds".
CAPACITY_UNITS_MAX = 1_000_000_000_000
# The throughput that a new on-demand table or index can serve immediately (WarmThroughput in the API reference).
WARM_READ_UNITS = 12_000
WARM_WRITE_UNITS = 4_000
# The quotas that DescribeLimits reports.
ACCOUNT_UNITS_MAX = 80_000
TABLE_UNITS_MAX = 40_000
# Provisioned throughput can be decreased this many times per UTC day, and after that once per hour.
THROUGHPUT_DECREASES_MAX = 4
THROUGHPUT_DECREASE_INTERVAL_S = 3600

LOCAL_INDEXES_MAX = 5
GLOBAL_INDEXES_MAX = 20
# The maximum number of HASH attributes, and of RANGE attributes, in the key of a global index.
INDEX_KEY_ATTRIBUTES_MAX = 4
# The total number of NonKeyAttributes in all indexes of a table.
PROJECTED_ATTRIBUTES_MAX = 100

VECTOR_INDEXES_MAX = 5
VECTOR_DIMENSIONS_MAX = 4096
VECTOR_FILTERS_MAX = 18
# The least that a search, or a write to a vector index, is charged.
VECTOR_REQUEST_BYTES_MIN = 1024
SEARCH_RESULTS_MAX = 100
# The developer guide does not give this number. It is the one that ExtendDB uses.
SEARCH_CONDITIONS_MAX = 50
SEARCH_RESPONSE_BYTES_MAX = 16 * 1024 * 1024

TAGS_PER_TABLE_MAX = 50
RESOURCE_POLICY_BYTES_MAX = 20 * 1024

# DynamoDB reports at most this many constraint violations in one response.
VALIDATION_ERRORS_MAX = 10

READ_UNIT_BYTES = 4096
WRITE_UNIT_BYTES = 1024

# The total size of all items in one transaction.
TRANSACTION_BYTES_MAX = 4 * 1024 * 1024

# Streams: the page limits of GetRecords, DescribeStream and ListStreams, and the lifetime of a shard iterator.
STREAM_RECORDS_MAX = 1000
STREAM_PAGE_BYTES_MAX = 1024 * 1024
STREAM_LIST_MAX = 100
SHARD_ITERATOR_MS = 15 * 60 * 1000

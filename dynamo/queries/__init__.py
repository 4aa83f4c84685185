"""The semantics of Query and Scan: key conditions, legacy parameters, key ranges, filters and selection.

Invariant: requests are validated in DynamoDB's order and with its messages. After validation, expressions and legacy
parameters have the same representation. See dynamo/expressions/OVERVIEW.md.
"""

"""The conformance tests that cannot pass through AWS's Python DAX client, by reason.

In each case, the server never receives what the test is about, or the protocol cannot carry the expected result. With
`--dax-endpoint` these tests still run, and each one must fail, so an entry cannot outlive its reason.
"""

TESTS_BY_REASON = {
    "The client sends only the key attributes of a key, and drops any others.": [
        "test_invalid_batch_get_is_refused[key with an extra attribute]",
        "test_invalid_batch_write_is_refused[delete with an extra key attribute]",
        "test_invalid_query_is_refused[start key with an extra attribute]",
        "test_invalid_scan_is_refused[start key with an extra attribute]",
    ],
    "The client sends a batch as a flat list of puts and deletes, whatever its write requests contained.": [
        "test_a_write_request_that_is_neither_put_nor_delete_is_refused",
        "test_a_write_request_that_is_both_put_and_delete_is_refused",
    ],
    "The client sends every NULL value as true.": [
        f"test_malformed_value_is_refused_at_any_depth[NULL false-{place}]"
        for place in ("top", "in a list", "in a map")
    ],
    "The client compiles expressions and drops empty ones, so the server cannot check their text.": [
        "test_invalid_condition_is_refused_even_when_the_item_is_missing[reserved word]",
        "test_invalid_condition_is_refused_even_when_the_item_is_missing[reserved word inside a path]",
        "test_expression_is_limited_to_4096_bytes",
        "test_invalid_update_is_refused_and_creates_no_item[empty]",
        "test_invalid_update_is_refused_and_creates_no_item[one clause twice]",
        "test_invalid_scan_is_refused[empty filter]",
    ],
    "The client rewrites legacy parameters as expressions, so the rules and messages of expressions apply.": [
        "test_invalid_batch_get_is_refused[ProjectionExpression and AttributesToGet]",
        "test_invalid_scan_is_refused[ProjectionExpression and AttributesToGet]",
        "test_attribute_updates_change_the_item[ADD to a list]",
        "test_invalid_legacy_request_is_refused[Expected and ConditionExpression]",
        "test_invalid_legacy_request_is_refused[AttributesToGet and ProjectionExpression]",
        "test_invalid_legacy_request_is_refused[one attribute twice]",
        "test_invalid_legacy_request_is_refused[ADD of a string]",
        "test_invalid_legacy_request_is_refused[IN of two types]",
        "test_invalid_legacy_request_is_refused[filter on the sort key]",
        "test_empty_attribute_name_is_refused",
        "test_filter_on_an_empty_attribute_name_matches_nothing",
    ],
    "The client first asks for the key schema, so a missing or misnamed table is reported before any other error.": [
        "test_expressions_are_checked_before_the_table_is_looked_up",
        "test_malformed_action_is_refused_before_tables_are_looked_up[invalid table name]",
        "test_malformed_action_is_refused_before_tables_are_looked_up[unknown return value]",
        "test_malformed_action_is_refused_before_tables_are_looked_up[item too large]",
        "test_all_constraint_violations_are_reported_in_one_message[query]",
        "test_all_constraint_violations_are_reported_in_one_message[batch write]",
        "test_constraints_are_checked_before_the_table_is_looked_up",
    ],
    "The protocol has ReturnValuesOnConditionCheckFailure only in transactions.": [
        "test_failed_condition_returns_the_item_only_on_request[requested]",
    ],
    "The Python client does not decode the item of a cancellation reason. The JavaScript session checks that item.": [
        "test_one_failed_condition_cancels_the_transaction",
    ],
    "The read is a cache hit, which consumes no capacity.": [
        f"test_a_get_costs_a_unit_for_each_4_kilobytes[{case}-eventual]" for case in ("1-4096", "2-4097", "3-12288")
    ],
}


def reason_for(test_name: str) -> str:
    """Why a test cannot pass, or an empty string. An entry without parameters stands for all cases of a test."""
    names = {test_name, test_name.partition("[")[0]}
    return next((reason for reason, tests in TESTS_BY_REASON.items() if names.intersection(tests)), "")

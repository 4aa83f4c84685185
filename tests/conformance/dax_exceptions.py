"""The conformance tests that cannot pass through AWS's Python DAX client, by reason.

In each case, the server never receives what the test is about, or the protocol cannot carry the expected result. With
`--dax-endpoint` these tests still run, and each one must fail, so an entry cannot outlive its reason.
"""

from __future__ import annotations

TESTS_BY_REASON = {
    "The client sends only the key attributes of a key, and drops any others.": [
        "test_a_batch_of_reads_is_refused[more than the key]",
        "test_a_batch_of_writes_is_refused[delete with more than the key]",
        "test_a_query_is_refused[start key with more than the key]",
        "test_a_scan_is_refused[start key with more than the key]",
    ],
    "The client sends a batch as a flat list of puts and deletes, whatever its write requests contained.": [
        "test_a_write_request_that_is_neither_put_nor_delete_is_refused",
        "test_a_write_request_that_is_both_put_and_delete_is_refused",
    ],
    "The client sends every NULL value as true.": [
        f"test_a_malformed_value_is_refused_wherever_it_stands[NULL false-{place}]"
        for place in ("top", "in a list", "in a map")
    ],
    "The client compiles expressions and drops empty ones, so the server cannot check their text.": [
        "test_a_fault_shows_although_there_is_no_item[reserved word]",
        "test_a_fault_shows_although_there_is_no_item[reserved word inside a path]",
        "test_an_expression_of_4096_bytes_is_read_and_a_longer_one_refused",
        "test_an_update_of_an_item_that_does_not_exist_is_refused[empty]",
        "test_an_update_of_an_item_that_does_not_exist_is_refused[one clause twice]",
        "test_a_scan_is_refused[empty filter]",
    ],
    "The client rewrites legacy parameters as expressions, so the rules and messages of expressions apply.": [
        "test_a_batch_of_reads_is_refused[projection in both languages]",
        "test_a_scan_is_refused[projection in both languages]",
        "test_attribute_updates[ADD to a list]",
        "test_a_legacy_request_is_refused[Expected and ConditionExpression]",
        "test_a_legacy_request_is_refused[AttributesToGet and ProjectionExpression]",
        "test_a_legacy_request_is_refused[one attribute twice]",
        "test_a_legacy_request_is_refused[ADD of a string]",
        "test_a_legacy_request_is_refused[IN of two types]",
        "test_a_legacy_request_is_refused[filter on the sort key]",
        "test_an_attribute_without_a_name_is_refused",
        "test_a_filter_on_an_attribute_without_a_name_finds_nothing",
    ],
    "The client first asks for the key schema, so a missing or misnamed table is reported before any other error.": [
        "test_expressions_are_checked_before_the_table_is_looked_up",
        "test_what_no_transaction_can_ask_for[a name that no table has]",
        "test_what_no_transaction_can_ask_for[an unknown wish]",
        "test_what_no_transaction_can_ask_for[an item too large]",
        "test_all_constraints_are_gathered_in_one_message[query]",
        "test_all_constraints_are_gathered_in_one_message[batch write]",
        "test_constraints_come_before_the_look_for_the_table",
    ],
    "The protocol has ReturnValuesOnConditionCheckFailure only in transactions.": [
        "test_the_item_of_a_failed_condition_is_returned_when_asked_for[asked for]",
    ],
    "The Python client does not decode the item of a cancellation reason. The JavaScript session checks that item.": [
        "test_one_failed_condition_cancels_all",
    ],
    "The read is a cache hit, which consumes no capacity.": [
        f"test_a_get_costs_a_unit_for_each_4_kilobytes[{case}-eventual]" for case in ("1-4096", "2-4097", "3-12288")
    ],
}


def reason_for(test_name: str) -> str:
    """Why a test cannot pass, or an empty string. An entry without parameters stands for all cases of a test."""
    names = {test_name, test_name.partition("[")[0]}
    return next((reason for reason, tests in TESTS_BY_REASON.items() if names.intersection(tests)), "")

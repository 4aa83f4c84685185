"""Each operation words its validation errors as DynamoDB has done since 2026."""

import pytest

from wire import catalog_pb2

pytestmark = pytest.mark.unit

ONE_ERROR = "1 validation error detected: "
INVALID = "One or more parameter values were invalid: "
NOT_NUMERIC = "The parameter cannot be converted to a numeric value"
KEY = {"pk": {"S": "a"}}
TABLE = {"TableName": "things"}
BY_KEY = {"KeyConditions": {"pk": {"ComparisonOperator": "EQ", "AttributeValueList": [KEY["pk"]]}}}


@pytest.fixture
def error_message(store_bench):
    """A function that returns the message of a request's ValidationException."""
    store_bench.add_table("things", "pk S")
    store_bench.add_table("others", "pk S")

    return lambda operation, request: store_bench.call(operation, request).error.validation_message


def operand(parameter, value):
    return {parameter: "v = :v", "ExpressionAttributeValues": {":v": value}}


def newer_requests(value):
    """(prefix, operation, request) for each place where a value can be, in operations with the newer texts."""
    equal = {"v": {"ComparisonOperator": "EQ", "AttributeValueList": [value]}}
    yield ONE_ERROR, "PutItem", TABLE | {"Item": KEY | {"v": {"L": [{"M": {"deep": value}}]}}}
    yield ONE_ERROR, "UpdateItem", TABLE | {"Key": KEY, "AttributeUpdates": {"v": {"Value": value}}}
    for operation, member in (("PutItem", "Item"), ("UpdateItem", "Key"), ("DeleteItem", "Key")):
        yield ONE_ERROR, operation, TABLE | {member: {"pk": value}}
        yield ONE_ERROR, operation, TABLE | {member: KEY, "Expected": equal}
        yield ONE_ERROR, operation, TABLE | {member: KEY} | operand("ConditionExpression", value)
    yield "", "GetItem", TABLE | {"Key": {"pk": value}}
    yield "", "BatchGetItem", {"RequestItems": {"things": {"Keys": [{"pk": value}]}}}
    yield "", "Query", TABLE | operand("KeyConditionExpression", value)
    yield "", "Query", TABLE | BY_KEY | {"QueryFilter": equal}
    yield "", "Query", TABLE | BY_KEY | {"ExclusiveStartKey": {"pk": value}}
    yield "", "TransactGetItems", {"TransactItems": [{"Get": TABLE | {"Key": {"pk": value}}}]}
    yield "", "TransactWriteItems", {"TransactItems": [{"Put": TABLE | {"Item": KEY | {"v": value}}}]}
    check = TABLE | {"Key": KEY} | operand("ConditionExpression", value)
    yield "", "TransactWriteItems", {"TransactItems": [{"ConditionCheck": check}]}


@pytest.mark.parametrize(
    ("value", "older", "newer"),
    [
        ({"N": ""}, NOT_NUMERIC, f"{NOT_NUMERIC}: "),
        ({"NS": ["1", ""]}, NOT_NUMERIC, f"{NOT_NUMERIC}: "),
        ({"N": "abc"}, f"{NOT_NUMERIC}: abc", f"{NOT_NUMERIC}: abc"),
        ({"SS": []}, f"{INVALID}An string set  may not be empty", f"{INVALID}An string set  may not be empty"),
        (
            {"SS": ["b", 'a"', "b", "a"]},
            f'{INVALID}Input collection [b, a", b, a] contains duplicates.',
            f'{INVALID}Input collection ["a\\"", "b", "b", "a"] contains duplicates.',
        ),
        (
            {"BS": ["/w==", "AA==", "AA=="]},
            f"{INVALID}Input collection [/w==, AA==, AA==]of type BS contains duplicates.",
            f'{INVALID}Input collection ["AA==","/w==","AA=="]of type BS contains duplicates.',
        ),
        (
            {"NS": ["2", "1", "2.0"]},
            "Input collection contains duplicates",
            f"{INVALID}Input collection contains duplicates.",
        ),
    ],
    ids=["empty number", "empty number in a set", "not a number", "empty set", "strings", "binaries", "numbers"],
)
def test_error_wording_for_an_invalid_attribute_value_differs_between_apis(error_message, value, older, newer):
    for prefix, operation, request in newer_requests(value):
        assert error_message(operation, request) == prefix + newer, request
    assert (
        error_message("BatchWriteItem", {"RequestItems": {"things": [{"PutRequest": {"Item": {"pk": value}}}]}})
        == older
    )
    insert = {"Statement": "INSERT INTO things VALUE {'pk': ?}", "Parameters": [value]}
    assert error_message("ExecuteStatement", insert) == older
    assert error_message("ExecuteTransaction", {"TransactStatements": [insert]}) == older
    wrapped = f"ExpressionAttributeValues contains invalid value: {older} for key :v"
    assert error_message("Scan", TABLE | operand("FilterExpression", value)) == wrapped


def test_empty_attribute_value_gets_the_exact_dynamodb_error_message(error_message):
    text = "Supplied AttributeValue is empty, must contain exactly one of the supported datatypes"
    assert error_message("PutItem", TABLE | {"Item": KEY | {"v": {}}}) == text


def test_attribute_values_without_an_expression_get_the_dynamodb_error_message(error_message):
    text = "ExpressionAttributeValues can only be specified when using expressions"
    unused = TABLE | {"ExpressionAttributeValues": {":v": {"S": "v"}}}
    assert error_message("DeleteItem", unused | {"Key": KEY}) == ONE_ERROR + text
    assert error_message("Query", unused) == text
    assert error_message("Scan", unused) == text


@pytest.mark.parametrize(
    "unused", [{"ExpressionAttributeNames": {"#n": "n"}}, {"ExpressionAttributeValues": {":v": KEY["pk"]}}]
)
def test_transaction_action_without_an_expression_may_have_placeholders(store_bench, error_message, unused):
    delete = {"TableName": "absent", "Key": KEY} | unused
    answer = store_bench.call("TransactWriteItems", {"TransactItems": [{"Delete": delete}]})
    assert answer.error.code == "ResourceNotFoundException"
    delete["ConditionExpression"] = "attribute_exists(pk)"
    assert "unused in expressions" in error_message("TransactWriteItems", {"TransactItems": [{"Delete": delete}]})


def nested(levels):
    return {"L": [nested(levels - 1)]} if levels > 1 else {"S": "leaf"}


@pytest.mark.parametrize(("operation", "member"), [("PutItem", "Item"), ("UpdateItem", "Key"), ("DeleteItem", "Key")])
def test_condition_expression_value_may_be_nested_at_most_32_levels(store_bench, error_message, operation, member):
    write = {"TableName": "absent", member: KEY}
    deepest, too_deep = (write | operand("ConditionExpression", nested(levels)) for levels in (32, 33))
    assert store_bench.call(operation, deepest).error.code == "ResourceNotFoundException"
    assert error_message(operation, too_deep).startswith(f"{ONE_ERROR}Nesting Levels have exceeded supported limits")


def test_the_error_for_an_oversized_expression_omits_its_size(error_message):
    text = "Invalid ProjectionExpression: Expression size has exceeded the maximum allowed size;"
    read = TABLE | {"ProjectionExpression": "a" * 4097}
    assert error_message("GetItem", read | {"Key": KEY}) == error_message("Scan", read) == text


@pytest.mark.parametrize("key", [{}, {"other": {"S": "a"}}, KEY | {"other": {"S": "a"}}])
def test_invalid_exclusive_start_key_gets_a_generic_error_message(error_message, key):
    assert error_message("Scan", TABLE | {"ExclusiveStartKey": key}) == "The provided starting key is invalid"


def test_scan_blames_an_index_for_an_empty_start_key_if_the_table_has_one(store_bench, error_message):
    store_bench.add_table("indexed", "pk S", store_bench.index("by_tag", catalog_pb2.INDEX_GLOBAL, "tag S"))
    read = {"TableName": "indexed", "ExclusiveStartKey": {"pk": {"S": ""}}}
    assert error_message("Scan", read).endswith("an empty string value. IndexName: by_tag, IndexKey: pk")
    assert error_message("Query", read | BY_KEY).endswith("an empty string value. Key: pk")


def test_filter_may_descend_into_the_key_of_an_index_that_is_not_read(store_bench, error_message):
    store_bench.add_table("indexed", "pk S", store_bench.index("by_tag", catalog_pb2.INDEX_GLOBAL, "tag S"))
    read = {"TableName": "indexed", "FilterExpression": "attribute_exists(tag.part)"}
    assert store_bench.call("Scan", read).response["Count"] == 0
    assert store_bench.call("Query", read | BY_KEY).response["Count"] == 0
    assert error_message("Scan", read | {"IndexName": "by_tag"}).endswith("are not allowed: IndexKey: tag")


def test_query_reports_an_empty_list_of_attributes_without_its_value(error_message):
    message = error_message("Query", TABLE | BY_KEY | {"AttributesToGet": []})
    assert message.startswith(f"{ONE_ERROR}Value at 'AttributesToGet' failed to satisfy constraint")


@pytest.mark.parametrize(("operation", "action"), [("TransactGetItems", "Get"), ("TransactWriteItems", "Delete")])
@pytest.mark.parametrize(("count", "bound"), [(0, "greater than or equal to 1"), (101, "less than or equal to 100")])
def test_error_for_too_few_or_too_many_transact_items_does_not_echo_the_items(
    error_message, operation, action, count, bound
):
    actions = [{action: {"TableName": "things", "Key": KEY, "ExpressionAttributeNames": {"#n": "a\nb"}}}] * count
    assert error_message(operation, {"TransactItems": actions}) == (
        f"{ONE_ERROR}Value at 'TransactItems' failed to satisfy constraint: Member must have length {bound}"
    )


@pytest.mark.parametrize(
    ("members", "opening"),
    [
        ({"Select": "COUNT", "ProjectionExpression": "a"}, f"{ONE_ERROR}Cannot specify the ProjectionExpression"),
        ({"Select": "SPECIFIC_ATTRIBUTES"}, f"{ONE_ERROR}Must specify the AttributesToGet"),
        ({"Segment": 0}, "The TotalSegments parameter is required"),
        ({"TotalSegments": 1}, "The Segment parameter is required"),
        ({"Segment": 1, "TotalSegments": 1}, "The Segment parameter is zero-based"),
        ({"AttributesToGet": ["a"], "ProjectionExpression": "a"}, "Can not use both"),
        ({"ExpressionAttributeNames": {"#a": "a"}}, "ExpressionAttributeNames can only"),
        ({"ConditionalOperator": "OR"}, "ConditionalOperator cannot be used"),
        ({"ProjectionExpression": "a", "ExpressionAttributeNames": {}}, "ExpressionAttributeNames must not be empty"),
        ({"FilterExpression": ""}, "Invalid FilterExpression"),
    ],
)
def test_scan_parameter_errors_have_the_same_message_prefix_as_in_dynamodb(error_message, members, opening):
    assert error_message("Scan", TABLE | members).startswith(opening)


def test_update_item_rejects_bad_return_consumed_capacity_with_aws_wording(error_message):
    request = TABLE | {"Key": KEY, "ReturnConsumedCapacity": "SOME"}
    text = (
        "Value 'SOME' at 'returnConsumedCapacity' failed to satisfy constraint: "
        "Member must satisfy enum value set: [INDEXES, TOTAL, NONE]"
    )
    assert error_message("UpdateItem", request) == text
    assert error_message("DeleteItem", request) == ONE_ERROR + text
    assert error_message("UpdateItem", TABLE | {"Key": KEY, "ReturnValues": "SOME"}).startswith(ONE_ERROR)


def test_scan_error_for_an_invalid_conditional_operator_omits_the_parameter_name(error_message):
    request = TABLE | {"ConditionalOperator": "XOR"}
    assert (
        error_message("Scan", request) == "Failed to satisfy constraint: Member must satisfy enum value set: [ALL, OR]"
    )
    assert error_message("Query", request).startswith(f"{ONE_ERROR}Value 'XOR' at 'conditionalOperator'")


@pytest.mark.parametrize("resource", ["table/things/index/by_tag", "table/things/stream/2026", "global-table/things"])
def test_a_table_name_that_is_another_resources_arn_is_refused(error_message, resource):
    arn = f"arn:aws:dynamodb:us-east-1:000000000000:{resource}"
    get, rule = {"TableName": arn, "Key": KEY}, "failed to satisfy constraint: Invalid resource type"
    for operation in ("GetItem", "Scan", "DescribeTable", "CreateTable"):
        assert error_message(operation, get) == f"{ONE_ERROR}Value '{arn}' at 'tableName' {rule}"
    assert error_message("TransactGetItems", {"TransactItems": [{"Get": get}]}) == (
        f"{ONE_ERROR}Value '{arn}' at 'transactItems.1.member.get.tableName' {rule}"
    )
    assert error_message("BatchGetItem", {"RequestItems": {arn: {"Keys": [KEY]}}}) == f"Invalid TableArn: {arn}"


@pytest.mark.parametrize("arn", ["arn:aws::us-east-1:000000000000:table/things", "arn:things"])
def test_a_table_name_that_is_a_malformed_arn_is_refused_with_the_format(error_message, arn):
    assert "constraint: Valid ARN format is 'arn:" in error_message("GetItem", {"TableName": arn, "Key": KEY})


@pytest.mark.parametrize(
    ("operation", "action", "path"),
    [("TransactGetItems", "Get", "get"), ("TransactWriteItems", "Delete", "delete")],
)
def test_transaction_cannot_reach_a_table_in_another_region(error_message, operation, action, path):
    arn = "arn:aws:dynamodb:eu-west-1:000000000000:table/things"
    actions = [{action: {"TableName": name, "Key": KEY}} for name in ("things", arn)]
    assert error_message(operation, {"TransactItems": actions}) == (
        f"{ONE_ERROR}Value '{arn}' at 'transactItems.2.member.{path}.tableName' failed to satisfy constraint: "
        "Invalid AWS region"
    )


@pytest.mark.parametrize("operation", ["PutResourcePolicy", "GetResourcePolicy", "DeleteResourcePolicy"])
@pytest.mark.parametrize("arn", ["arn:aws:s3:::bucket", "arn:aws:glue:us-east-1:000000000000:table/things"])
def test_a_policy_operation_refuses_another_services_arn(error_message, operation, arn):
    assert error_message(operation, {"ResourceArn": arn, "Policy": "{}"}) == f"{INVALID}Invalid resource Arn: {arn}"


@pytest.mark.parametrize(
    ("keys", "place"), [({}, "RequestItems"), ({"my.t": {"Keys": []}}, "RequestItems.my.t.member.Keys")]
)
def test_empty_batch_get_gets_the_same_error_message_as_in_dynamodb(error_message, keys, place):
    assert error_message("BatchGetItem", {"RequestItems": keys}) == (
        f"{ONE_ERROR}Value at '{place}' failed to satisfy constraint: "
        "Member must have length greater than or equal to 1"
    )


@pytest.mark.parametrize("name", ["bad!name", "a", "", "x" * 256], ids=["pattern", "short", "empty", "long"])
def test_a_batch_with_an_invalid_table_name_is_refused(error_message, name):
    rule = (
        "at 'requestItems' failed to satisfy constraint: Map keys must satisfy constraint: [Member must have length "
        "less than or equal to 255, Member must have length greater than or equal to 3, Member must satisfy regular "
        "expression pattern: [a-zA-Z0-9_.-]+]"
    )
    echo = '{"' + name + '":{"Keys":[{"pk":{"S":"a"}}]}}'
    assert (
        error_message("BatchGetItem", {"RequestItems": {name: {"Keys": [KEY]}}}) == f"{ONE_ERROR}Value '{echo}' {rule}"
    )
    writes = [{"DeleteRequest": {"Key": KEY}}]
    assert error_message("BatchWriteItem", {"RequestItems": {"things": writes, name: writes}}).endswith(rule)


def test_large_batch_is_truncated_in_the_error_message(error_message):
    writes = [{"PutRequest": {"Item": KEY | {"v": {"S": "é" * 100_000}}}}]
    assert len(error_message("BatchWriteItem", {"RequestItems": {"a": writes}})) < 17_000


def test_invalid_table_name_is_reported_even_in_a_very_deeply_nested_batch(error_message):
    deep = b'{"L":[' * 200 + b"]}" * 200
    assert "Map keys must" in error_message("BatchGetItem", b'{"RequestItems":{"a":{"Keys":[{"pk":%b}]}}}' % deep)


def test_two_character_table_name_is_rejected_as_too_short(error_message):
    get = {"TableName": "ab", "Key": KEY}
    for operation, request in (
        ("GetItem", get),
        ("DescribeTable", get),
        ("TransactGetItems", {"TransactItems": [{"Get": get}]}),
    ):
        assert error_message(operation, request).endswith("Member must have length greater than or equal to 3")


def test_batch_get_refuses_mixing_projection_expression_and_attributes_to_get(error_message):
    tables = {
        "things": {"Keys": [KEY], "ProjectionExpression": "a"},
        "others": {"Keys": [KEY], "AttributesToGet": ["a"]},
    }
    assert error_message("BatchGetItem", {"RequestItems": tables}).endswith(
        "Non-expression parameters: {AttributesToGet} Expression parameters: {ProjectionExpression}"
    )


STREAM = {"StreamArn": "arn:aws:dynamodb:us-east-1:000000000000:table/things/stream/2026-01-01T00:00:00.000"}
SHARD = {"ShardId": "shardId-00000001414576573621-00000001"}
TOO_MANY = f"{INVALID}Limit cannot be greater than the maximum allowed size: 100"


@pytest.mark.parametrize(
    ("operation", "members", "text"),
    [
        (
            "ListStreams",
            {"Limit": 0},
            f"{ONE_ERROR}Value at 'limit' failed to satisfy constraint: "
            "Member must have value greater than or equal to 1",
        ),
        (
            "ListStreams",
            {"TableName": "ab"},
            f"{ONE_ERROR}Value at 'tableName' failed to satisfy constraint: "
            "Member must have length greater than or equal to 3",
        ),
        ("ListStreams", {"Limit": 101}, TOO_MANY),
        ("DescribeStream", STREAM | {"Limit": 101}, TOO_MANY),
        ("ListStreams", {"ExclusiveStartStreamArn": "x" * 40}, "Invalid StreamArn"),
        ("DescribeStream", {"StreamArn": "short"}, "Invalid StreamArn"),
        (
            "DescribeStream",
            STREAM | {"ShardFilter": SHARD},
            f"{ONE_ERROR}Value null at 'shardFilter.type' failed to satisfy constraint: Member must not be null",
        ),
        (
            "GetShardIterator",
            STREAM | SHARD | {"ShardIteratorType": "AT_SEQUENCE_NUMBER"},
            f"{INVALID}SequenceNumber cannot be null",
        ),
        (
            "GetShardIterator",
            STREAM | SHARD | {"ShardIteratorType": "LATEST", "SequenceNumber": "1" * 21},
            f"{INVALID}SequenceNumber should not be passed for this iterator type",
        ),
        ("GetRecords", {"ShardIterator": "x", "Limit": 1001}, f"{INVALID}Limit should be less than or equal to 1000"),
    ],
)
def test_invalid_streams_request_is_refused(error_message, operation, members, text):
    assert error_message(operation, members) == text


def test_a_table_that_never_existed_has_no_streams(store_bench):
    assert store_bench.call("ListStreams", {"TableName": "absent", "Limit": 100}).response == {"Streams": []}


NOT_IN_SET = "Failed to satisfy constraint: Member must satisfy enum value set: "
RULE = "failed to satisfy constraint: Member must"
BAD_CAPACITY = f"Value 'X' at 'returnConsumedCapacity' {RULE} satisfy enum value set: [INDEXES, TOTAL, NONE]"
PUT = TABLE | {"Item": KEY}
NO_ACTION = {"TransactItems": [{}, {"Put": PUT}], "ReturnConsumedCapacity": "X"}
LONG_PLACEHOLDER = "#" + "a" * 255 + "-"
TOO_DEEP = "Nesting Levels have exceeded supported limits"


@pytest.mark.parametrize(
    ("operation", "members", "message"),
    [
        ("PutItem", PUT | {"ConditionalOperator": "X"}, f"{ONE_ERROR}{NOT_IN_SET}[ALL, OR]"),
        (
            "PutItem",
            PUT | {"ReturnValues": "X"},
            f"{ONE_ERROR}{NOT_IN_SET}[ALL_OLD, UPDATED_OLD, ALL_NEW, UPDATE_NEW, NONE]",
        ),
        (
            "SearchVectors",
            TABLE | {"IndexName": "near", "TopK": 1, "SearchVector": [{"N": "1"}], "ReturnConsumedCapacity": "X"},
            BAD_CAPACITY,
        ),
        (
            "UpdateItem",
            {"TableName": "", "Key": KEY, "ReturnConsumedCapacity": "X"},
            f"2 validation errors detected: {BAD_CAPACITY}; "
            f"Value '' at 'tableName' {RULE} have length greater than or equal to 1",
        ),
        (
            "Scan",
            TABLE | {"Segment": 0, "TotalSegments": 1_000_001},
            f"{ONE_ERROR}Value at 'TotalSegments' {RULE} have value less than or equal to 1000000",
        ),
        (
            "TransactWriteItems",
            NO_ACTION,
            "2 validation errors detected: Value '' at 'transactItems' failed to satisfy constraint: "
            f"TransactWriteRequest should contain Delete or Put or Update or ConditionCheck; {BAD_CAPACITY}",
        ),
        (
            "TransactWriteItems",
            NO_ACTION | {"ClientRequestToken": "t" * 37},
            f"{ONE_ERROR}Value at 'ClientRequestToken' {RULE} have length less than or equal to 36",
        ),
        (
            "GetItem",
            TABLE | {"Key": KEY, "ProjectionExpression": "#", "ExpressionAttributeNames": {"#": "a"}},
            'ExpressionAttributeNames contains invalid key: Syntax error; key: "#"',
        ),
        (
            "GetItem",
            TABLE | {"Key": KEY, "ProjectionExpression": "a", "ExpressionAttributeNames": {LONG_PLACEHOLDER: "a"}},
            "ExpressionAttributeNames contains invalid key: The expression attribute map contains a key that is too "
            "long; size of key: 257",
        ),
        (
            "PutItem",
            PUT | operand("ConditionExpression", nested(33)) | {"ExpressionAttributeNames": {"#a": ""}},
            f"{ONE_ERROR}ExpressionAttributeNames contains invalid value: Empty attribute name for key #a",
        ),
        ("ExecuteStatement", {"Statement": "INSERT INTO things VALUE {'pk': ?}", "Parameters": [nested(33)]}, TOO_DEEP),
    ],
)
def test_errors_that_an_operation_words_or_orders_in_its_own_way(error_message, operation, members, message):
    assert error_message(operation, members) == message


def test_no_parameter_accepts_a_value_of_33_levels(error_message):
    for _, operation, request in newer_requests(nested(33)):
        assert TOO_DEEP in error_message(operation, request), request


def test_a_batch_write_is_quoted_as_java_objects(error_message):
    writes = [{"PutRequest": {"Item": {"pk": {"SS": ["a", "b"]}}}}]
    assert error_message("BatchWriteItem", {"RequestItems": {"t": writes}}).startswith(
        f"{ONE_ERROR}Value '{{t=[WriteRequest(putRequest=PutRequest(item={{pk=AttributeValue(s=null, n=null, b=null, "
        "iNT=null, dECIMAL=null, dOUBLE=null, sS=[a, b], nS=null, bS=null, iNTSET=null, dECIMALSET=null, "
        "dOUBLESET=null, m=null, l=null, nULL=null, bOOL=null)}, workloadProfileName=null), deleteRequest=null)]}' at"
    )


@pytest.mark.parametrize("level", [b'{"L":[%b]}', b'{"M":{"a":%b}}'])
def test_quoting_a_very_deeply_nested_batch_write_does_not_exhaust_the_stack(error_message, level):
    deep = b'{"S":"a"}'
    for _ in range(500):
        deep = level % deep
    body = b'{"RequestItems":{"a":[{"PutRequest":{"Item":{"pk":%b}}}]}}' % deep
    assert "Map keys must" in error_message("BatchWriteItem", body)


def test_put_item_reports_a_missing_table_before_an_oversized_item(store_bench):
    request = {"TableName": "absent", "Item": KEY | {"v": {"S": "x" * 409_600}}}
    assert store_bench.call("PutItem", request).error.code == "ResourceNotFoundException"
